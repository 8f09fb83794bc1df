//! Connects a step to the cluster and the store, and reports what it has done.

use crate::Delivery;
use crate::limits::{RENEWAL_INTERVAL, SKIP_DELAY, STALL_PAUSE, WARNING_INTERVAL};
use crate::slots::ChannelSlots;
use crate::step::{Io, Stop};
use anabranch_catalog::Shard;
use anabranch_channel::{BucketCall, BucketClient, Command, Cursor, Object, Presence, Range, Stage, Totals, utc};
use anabranch_cluster::ReadGrant;
use anabranch_gateway::{ChannelHandle, ChannelRead};
use anabranch_metric_store::KinesisMetric as Metric;
use anabranch_runtime::blocking;
use anabranch_service::ApiError;
use anabranch_types::{Counter, Monotonic, ShardId, StorageClass};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The name of the empty object that tests the store. Some readers fail on a data file without records, but skip this
/// one as they skip Hadoop's `_SUCCESS`.
const WRITE_TEST: &str = "_write-test";

/// The client for each [`Object`] of a channel, from its first use on.
pub(crate) type Buckets = [OnceCell<Box<dyn BucketClient>>; 2];

/// What this node remembers of its calls for a channel.
#[derive(Default)]
pub(crate) struct History {
    failed_read: Option<(Shard, Counter)>,
    /// The first failed read since the store last failed. Until then, no other gateway could take over.
    first_failed_read: Option<Monotonic>,
    /// For each [`Object`], unless one was stored since.
    failed_writes: [Option<(Shard, Counter, Range)>; 2],
    /// For each [`Object`], the error of a call that took long to fail. Steps get it at once, and so hold no slots.
    stalls: [Option<Stop>; 2],
    /// The token and size of each stored object of an unfinished range. The store may not permit a check for it.
    uploads: BTreeMap<(ShardId, Object), (u64, u64)>,
    next_warning: Monotonic,
}

impl History {
    /// The shard of the call that has stalled.
    pub fn stalled(&self, object: Object) -> Option<Shard> {
        self.stalls[object as usize].as_ref().and(self.failed_writes[object as usize]).map(|(shard, ..)| shard)
    }

    fn clear_failure(&mut self, object: Object) {
        self.failed_writes[object as usize] = None;
        self.stalls[object as usize] = None;
    }
}

pub(crate) struct ShardIo<'a> {
    pub delivery: &'a Delivery,
    pub channel: &'a ChannelHandle,
    pub buckets: &'a Buckets,
    pub history: &'a Mutex<History>,
    pub shard: &'a Shard,
}

impl ShardIo<'_> {
    /// Checks that this node has recovered. A step does not show that if another gateway has done its work.
    pub async fn repeat_failed(&self, slots: &ChannelSlots) -> Result<(), Stop> {
        let read = self.history.lock().failed_read.take();
        if let Some((shard, from)) = read {
            let _reservation = slots.reserve(false).await;
            ShardIo { shard: &shard, ..*self }.read(from).await?;
        }
        for object in Object::ALL {
            self.check_stall(object)?;
            self.test_write(object).await?;
        }
        Ok(())
    }

    /// Ends a stall if the store responds. A rejection counts, because a policy may deny only the test's name.
    pub async fn test_stalled(&self, object: Object) {
        let began = self.delivery.env.clock.monotonic();
        if self.test_write(object).await.is_ok() || self.delivery.env.clock.monotonic() < began + STALL_PAUSE {
            self.history.lock().stalls[object as usize] = None;
        }
    }

    fn check_stall(&self, object: Object) -> Result<(), Stop> {
        self.history.lock().stalls[object as usize].clone().map_or(Ok(()), Err)
    }

    /// Writes to the folder of the failed call, if there is one. Only a write tests the right to write.
    async fn test_write(&self, object: Object) -> Result<(), Stop> {
        let Some((shard, from, range)) = self.history.lock().failed_writes[object as usize] else { return Ok(()) };
        let io = ShardIo { shard: &shard, ..*self };
        let (bucket, key) = io.locate(object, from, range).await?;
        let key = format!("{}{WRITE_TEST}", folder_of(&key));
        io.call(object, from, range, bucket.put(&key, Bytes::new(), self.class(object))).await?;
        self.history.lock().clear_failure(object);
        Ok(())
    }

    fn class(&self, object: Object) -> StorageClass {
        if object == Object::Records { self.channel.settings().storage_class } else { StorageClass::Standard }
    }

    /// Checks every key, because the operator may have withdrawn the bucket, or the channel may come from a backup.
    fn key(&self, object: Object, from: Counter, range: Range) -> Result<String, String> {
        let key = self.channel.destination().key(object, (self.shard.id, from, range.token), range.arrival);
        key.map_err(|error| error.to_string())
    }

    async fn locate(&self, object: Object, from: Counter, range: Range) -> Result<(&dyn BucketClient, String), Stop> {
        let failed = |cause: String| self.store_failed(object, from, range, &cause);
        let key = self.key(object, from, range).map_err(failed)?;
        let open = || {
            let open_bucket = Arc::clone(&self.delivery.open_bucket);
            let settings = self.channel.settings().clone();
            let open = move || open_bucket(object.bucket(&settings), settings.kms_key.as_ref());
            async move { blocking(open).await.unwrap_or_else(|error| Err(error.to_string())) }
        };
        let bucket = self.buckets[object as usize].get_or_try_init(open).await.map_err(failed)?;
        Ok((&**bucket, key))
    }

    async fn call<T>(&self, object: Object, from: Counter, range: Range, call: BucketCall<'_, T>) -> Result<T, Stop> {
        let began = self.delivery.env.clock.monotonic();
        call.await.map_err(|cause| {
            let stop = self.store_failed(object, from, range, &cause);
            // Such a call renews its cursor, so repeating it at once would also keep other gateways from taking over.
            if self.delivery.env.clock.monotonic() >= began + RENEWAL_INTERVAL {
                self.history.lock().stalls[object as usize] = Some(stop.clone());
            }
            stop
        })
    }

    fn store_failed(&self, object: Object, from: Counter, range: Range, cause: &str) -> Stop {
        self.history.lock().failed_writes[object as usize] = Some((*self.shard, from, range));
        self.history.lock().first_failed_read = None;
        self.channel.record(&[(Metric::DeliverySuccess, 0)]);
        let key = self.key(object, from, range).unwrap_or_default();
        let folder = match (folder_of(&key), object) {
            ("", _) => String::new(),
            (folder, Object::Records) => format!(" (folder {folder})"),
            (folder, Object::DeadLetters) => format!(" (dead-letter folder {folder})"),
        };
        Stop::Store(format!("cannot write to bucket {}: {cause}{folder}", object.bucket(self.channel.settings()).name))
    }

    fn warn_of_dead_letters(&self, count: u64) {
        let now = self.delivery.env.clock.monotonic();
        let mut history = self.history.lock();
        if count > 0 && now >= history.next_warning {
            history.next_warning = now + WARNING_INTERVAL;
            let channel = self.channel.definition.name.as_str();
            let prefix = self.channel.settings().dead_letter_prefix.as_str();
            tracing::warn!(channel, shard = %self.shard.id, count, prefix, "wrote dead letters for records of the wrong format or misrouted parts of aggregates");
        }
    }

    fn read_failed(&self, error: &ApiError) -> Stop {
        Stop::Read(format!("cannot read {}: {}", self.shard.id, error.message.trim_end_matches('.')))
    }
}

impl Io for ShardIo<'_> {
    async fn probe(&self, from: Counter) -> Result<ReadGrant, Stop> {
        self.channel.probe(self.shard, from).await.map_err(|error| self.read_failed(&error))
    }

    async fn read(&self, from: Counter) -> Result<(ChannelRead, Counter), Stop> {
        let now = self.delivery.env.clock.monotonic();
        let may_skip = self.history.lock().first_failed_read.is_some_and(|first| now >= first + SKIP_DELAY);
        self.channel.read(self.shard, from, may_skip).await.map_err(|error| {
            self.history.lock().first_failed_read.get_or_insert(now);
            self.history.lock().failed_read = Some((*self.shard, from));
            self.read_failed(&error)
        })
    }

    async fn swap(&self, expected: Option<u64>, cursor: Cursor, added: Totals) -> Result<(), Stop> {
        let swap = Command::Swap { shard: self.shard.epoch(), expected, cursor: Some(cursor), added };
        let outcome = self.delivery.gateway.change_progress(self.channel.key(), swap).await;
        if outcome != Ok(true) {
            tracing::debug!(?outcome, shard = %self.shard.id, "a channel's cursor was not changed");
            return Err(if outcome.is_ok() { Stop::Stale } else { Stop::Unconfirmed });
        }
        self.history
            .lock()
            .uploads
            .retain(|(shard, _), _| *shard != self.shard.id || matches!(cursor.stage, Stage::Uploading(_)));
        self.warn_of_dead_letters(added.dead_letters);
        report(self.channel, self.shard.id, added);
        Ok(())
    }

    async fn presence(&self, object: Object, from: Counter, range: Range) -> Result<Presence, Stop> {
        let upload = self.history.lock().uploads.get(&(self.shard.id, object)).copied();
        if let Some((_, bytes)) = upload.filter(|(token, _)| *token == range.token) {
            return Ok(Presence::Stored { bytes });
        }
        self.check_stall(object)?;
        let (bucket, key) = self.locate(object, from, range).await?;
        let presence = self.call(object, from, range, bucket.presence(&key)).await?;
        if matches!(presence, Presence::Stored { .. }) {
            self.history.lock().clear_failure(object);
        }
        Ok(presence)
    }

    async fn put(&self, object: Object, from: Counter, range: Range, body: Bytes) -> Result<(), Stop> {
        self.check_stall(object)?;
        let (bucket, key) = self.locate(object, from, range).await?;
        if self.channel.is_newly_trimmed(self.shard, from) {
            // The next step reads the range again, and counts the loss.
            return Err(Stop::Stale);
        }
        let bytes = body.len() as u64;
        self.call(object, from, range, bucket.put(&key, body, self.class(object))).await?;
        let mut history = self.history.lock();
        history.clear_failure(object);
        history.uploads.retain(|(shard, _), _| self.channel.map.shard(*shard).is_some());
        history.uploads.insert((self.shard.id, object), (range.token, bytes));
        Ok(())
    }
}

/// With its final slash, or empty.
fn folder_of(key: &str) -> &str {
    key.trim_end_matches(|c| c != '/')
}

/// Logs and measures what a committed change has added to the totals.
pub(crate) fn report(channel: &ChannelHandle, shard: ShardId, added: Totals) {
    if let Some((from, until)) = added.expired {
        let name = &channel.definition.name;
        let from = utc(from);
        let until = utc(until);
        let counted = added.expired_records;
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
