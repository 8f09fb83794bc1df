//! Gives a channel's delivery its records and its stored progress. These calls need no authorization, because
//! CreateChannel was authorized.

mod status;

use crate::coordination::{self, unexpected_reply};
use crate::encryption::{decrypt_prefix, decrypt_records};
use crate::gateway::Gateway;
use crate::groups::read_budget;
use crate::resolve::{read_failed, shard_read_failed};
use anabranch_catalog::{Attachment, Shard, ShardMap, StreamMap};
use anabranch_channel::{ChannelKey, Cursor, Destination, Progress, Stage};
use anabranch_cluster::{Attempt, NodeError, ReadGrant, ReadRequest, ShardKey, ViewWatch};
use anabranch_coordination::{Command, Query, Reply};
use anabranch_metric_store::{KinesisMetric, Minute, Scope};
use anabranch_service::{ApiError, ErrorCode, Numbering, Principal, Record, RequestContext, messages};
use anabranch_types::{
    AccountId, AttachmentId, ChannelSettings, Chunks, Counter, Holder, Monotonic, Region, RequestId, limits,
};
use std::sync::Arc;
use std::time::Duration;

const READ_BYTES_MAX: u64 = 1 << 20;
/// A record that cannot be decrypted is skipped this long before it expires, which leaves time for those after it.
const SKIP_MARGIN: Duration = Duration::from_secs(15 * 60);

/// A channel and its stream, in one version of the catalog.
#[derive(Clone)]
pub struct ChannelHandle {
    pub(crate) gateway: Gateway,
    pub map: Arc<StreamMap>,
    pub definition: Arc<Attachment>,
}

/// The result of one read of a shard.
pub enum ChannelRead {
    /// In the clear.
    Records(Vec<Record>),
    /// Corrupt records cannot be counted.
    Skipped { counted: u64 },
}

impl Gateway {
    pub fn view(&self) -> &ViewWatch {
        &self.view
    }

    /// A map that has every change acknowledged before this call.
    pub async fn newest_map(&self) -> Result<Arc<ShardMap>, ApiError> {
        self.refresh().await.map(|()| Arc::clone(&self.view.load().map))
    }

    pub fn channel(&self, map: &ShardMap, key: ChannelKey) -> Option<ChannelHandle> {
        let map = Arc::clone(map.stream(key.stream)?);
        let definition = Arc::clone(map.attachment(AttachmentId(key.id)).filter(|own| own.channel().is_some())?);
        Some(ChannelHandle { gateway: self.clone(), map, definition })
    }

    /// The channels that have stored progress. Needs feature level 16.
    pub async fn channels_with_progress(&self) -> Result<Vec<ChannelKey>, ApiError> {
        match coordination::query(self, &context(), Query::Channels).await? {
            Reply::Channels(keys) => Ok(keys),
            _ => Err(unexpected_reply()),
        }
    }

    pub async fn channel_progress(&self, key: ChannelKey) -> Result<Progress, ApiError> {
        match coordination::query(self, &context(), Query::Progress(key)).await? {
            Reply::Progress(progress) => Ok(*progress),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns whether `command` took effect.
    pub async fn change_progress(
        &self,
        key: ChannelKey,
        command: anabranch_channel::Command,
    ) -> Result<bool, ApiError> {
        let reply = coordination::execute(self, &context(), Command::Channel(key, Box::new(command))).await?;
        Ok(reply == Reply::Changed(true))
    }
}

impl ChannelHandle {
    pub fn key(&self) -> ChannelKey {
        ChannelKey { stream: self.map.stream.uid, id: self.definition.id.0 }
    }

    pub fn settings(&self) -> &ChannelSettings {
        self.definition.channel().expect("the attachment is a channel")
    }

    pub fn destination(&self) -> Destination<'_> {
        Destination {
            settings: self.settings(),
            channel: self.definition.name.as_str(),
            id: self.definition.id,
            stream: self.map.stream.name.as_str(),
            permitted: &self.gateway.options.channel_buckets,
        }
    }

    /// Whether a trim since this handle's creation has removed records of `shard` from `from` on.
    pub fn is_newly_trimmed(&self, shard: &Shard, from: Counter) -> bool {
        self.gateway.current_map(&self.map).stream.kept_from(shard.id) > from.max(self.map.stream.kept_from(shard.id))
    }

    /// Where the delivery of `shard` begins.
    pub fn first_cursor(&self, shard: &Shard) -> Cursor {
        let next = self.definition.start_in(shard.id);
        Cursor { version: 0, next, since: self.definition.created.max(shard.opened), stage: Stage::Reading }
    }

    /// Describes `shard` from `from` on as its leader has it, without reading a record.
    pub async fn probe(&self, shard: &Shard, from: Counter) -> Result<ReadGrant, ApiError> {
        let read = self.request(shard, from);
        let call =
            self.gateway.call_shard(read, self.deadline(), |node, read| async move { node.grant_read(read).await });
        call.await.map_err(|error| read_failed(&error))?.ok_or_else(messages::cluster_below_level)
    }

    /// Returns the next records, and where the read after this one starts. It skips records that are corrupt
    /// on every replica, or, with `may_skip`, that cannot be decrypted and are about to expire.
    pub async fn read(&self, shard: &Shard, from: Counter, may_skip: bool) -> Result<(ChannelRead, Counter), ApiError> {
        let router = &self.gateway.router;
        let read = self.request(shard, from);
        let reply = self.gateway.call_shard(read, self.deadline(), |node, read| router.read(node, read)).await;
        let mut reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                // This also logs the sequence numbers of corrupt records.
                let failure = shard_read_failed(&error, &self.map.stream.name, shard, from);
                return match error {
                    NodeError::CorruptRecords { next, .. } if next > from => {
                        Ok((ChannelRead::Skipped { counted: 0 }, next))
                    }
                    _ => Err(failure),
                };
            }
        };

        // Expand before the clone, so that both share one buffer, which one charge covers.
        reply.records = reply.records.expand()?;
        let stored = reply.records.clone();
        match decrypt_records(&self.gateway, self.map.stream.uid, shard, Some(read.holder()), &mut reply).await {
            Ok(records) => {
                let records = records.unpack()?;
                // Pass the unused counters before an undecryptable record, so that a range that ends there completes.
                let unread =
                    if records.len() < stored.len() { stored.into_records()?.nth(records.len()) } else { None };
                Ok((ChannelRead::Records(records), unread.map_or(reply.next, |record| record.counter)))
            }
            Err(error) if !may_skip => Err(error),
            Err(error) => self.skip_undecryptable(shard, read.holder(), stored).await.ok_or(error),
        }
    }

    /// Skips the leading records that can no longer wait for their key, if there are any. A lost key looks
    /// like one that will return, so they wait for as long as they can.
    async fn skip_undecryptable(
        &self,
        shard: &Shard,
        holder: Holder,
        records: Chunks,
    ) -> Option<(ChannelRead, Counter)> {
        let horizon =
            self.gateway.router.horizon(&self.map.stream, [shard.group].into(), SKIP_MARGIN, self.deadline()).await?;

        // Round down to a whole minute. Otherwise a step could chase the advancing horizon through a busy shard
        // forever.
        let due = Minute::of(horizon);
        let mut skipped = None;
        for (counted, record) in (1..).zip(records.into_records().ok()?) {
            if Minute::of(record.arrival) >= due {
                break;
            }
            let after = record.counter.next();
            match decrypt_prefix(
                &self.gateway,
                self.map.stream.uid,
                shard,
                Some(holder.clone()),
                [record].into_iter().collect(),
            )
            .await
            {
                Ok((_, Some(error))) if error.code != ErrorCode::ServiceUnavailable => {
                    skipped = Some((ChannelRead::Skipped { counted }, after))
                }
                _ => break,
            }
        }
        skipped
    }

    /// Adds samples to the stream's CloudWatch metrics.
    pub fn record(&self, samples: &[(KinesisMetric, u64)]) {
        let samples = samples.iter().map(|&(metric, value)| (metric, value as f64));
        self.gateway.options.metrics.record(
            &self.map.stream.name,
            Scope::Stream,
            samples,
            Minute::of(self.gateway.now()),
        );
    }

    fn request(&self, shard: &Shard, from: Counter) -> ReadRequest {
        ReadRequest {
            group: shard.group,
            shard: ShardKey { stream: self.map.stream.uid, shard: shard.id },
            from,
            records_max: limits::GET_RECORDS_COUNT_MAX,
            bytes_max: READ_BYTES_MAX,
            wait_max: Duration::ZERO,
            // No consumer has this budget, and a repeated read is never throttled.
            subscription: Some(read_budget(0, 0)),
            attempt: Attempt::Retry,
            confirmation: None,
        }
    }

    fn deadline(&self) -> Monotonic {
        self.gateway.env.clock.monotonic() + self.gateway.options.read_timeout
    }
}

/// Calls to the coordination group use only the deadline.
fn context() -> RequestContext {
    RequestContext {
        request_id: RequestId(0),
        principal: Principal::of_access_key(""),
        account: AccountId::DEFAULT,
        region: Region::parse("us-east-1").expect("a valid region"),
        deadline: Monotonic::MAX,
        numbering: Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    }
}
