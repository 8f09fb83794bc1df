//! A stream at an endpoint: its summary and its shards.

use crate::endpoint::Endpoint;
use crate::reader::Lane;
use crate::record::rfc3339;
use crate::retry::found;
use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;

pub(crate) const HOUR_MS: u64 = 3_600_000;
const SHARDS_MAX: usize = 200_000;

/// Distinguishes a stream from an earlier one of the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub name: String,
    pub created_ms: u64,
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (created {})", self.name, rfc3339(self.created_ms))
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Summary {
    pub identity: Identity,
    pub arn: String,
    pub retention_hours: u64,
    pub record_kib_max: u64,
    pub is_active: bool,
    pub is_on_demand: bool,
    pub is_auto: bool,
    /// The master key, if new records are encrypted.
    pub key_id: Option<String>,
}

/// Inclusive hash keys. They are stored as strings, because most JSON tools round large numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "[String; 2]", into = "[String; 2]")]
pub(crate) struct Range(pub u128, pub u128);

impl Range {
    pub fn overlaps(self, other: Range) -> bool {
        self.0 <= other.1 && other.0 <= self.1
    }
}

impl TryFrom<[String; 2]> for Range {
    type Error = &'static str;

    fn try_from(keys: [String; 2]) -> Result<Self, Self::Error> {
        match keys.map(|key| key.parse::<u128>()) {
            [Ok(start), Ok(end)] if start <= end => Ok(Range(start, end)),
            _ => Err("invalid hash key range"),
        }
    }
}

impl From<Range> for [String; 2] {
    fn from(range: Range) -> Self {
        [range.0.to_string(), range.1.to_string()]
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shard {
    pub hash_keys: Range,
    pub parents: Vec<String>,
    /// The ending sequence number of a closed shard, in a fresh listing.
    #[serde(skip)]
    pub ending: Option<String>,
}

/// By id, so parents precede their children.
pub(crate) type Shards = BTreeMap<String, Shard>;

/// An id becomes a file name, and must sort by age.
pub(crate) fn is_shard_id(id: &str) -> bool {
    id.strip_prefix("shardId-").is_some_and(|rest| rest.len() == 12 && rest.bytes().all(|byte| byte.is_ascii_digit()))
}

pub struct Stream {
    pub(crate) endpoint: Endpoint,
    pub(crate) name: String,
    /// For reads whose records are dropped at once. A task may wait for it while it holds a page of another lane.
    pub(crate) probes: Lane,
    /// The last results of `describe` and `list`.
    pub(crate) summary: RefCell<Summary>,
    pub(crate) shards: RefCell<Shards>,
}

impl Stream {
    pub fn new(endpoint: Endpoint, name: String) -> Self {
        Stream { endpoint, name, probes: Lane::for_probes(), summary: RefCell::default(), shards: RefCell::default() }
    }

    pub(crate) async fn call(&self, operation: &str, mut request: Value) -> anyhow::Result<Value> {
        request["StreamName"] = json!(self.name);
        self.endpoint.call(operation, &request).await
    }

    /// Fails if the stream was deleted or re-created since the first call.
    pub(crate) async fn describe(&self) -> anyhow::Result<Summary> {
        let side = self.endpoint.config.side;
        let known = self.summary.borrow().identity.clone();
        let changed =
            || format!("the {side} stream {known} was deleted or re-created; start a new copy with a new state");
        let response = self.call("DescribeStreamSummary", json!({})).await;
        let response = if known.name.is_empty() { response? } else { found(response)?.with_context(changed)? };
        let json = &response["StreamDescriptionSummary"];
        let created = json["StreamCreationTimestamp"].as_f64();
        let created = created.with_context(|| format!("the {side} returned no StreamCreationTimestamp"))?;
        let summary = Summary {
            identity: Identity { name: self.name.clone(), created_ms: (created * 1000.0).round() as u64 },
            arn: json["StreamARN"].as_str().unwrap_or_default().to_owned(),
            retention_hours: json["RetentionPeriodHours"].as_u64().unwrap_or(24).min(u32::MAX.into()),
            record_kib_max: json["MaxRecordSizeInKiB"].as_u64().unwrap_or(1024),
            is_active: json["StreamStatus"] == "ACTIVE",
            is_on_demand: json["StreamModeDetails"]["StreamMode"] == "ON_DEMAND",
            is_auto: json["RecordDistributionStrategy"] == "AUTO",
            key_id: (json["EncryptionType"] == "KMS").then(|| json["KeyId"].as_str().unwrap_or_default().to_owned()),
        };
        ensure!(known.name.is_empty() || known == summary.identity, changed());
        self.summary.replace(summary.clone());
        Ok(summary)
    }

    pub(crate) async fn list(&self) -> anyhow::Result<Shards> {
        let mut shards = Shards::new();
        let mut request = json!({"StreamName": self.name});
        loop {
            let page = self.endpoint.call("ListShards", &request).await?;
            for json in page["Shards"].as_array().into_iter().flatten() {
                let (id, shard) =
                    parse_shard(json).with_context(|| format!("ListShards returned the invalid {json}"))?;
                shards.insert(id, shard);
            }
            ensure!(shards.len() <= SHARDS_MAX, "{} has more than {SHARDS_MAX} shards", self.name);
            let Some(token) = page["NextToken"].as_str() else { break };
            request = json!({"NextToken": token});
        }
        self.shards.replace(shards.clone());
        Ok(shards)
    }

    /// Records that arrived before this time may have expired.
    pub(crate) fn horizon_ms(&self) -> u64 {
        self.endpoint.now_ms().saturating_sub(self.summary.borrow().retention_hours * HOUR_MS)
    }

    /// A shard that is newer than all listed ones has not expired: the listing is out of date.
    pub(crate) fn has_expired(&self, shard: &str) -> bool {
        let shards = self.shards.borrow();
        !shards.contains_key(shard) && shards.keys().next_back().is_some_and(|newest| newest.as_str() > shard)
    }

    pub(crate) fn ending(&self, shard: &str) -> Option<String> {
        self.shards.borrow().get(shard)?.ending.clone()
    }
}

fn parse_shard(json: &Value) -> Option<(String, Shard)> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let keys = &json["HashKeyRange"];
    let shard = Shard {
        hash_keys: Range::try_from([text(&keys["StartingHashKey"])?, text(&keys["EndingHashKey"])?]).ok()?,
        parents: [&json["ParentShardId"], &json["AdjacentParentShardId"]].into_iter().filter_map(text).collect(),
        ending: text(&json["SequenceNumberRange"]["EndingSequenceNumber"]),
    };
    Some((text(&json["ShardId"]).filter(|id| is_shard_id(id))?, shard))
}
