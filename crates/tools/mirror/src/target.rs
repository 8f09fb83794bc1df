//! The target stream: its creation, its ownership, its reshards and its puts.

use crate::layout::{Step, initial_count};
use crate::mirror::Options;
use crate::reader::{Position, Reader};
use crate::record::Record;
use crate::retry::{CallError, IN_USE, found, has_code};
use crate::source::Source;
use crate::state::Header;
use crate::stream::{Stream, Summary};
use crate::take_over::{Owner, TakeOver};
use anabranch_sigv4::sha256_hex;
use anyhow::{bail, ensure};
use futures::{StreamExt, TryStreamExt};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use std::cell::Cell;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep, timeout};

/// Its value is the id of the owner's state, a hash of that file's host and path, and a hash of the source's identity.
/// 0.2.0 wrote only the first two.
const OWNER_TAG: &str = "anabranch-mirror";
/// A mirror writes only for this long after it has seen its tag. A new owner waits longer.
const LEASE: Duration = Duration::from_secs(10);
const TAKE_OVER_WAIT: Duration = Duration::from_secs(15);
const CLAIM_WAIT: Duration = Duration::from_millis(500);
const PUTS_MAX: u32 = 32;
const ACTIVE_WAIT_MAX: Duration = Duration::from_secs(1800);
/// AWS can store plain records for this long after a stream is ACTIVE again. Source: StartStreamEncryption's reference.
const AWS_ENCRYPTION_DELAY: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PutResponse {
    pub records: Vec<PutResult>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct PutResult {
    pub sequence_number: Option<String>,
    pub shard_id: Option<String>,
    pub error_code: Option<String>,
    pub error_message: Option<String>,
}

pub(crate) struct Target {
    pub stream: Stream,
    owner: String,
    allows_unencrypted: bool,
    lease_end: Cell<Instant>,
    puts: Semaphore,
    /// A stream accepts one update at a time.
    updating: Mutex<()>,
}

impl Target {
    pub fn new(stream: Stream, header: &Header, options: &Options) -> anyhow::Result<Self> {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let place = sha256_hex(format!("{host}{}", std::path::absolute(&options.state)?.display()).as_bytes());
        let source = sha256_hex(format!("{} {}", header.source.name, header.source.created_ms).as_bytes());
        let owner = format!("{}-{}-{}", header.id, &place[..16], &source[..16]);
        let puts = Semaphore::new(PUTS_MAX as usize);
        Ok(Target {
            stream,
            owner,
            allows_unencrypted: options.allow_unencrypted,
            lease_end: Cell::new(Instant::now()),
            puts,
            updating: Mutex::new(()),
        })
    }

    /// Creates the stream of a new mirror, or checks that the existing one may be used.
    pub async fn prepare(&self, source: &Source, take_over: Option<TakeOver<'_>>) -> anyhow::Result<()> {
        let stream = &self.stream;
        let wanted = source.summary();
        if let Some(existing) = found(stream.describe().await)? {
            ensure!(
                existing.identity != wanted.identity,
                "the source and the target are the same stream; check --target, or use --target-stream"
            );
            self.wait_until_active().await?;
            let owner = self.check_owner(take_over.is_some()).await?.map(|tag| self.classify(&tag));
            if let Some(take_over) = take_over {
                Box::pin(take_over.check(stream, owner)).await?;
            } else if owner.is_none() {
                self.check_empty().await?;
            }
        } else {
            self.create(source, &wanted).await?;
        }
        self.wait_until_active().await.map(drop)
    }

    /// Creates the stream with the source's first shards, record size, retention and master key.
    async fn create(&self, source: &Source, wanted: &Summary) -> anyhow::Result<()> {
        let stream = &self.stream;
        let mut request = json!({"ShardCount": initial_count(&source.shards().await?)});
        if wanted.record_kib_max > 1024 {
            request["MaxRecordSizeInKiB"] = json!(wanted.record_kib_max);
        }
        match stream.call("CreateStream", request).await {
            Err(error) if !has_code(&error, IN_USE) => return Err(error),
            _ => tracing::info!(stream = stream.name, "created the target stream"),
        }

        if self.wait_until_active().await?.retention_hours < wanted.retention_hours {
            let request = json!({"RetentionPeriodHours": wanted.retention_hours});
            stream.call("IncreaseStreamRetentionPeriod", request).await?;
        }
        match &wanted.key_id {
            Some(key_id) if !self.allows_unencrypted => self.encrypt(key_id).await,
            _ => Ok(()),
        }
    }

    /// It does not retry, because the target may never have this key. [`Self::check_encryption`] decides afterwards.
    async fn encrypt(&self, key_id: &str) -> anyhow::Result<()> {
        let endpoint = &self.stream.endpoint;
        self.wait_until_active().await?;
        let request = json!({"StreamName": self.stream.name, "EncryptionType": "KMS", "KeyId": key_id});
        let started = endpoint.attempt::<IgnoredAny>("StartStreamEncryption", request.to_string().into(), None).await;
        if let Err(error) = started {
            tracing::warn!(key_id, %error, "cannot encrypt the target with the source's master key");
        }
        if self.wait_until_active().await?.key_id.is_some() && !endpoint.is_anabranch.get() {
            sleep(AWS_ENCRYPTION_DELAY).await;
        }
        Ok(())
    }

    /// Fails if the stream would store the records of an encrypted source in the clear.
    pub async fn check_encryption(&self) -> anyhow::Result<()> {
        let is_encrypted = self.stream.summary.borrow().key_id.is_some();
        ensure!(
            self.allows_unencrypted || is_encrypted || self.wait_until_active().await?.key_id.is_some(),
            "the source has encrypted records, but the target stream {} is not encrypted. Call StartStreamEncryption on \
             it and run the command again, or add --allow-unencrypted",
            self.stream.name
        );
        Ok(())
    }

    async fn check_empty(&self) -> anyhow::Result<()> {
        let shards = futures::stream::iter(self.stream.list().await?.into_keys());
        let checks = shards.map(|id| async move {
            ensure!(
                Reader::new(&self.stream, &id, Position::Oldest).first().await?.is_none(),
                "the target stream {} already has records; name a new stream with --target-stream",
                self.stream.name
            );
            anyhow::Ok(())
        });
        checks.buffer_unordered(16).try_collect().await
    }

    async fn describe(&self) -> anyhow::Result<Summary> {
        let summary = self.stream.describe().await?;
        let name = &self.stream.name;
        ensure!(
            !summary.is_auto,
            "the target stream {name} has AUTO distribution, which ignores hash keys; use a provisioned stream"
        );
        ensure!(
            !summary.is_on_demand,
            "the target stream {name} is on-demand, so it chooses its own shards; set its mode to PROVISIONED"
        );
        Ok(summary)
    }

    async fn wait_until_active(&self) -> anyhow::Result<Summary> {
        let started = Instant::now();
        while started.elapsed() < ACTIVE_WAIT_MAX {
            let summary = self.describe().await?;
            if summary.is_active {
                return Ok(summary);
            }
            sleep(started.elapsed().clamp(Duration::from_millis(50), Duration::from_secs(2))).await;
        }
        bail!("the target stream {} did not become ACTIVE; run the command again when it is", self.stream.name)
    }

    async fn read_owner(&self) -> anyhow::Result<Option<String>> {
        let mut request = json!({});
        loop {
            let page = self.stream.call("ListTagsForStream", request).await?;
            let tags = page["Tags"].as_array().map(Vec::as_slice).unwrap_or_default();
            if let Some(tag) = tags.iter().find(|tag| tag["Key"] == OWNER_TAG) {
                return Ok(tag["Value"].as_str().map(str::to_owned));
            }
            let Some(last) = tags.last().filter(|_| page["HasMoreTags"] == true) else { return Ok(None) };
            request = json!({"ExclusiveStartTagKey": last["Key"]});
        }
    }

    fn classify(&self, tag: &str) -> Owner {
        match tag.split('-').nth(2) {
            None => Owner::Unidentified,
            source if source == self.owner.split('-').nth(2) => Owner::SameSource,
            Some(_) => Owner::OtherSource,
        }
    }

    async fn check_owner(&self, take_over: bool) -> anyhow::Result<Option<String>> {
        let owner = self.read_owner().await?;
        ensure!(
            take_over || owner.as_ref().is_none_or(|tag| self.classify(tag) != Owner::OtherSource),
            "the target stream {} belongs to a mirror or an import of another source stream. Name a new stream with \
             --target-stream",
            self.stream.name
        );
        ensure!(
            take_over || owner.as_ref().is_none_or(|owner| owner.split('-').next() == self.owner.split('-').next()),
            "the target stream {} belongs to a mirror or an import with another state file. For a new copy, name \
             another stream with --target-stream. To continue that copy, pass its file with --state, or add \
             --take-over if the file is lost",
            self.stream.name
        );
        Ok(owner)
    }

    async fn write_owner(&self) -> anyhow::Result<()> {
        self.stream.call("AddTagsToStream", json!({"Tags": {OWNER_TAG: self.owner}})).await.map(drop)
    }

    /// Becomes the only mirror that writes to the stream.
    pub async fn claim(&self, take_over: bool) -> anyhow::Result<()> {
        let started = Instant::now();
        let previous = self.check_owner(take_over).await?;
        if previous.as_ref() != Some(&self.owner) {
            self.write_owner().await?;
            let tag_without_source = self.owner.rsplit_once('-').map(|(start, _)| start);
            let has_other_owner = previous.is_some() && previous.as_deref() != tag_without_source;
            // A slow write may have replaced the tag of a mirror that has already begun to copy.
            let is_contested = has_other_owner || started.elapsed() >= CLAIM_WAIT;
            if is_contested {
                tracing::info!("taking the target over; waiting {TAKE_OVER_WAIT:?} for any other mirror to stop");
            }
            // Tags have no conditional write. Of two mirrors that start together, one sees the other's tag after this.
            sleep(if is_contested { TAKE_OVER_WAIT } else { CLAIM_WAIT }).await;
        }
        self.stream.list().await?;
        self.renew().await
    }

    /// Checks that the stream is still the same, suitable and ours.
    pub async fn renew(&self) -> anyhow::Result<()> {
        self.describe().await?;
        let started = Instant::now();
        match self.read_owner().await? {
            Some(owner) if owner == self.owner => self.lease_end.set(started + LEASE),
            Some(_) => bail!("another mirror has taken over the target stream {}; run only one", self.stream.name),
            // Tools such as Terraform remove the tags that they do not know.
            None => self.write_owner().await?,
        }
        Ok(())
    }

    pub async fn wait_for_lease(&self) {
        while Instant::now() >= self.lease_end.get() {
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub async fn reshard(&self, step: Step<'_>) -> anyhow::Result<()> {
        let (operation, shard, request) = match step {
            Step::Split(id, at) => {
                ("SplitShard", id, json!({"ShardToSplit": id, "NewStartingHashKey": at.to_string()}))
            }
            Step::Merge(id, other) => ("MergeShards", id, json!({"ShardToMerge": id, "AdjacentShardToMerge": other})),
        };
        let _updating = self.updating.lock().await;
        self.wait_until_active().await?;
        self.wait_for_lease().await;
        tracing::info!(operation, shard, "resharding the target");
        let result = self.stream.call(operation, request).await;
        self.wait_until_active().await?;
        if let Err(error) = result {
            // An earlier attempt may have succeeded.
            self.stream.list().await?;
            if self.stream.ending(shard).is_none() && !has_code(&error, IN_USE) {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Checks the stream's encryption, and raises its maximum record size, if a record needs that.
    pub async fn admit(&self, records: &[Record]) -> anyhow::Result<()> {
        if records.iter().any(|record| record.is_encrypted) {
            self.check_encryption().await?;
        }
        let kib = records.iter().map(Record::data_bytes).max().unwrap_or(0).div_ceil(1024) as u64;
        if kib <= self.stream.summary.borrow().record_kib_max {
            return Ok(());
        }
        let _updating = self.updating.lock().await;
        let summary = self.wait_until_active().await?;
        if kib > summary.record_kib_max {
            let kib = kib.next_multiple_of(1024);
            tracing::info!(kib, "raising the target's maximum record size");
            let request = json!({"StreamARN": summary.arn, "MaxRecordSizeInKiB": kib});
            self.stream.endpoint.call("UpdateMaxRecordSize", &request).await?;
            self.wait_until_active().await?;
        }
        Ok(())
    }

    /// One attempt. Equal arguments give an equal body, which deduplication requires.
    pub async fn put(
        &self,
        records: &[&Record],
        hash_key: u128,
        invocation: &str,
    ) -> Result<Vec<PutResult>, CallError> {
        let _put = self.puts.acquire().await;
        // A renewal of the credentials can outlast the lease.
        self.stream.endpoint.keys.current(&self.stream.endpoint.config).await?;
        if Instant::now() >= self.lease_end.get() {
            // Waiting here could delay a resend past the deduplication window.
            return Err(CallError::new(429, "not sent", "the target's owner must be checked first"));
        }

        let middle = format!(r#"","ExplicitHashKey":"{hash_key}","PartitionKey":"#);
        let bytes: usize = records.iter().map(|record| record.base64.len() + record.target_key().len() + 100).sum();
        let mut body = Vec::with_capacity(bytes + 200);
        body.extend_from_slice(format!(r#"{{"StreamName":{},"Records":["#, json!(self.stream.name)).as_bytes());
        for record in records {
            body.extend_from_slice(br#"{"Data":""#);
            body.extend_from_slice(&record.base64);
            body.extend_from_slice(middle.as_bytes());
            serde_json::to_writer(&mut body, record.target_key()).expect("a string can be written to memory");
            body.extend_from_slice(b"},");
        }
        body.pop();
        body.extend_from_slice(b"]}");

        let response: PutResponse = self.stream.endpoint.attempt("PutRecords", body.into(), Some(invocation)).await?;
        if response.records.len() != records.len() {
            return Err(CallError::new(500, "invalid response", "it does not have one result per record"));
        }
        Ok(response.records)
    }

    /// Lets the puts in flight finish, and blocks all later ones.
    pub async fn drain(&self) {
        if let Ok(Ok(all)) = timeout(Duration::from_secs(5), self.puts.acquire_many(PUTS_MAX)).await {
            all.forget();
        }
    }
}
