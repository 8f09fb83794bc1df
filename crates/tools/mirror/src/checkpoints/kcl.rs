//! Reads and writes the lease table of a KCL application.

use super::{Checkpoint, Checkpoints};
use crate::endpoint::Endpoint;
use crate::retry::found;
use crate::stream::{Shards, Stream, is_shard_id};
use anabranch_table::kcl::{AT_TIMESTAMP, KEY, LATEST, Lease, SHARD_END, TRIM_HORIZON};
use anabranch_table::{Item, Value as Attribute};
use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use std::time::Duration;

/// KCL's default failover time. A worker renews its leases three times within it.
const RENEWAL_WAIT: Duration = Duration::from_secs(10);
const CREATION_SECONDS_MAX: usize = 300;

/// Reads DynamoDB's JSON. It omits the types that a [`Lease`] does not have.
fn item_in(item: &Value) -> Item {
    let attribute = |value: &Value| {
        let (kind, value) = value.as_object()?.iter().next()?;
        match kind.as_str() {
            "S" => Some(Attribute::String(value.as_str()?.to_owned())),
            "N" => value.as_str()?.parse().ok().map(Attribute::Number),
            "SS" => serde_json::from_value(value.clone()).ok().map(Attribute::StringSet),
            _ => None,
        }
    };
    let attributes = item.as_object().into_iter().flatten();
    attributes.filter_map(|(name, value)| Some((name.clone(), attribute(value)?))).collect()
}

fn item_out(lease: &Lease) -> Value {
    let attribute = |value: Attribute| match value {
        Attribute::String(text) => json!({"S": text}),
        Attribute::Number(number) => json!({"N": number.to_string()}),
        Attribute::StringSet(set) => json!({"SS": set}),
        other => unreachable!("a lease has no attribute of type {}", other.value_type()),
    };
    Value::Object(lease.to_item().into_iter().map(|(name, value)| (name, attribute(value))).collect())
}

fn epoch(stream: &Stream) -> String {
    (stream.summary.borrow().identity.created_ms / 1000).to_string()
}

/// An application may use any constant as the epoch. It is replaced only if it is the source's creation time.
pub(super) fn target_identifier(leases: &[Lease], source: &Stream, target: &Stream) -> Option<String> {
    let old = leases.first()?.stream()?.epoch;
    let new = if old == epoch(source) { epoch(target) } else { old.to_owned() };
    Some(format!("{}:{}:{new}", target.summary.borrow().arn.split(':').nth(4).unwrap_or_default(), target.name))
}

pub(super) struct Table<'a> {
    stream: &'a Stream,
    endpoint: Endpoint,
    name: &'a str,
}

impl<'a> Table<'a> {
    pub fn new(stream: &'a Stream, url: Option<String>, name: &'a str) -> anyhow::Result<Self> {
        Ok(Table { stream, endpoint: stream.endpoint.dynamodb(url)?, name })
    }

    async fn call(&self, operation: &str, mut request: Value) -> anyhow::Result<Value> {
        request["TableName"] = json!(self.name);
        self.endpoint
            .call(operation, &request)
            .await
            .with_context(|| format!("cannot use the lease table {}", self.name))
    }

    async fn scan(&self) -> anyhow::Result<Vec<Lease>> {
        let mut leases = Vec::new();
        let mut request = json!({"ConsistentRead": true});
        let is_wanted = |lease: &Lease| is_shard_id(lease.shard_id()) && lease.may_belong_to(&self.stream.name);
        loop {
            let page = self.call("Scan", request.clone()).await?;
            let items = page["Items"].as_array().into_iter().flatten();
            leases.extend(items.filter_map(|item| Lease::parse(&item_in(item))).filter(is_wanted));
            if page["LastEvaluatedKey"].is_null() {
                leases.sort();
                return Ok(leases);
            }
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"].clone();
        }
    }

    async fn check_stopped(&self, leases: &[Lease]) -> anyhow::Result<()> {
        let name = self.name;
        let side = self.endpoint.config.side;
        if leases.iter().any(|lease| lease.owner.is_some()) {
            tracing::info!("watching the {side}'s leases for {RENEWAL_WAIT:?}, to check that no worker renews them");
            tokio::time::sleep(RENEWAL_WAIT).await;
            ensure!(self.scan().await? == leases, "the application {name} is running on the {side}; stop it first");
        }
        Ok(())
    }

    pub async fn read(&self) -> anyhow::Result<(Checkpoints, Vec<Lease>)> {
        let mut leases = self.scan().await?;
        let name = self.name;
        let created = epoch(self.stream);
        self.check_stopped(&leases).await?;

        let is_current = |lease: &Lease| lease.stream().is_some_and(|stream| stream.epoch == created);
        if leases.iter().any(is_current) {
            leases.retain(is_current);
        }
        let first = leases.first().with_context(|| format!("the table {name} has no lease of this stream"))?;
        ensure!(
            leases.iter().all(|lease| lease.identifier() == first.identifier()),
            "the table {name} has leases of several streams of this name; delete the obsolete ones"
        );

        let checkpoints = leases.iter().map(|lease| {
            let part = lease.sub_sequence_number.unwrap_or(0);
            let checkpoint = match lease.checkpoint.as_str() {
                TRIM_HORIZON => Checkpoint::Start,
                LATEST => Checkpoint::Latest,
                AT_TIMESTAMP => Checkpoint::Time(part),
                SHARD_END => Checkpoint::End,
                number => Checkpoint::Record(number.to_owned(), Some(part)),
            };
            (lease.shard_id().to_owned(), checkpoint)
        });
        Ok((checkpoints.collect(), leases))
    }

    /// Creates the table, or deletes this stream's leases from it.
    pub async fn clear(&self, source: &[Lease], overwrite: bool) -> anyhow::Result<()> {
        let Some(leases) = found(self.scan().await)? else { return self.create().await };
        let name = self.name;
        ensure!(
            leases.is_empty() || leases != source,
            "the target's table {name} is the source's own; name another with --to-kcl"
        );
        ensure!(
            leases.is_empty() || overwrite,
            "the target's table {name} already has leases; name another with --to-kcl, or add --overwrite"
        );
        self.check_stopped(&leases).await?;
        // KCL takes a parent without a lease for finished. So children are deleted first, and written last.
        for lease in leases.iter().rev() {
            self.call("DeleteItem", json!({"Key": {KEY: {"S": lease.key}}})).await?;
        }
        Ok(())
    }

    async fn create(&self) -> anyhow::Result<()> {
        let definition = json!({
            "KeySchema": [{"AttributeName": KEY, "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": KEY, "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        self.call("CreateTable", definition).await?;
        for _ in 0..CREATION_SECONDS_MAX {
            let described = found(self.call("DescribeTable", json!({})).await)?;
            if described.is_some_and(|described| described["Table"]["TableStatus"] == "ACTIVE") {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        bail!("the table {} did not become ACTIVE; run the command again later", self.name)
    }

    /// Every shard gets a lease, so the application's initial position has no effect.
    pub async fn write(
        &self,
        shards: &Shards,
        checkpoints: &Checkpoints,
        identifier: Option<String>,
    ) -> anyhow::Result<()> {
        for (id, checkpoint) in checkpoints {
            let shard = &shards[id];
            let part = if let Checkpoint::Record(_, Some(part)) = checkpoint { *part } else { 0 };
            let mut lease = Lease {
                sub_sequence_number: Some(part),
                starting_hash_key: Some(shard.hash_keys.0.to_string()),
                ending_hash_key: Some(shard.hash_keys.1.to_string()),
                parents: shard.parents.iter().cloned().collect(),
                ..Lease::new(identifier.as_deref(), id, checkpoint.text().to_owned())
            };
            if *checkpoint == Checkpoint::End {
                let children = shards.iter().filter(|(_, child)| child.parents.contains(id));
                lease.children = children.map(|(child, _)| child.clone()).collect();
            }

            let written = self.call("PutItem", json!({"Item": item_out(&lease)})).await;
            written.context("the table is incomplete; run the command again with --overwrite")?;
        }

        if let Some(identifier) = identifier {
            tracing::info!(identifier, "the application must use this stream identifier on the target");
        }
        Ok(())
    }
}
