//! Connects a step to the cluster and the store, and reports what it has done.

use crate::Delivery;
use crate::limits::SKIP_DELAY;
use crate::step::{Io, Stop};
use anabranch_api::{ApiError, Record};
use anabranch_catalog::Shard;
use anabranch_channel::{Command, Cursor, Object, Range, Totals, utc};
use anabranch_cluster::ReadGrant;
use anabranch_gateway::ChannelHandle;
use anabranch_metric_store::KinesisMetric as Metric;
use anabranch_runtime::blocking;
use anabranch_s3::{Bucket, Presence};
use anabranch_types::{Counter, ShardId, StorageClass};
use bytes::Bytes;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::OnceCell;

/// The name of the empty object that tests the store. Some readers fail on a data file without records, but skip this
/// one as they skip Hadoop's `_SUCCESS`.
const WRITE_TEST: &str = "_write-test";

/// The client for each [`Object`] of a channel, from its first use on.
pub(crate) type Buckets = [OnceCell<Bucket>; 2];

/// This node's last failed calls for a channel, which [`ShardIo::repeat_failed`] repeats.
#[derive(Default)]
pub(crate) struct Failed {
    read: Option<(Shard, Counter)>,
    /// The first failed read since the store last failed. Until then, no other gateway could take over.
    first_read: Option<Duration>,
    /// For each [`Object`], unless one was stored since.
    writes: [Option<(Shard, Counter, Range)>; 2],
}

pub(crate) struct ShardIo<'a> {
    pub delivery: &'a Delivery,
    pub channel: &'a ChannelHandle,
    pub buckets: &'a Buckets,
    pub failed: &'a Mutex<Failed>,
    pub shard: &'a Shard,
}

impl ShardIo<'_> {
    /// Checks that this node has recovered. A step does not show that if another gateway has done its work.
    pub async fn repeat_failed(&self) -> Result<(), Stop> {
        let read = self.failed.lock().read.take();
        if let Some((shard, from)) = read {
            ShardIo { shard: &shard, ..*self }.read(from).await?;
        }
        for object in Object::ALL {
            let Some((shard, from, range)) = self.failed.lock().writes[object as usize] else { continue };
            // Only a write tests the right to write.
            let io = ShardIo { shard: &shard, ..*self };
            let (bucket, mut key) = io.locate(object, from, range).await?;
            key.replace_range(key.rfind('/').map_or(0, |slash| slash + 1).., WRITE_TEST);
            let written = io.write(object, bucket, &key, Bytes::new()).await;
            written.map_err(|cause| io.store_failed(object, from, range, &cause))?;
        }
        Ok(())
    }

    async fn write(&self, object: Object, bucket: &Bucket, key: &str, body: Bytes) -> Result<(), String> {
        let class =
            if object == Object::Records { self.channel.settings().storage_class } else { StorageClass::Standard };
        bucket.put(key, body, class).await?;
        self.failed.lock().writes[object as usize] = None;
        Ok(())
    }

    /// Checks every key, because the operator may have withdrawn the bucket, or the channel may come from a backup.
    async fn locate(&self, object: Object, from: Counter, range: Range) -> Result<(&Bucket, String), Stop> {
        let key = self.channel.destination().key(object, (self.shard.id, from, range.token), range.arrival);
        let key = key.map_err(|error| self.store_failed(object, from, range, &error.to_string()))?;
        let open = || {
            let (store, settings) = (self.delivery.store.clone(), self.channel.settings().clone());
            let open = move || Bucket::open(&store, object.bucket(&settings), settings.kms_key.as_ref());
            async move { blocking(open).await.unwrap_or_else(|error| Err(error.to_string())) }
        };
        let bucket = self.buckets[object as usize].get_or_try_init(open).await;
        Ok((bucket.map_err(|cause| self.store_failed(object, from, range, &cause))?, key))
    }

    fn store_failed(&self, object: Object, from: Counter, range: Range, cause: &str) -> Stop {
        self.failed.lock().writes[object as usize] = Some((*self.shard, from, range));
        self.failed.lock().first_read = None;
        self.channel.record(&[(Metric::DeliverySuccess, 0)]);
        Stop::Store(format!("cannot write to bucket {}: {cause}", object.bucket(self.channel.settings()).name))
    }

    fn read_failed(&self, error: &ApiError) -> Stop {
        Stop::Read(format!("cannot read {}: {}", self.shard.id, error.message.trim_end_matches('.')))
    }
}

impl Io for ShardIo<'_> {
    async fn probe(&self, from: Counter) -> Result<ReadGrant, Stop> {
        self.channel.probe(self.shard, from).await.map_err(|error| self.read_failed(&error))
    }

    async fn read(&self, from: Counter) -> Result<(Option<Vec<Record>>, Counter), Stop> {
        let now = self.delivery.env.clock.monotonic();
        let may_skip = self.failed.lock().first_read.is_some_and(|first| now >= first + SKIP_DELAY);
        self.channel.read(self.shard, from, may_skip).await.map_err(|error| {
            self.failed.lock().first_read.get_or_insert(now);
            self.failed.lock().read = Some((*self.shard, from));
            self.read_failed(&error)
        })
    }

    async fn swap(&self, expected: Option<u64>, cursor: Cursor, added: Totals) -> Result<(), Stop> {
        let swap = Command::Swap { shard: self.shard.epoch(), expected, cursor: Some(cursor), added };
        let outcome = self.delivery.gateway.change_progress(self.channel.key(), swap).await;
        if outcome != Ok(true) {
            tracing::debug!(?outcome, shard = %self.shard.id, "a channel's cursor was not changed");
            return Err(Stop::Stale);
        }
        report(self.channel, self.shard.id, added);
        Ok(())
    }

    async fn presence(&self, object: Object, from: Counter, range: Range) -> Result<Presence, Stop> {
        let (bucket, key) = self.locate(object, from, range).await?;
        let presence = bucket.presence(&key).await.map_err(|cause| self.store_failed(object, from, range, &cause))?;
        self.failed.lock().writes[object as usize].take_if(|_| matches!(presence, Presence::Stored { .. }));
        Ok(presence)
    }

    async fn put(&self, object: Object, from: Counter, range: Range, body: Bytes) -> Result<(), Stop> {
        let (bucket, key) = self.locate(object, from, range).await?;
        self.write(object, bucket, &key, body).await.map_err(|cause| self.store_failed(object, from, range, &cause))
    }
}

/// Logs and measures what a committed change has added to the totals.
pub(crate) fn report(channel: &ChannelHandle, shard: ShardId, added: Totals) {
    if let Some((from, until)) = added.expired {
        let (name, from, until, counted) = (&channel.definition.name, utc(from), utc(until), added.expired_records);
        tracing::error!(channel = %name, %shard, from, until, counted, "records of this period may have expired undelivered or become corrupt or undecryptable");
        channel.record(&[(Metric::DeliveryExpiredRecords, counted)]);
    }
    if added.records + added.dead_letters > 0 {
        channel.record(&[
            (Metric::DeliverySuccess, 1),
            (Metric::DeliveryBytesOut, added.bytes),
            (Metric::DeliveryRecords, added.records + added.dead_letters),
            (Metric::DeliverySuccessfulRecords, added.records),
            (Metric::DeliveryFailedRecords, added.dead_letters),
        ]);
    }
}
