//! Uploads each shard's next records: builds an object, logs its range, puts it, reads it back, and logs that it is done.
//!
//! A logged range never changes, so any leader can complete it, and a late put only repeats an object.

use super::extension::note_conflict;
use super::objects::{READ_BACK_BYTES, UploadError};
use super::status::Activity;
use super::{Leader, RETRY_AFTER, ROUND, TierReplica, live_stream};
use crate::backup::PAGE_BYTES;
use crate::error::corrupt;
use crate::read::backlog::bytes_from;
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_runtime::blocking;
use anabranch_shard::{
    BuiltObject, GroupState, ObjectBuilder, ObjectName, ObjectStep, Shard, TierStep, counter_after, is_older,
};
use anabranch_types::{Counter, Monotonic, RecordMark, Timestamp};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// The objects of one batch share two log entries, and are put at the same time.
const BATCH_OBJECTS_MAX: usize = 32;
/// How long a batch waits for memory. New requests cannot take it meanwhile.
const MEMORY_WAIT: Duration = Duration::from_secs(1);

/// The shards whose last attempt has failed, each with the time of the next one and the cause.
type Failures = BTreeMap<ShardKey, (Monotonic, UploadError)>;

/// The next object of a shard.
struct Upload {
    name: ObjectName,
    previous: Option<RecordMark>,
    earlier_bytes: u64,
    /// The object's last record if `is_logged`, and otherwise the shard's.
    until: RecordMark,
    is_logged: bool,
    kept_from: Counter,
    /// No record of the object arrived earlier.
    since: Timestamp,
    /// An estimate.
    bytes: u64,
}

/// Estimates the local bytes of a tiered shard that the tier lacks.
pub(super) fn backlog_bytes(state: &GroupState, shard: &Shard) -> u64 {
    let is_tiered = state.stream(shard.stream).is_some_and(|stream| stream.tiered_after().is_some());
    if is_tiered { bytes_from(&shard.extents, counter_after(shard.uploaded())) } else { 0 }
}

pub(super) async fn run(leader: Leader<'_>) {
    let Leader { replica, tier, .. } = leader;
    let mut failures = Failures::new();
    loop {
        let mut due = if leader.may_use_store() { due(leader) } else { Vec::new() };
        let mut earlier = std::mem::take(&mut failures);
        failures.extend(due.iter().filter_map(|upload| earlier.remove_entry(&upload.key())));
        let now = replica.env().clock.monotonic();
        due.retain(|upload| failures.get(&upload.key()).is_none_or(|(retry_at, _)| *retry_at <= now));

        let batches = batches(due, tier.object_bytes, tier.uploads_max);
        let results = join_all(Vec::from_iter(batches.into_iter().map(|batch| upload_batch(leader, batch)))).await;
        let mut has_progress = false;
        for (key, result) in results.into_iter().flatten() {
            has_progress |= result.is_ok();
            if matches!(result, Err(UploadError::Conflict { .. })) {
                note_conflict(replica, key);
            }
            match result {
                Ok(()) => failures.remove(&key),
                Err(cause) => failures.insert(key, (replica.env().clock.monotonic() + RETRY_AFTER, cause)),
            };
        }

        let failure = failures.values().next().map(|(_, cause)| format!("cannot upload records: {cause}"));
        tier.status.set(Activity::Upload(replica.id()), failure);
        if !has_progress {
            replica.env().tick(ROUND).await;
        }
    }
}

/// Oldest first, which frees the oldest bucket.
fn due(leader: Leader<'_>) -> Vec<Upload> {
    let view = leader.view.load();
    let shared = leader.replica.shared();
    let state = shared.state.read();
    let now = leader.replica.env().now();

    let of_shard = |shard: &Shard| {
        let map = live_stream(&view.map, shard.stream)?;
        // The group learns of a changed setting after the catalog.
        let local = state.stream(shard.stream)?.tiered_after().and(map.stream.tiering.local_retention());
        let logged = shard.tier.as_ref().and_then(|row| row.pending_in(state.generation()));
        let bytes = backlog_bytes(&state, shard).min(leader.tier.object_bytes);
        let since = local.and_then(|_| state.backlog_since(shard));
        let is_old = since.zip(local).is_some_and(|(since, local)| is_older(since, now, local / 2));
        if logged.is_none() && !is_old && bytes < leader.tier.object_bytes {
            return None;
        }

        // Nothing may be added to a folder that the catalog is about to delete.
        map.shard(shard.epoch.shard)?;
        let newest = shard.extents.last().map(|extent| RecordMark { counter: extent.last, arrival: extent.arrival });
        let (number, earlier_bytes) = shard.tier.as_ref().map_or((0, 0), |row| (row.next, row.uploaded_bytes));
        let cluster = leader.tier.objects.cluster;
        let generation = state.generation();
        Some(Upload {
            name: ObjectName { cluster, stream: shard.stream, shard: shard.epoch.shard, number, generation },
            previous: shard.uploaded(),
            earlier_bytes,
            until: logged.or(newest)?,
            is_logged: logged.is_some(),
            kept_from: shard.kept_from(),
            since: since.unwrap_or_default(),
            bytes,
        })
    };

    let mut due: Vec<Upload> = state.shards().filter(|shard| !shard.is_stale()).filter_map(of_shard).collect();
    due.retain(|upload| !leader.replica.unlisted().contains(upload.key()));
    due.sort_by_key(|upload| upload.since);
    due
}

/// Groups the first uploads into at most `count` batches of about `bytes_max`.
fn batches(due: Vec<Upload>, bytes_max: u64, count: usize) -> Vec<Vec<Upload>> {
    let mut batches: Vec<Vec<Upload>> = Vec::new();
    for upload in due {
        let fits = |batch: &Vec<Upload>| {
            batch.len() < BATCH_OBJECTS_MAX
                && batch.iter().map(|one| one.bytes).sum::<u64>() + upload.bytes <= bytes_max
        };
        match batches.iter().position(fits) {
            Some(nth) => batches[nth].push(upload),
            None if batches.len() < count => batches.push(vec![upload]),
            None => break,
        }
    }
    batches
}

/// Returns the shards that were uploaded, and those that need attention. The others only have to wait.
async fn upload_batch(leader: Leader<'_>, batch: Vec<Upload>) -> Vec<(ShardKey, Result<(), UploadError>)> {
    let mut results = Vec::new();
    if let Err(error) = try_batch(leader, batch, &mut results).await {
        tracing::debug!(group = %leader.replica.id(), %error, "an upload to the tier is postponed");
    }
    results
}

async fn try_batch(
    leader: Leader<'_>,
    batch: Vec<Upload>,
    results: &mut Vec<(ShardKey, Result<(), UploadError>)>,
) -> Result<(), NodeError> {
    let Leader { replica, tier, .. } = leader;
    let _slot = tier.uploads.acquire().await.expect("the semaphore is never closed");
    let memory = tier.memory.charge_when_free(tier.object_bytes as usize + READ_BACK_BYTES);
    let charge = tokio::time::timeout(MEMORY_WAIT, memory).await.ok().and_then(Result::ok);
    let _charge = charge.ok_or_else(|| NodeError::unavailable("the request memory is exhausted"))?;

    // The batch was planned from a state that may have been ahead of the store.
    replica.read_barrier().await?;
    let mut built: Vec<(Upload, BuiltObject)> = Vec::new();
    for upload in batch {
        // The estimates can be too low.
        let used_bytes: u64 = built.iter().map(|(_, object)| object.plain_bytes).sum();
        if used_bytes >= tier.object_bytes {
            break;
        }
        match upload.build(replica, tier.object_bytes - used_bytes).await {
            Ok(object) => built.push((upload, object)),
            Err(error @ NodeError::Corrupt { .. }) => results.push((upload.key(), Err(error.to_string().into()))),
            Err(NodeError::NoSuchShard { .. } | NodeError::Moved { .. }) => {}
            Err(error) => return Err(error),
        }
    }

    let new = built.iter().filter(|(upload, _)| !upload.is_logged);
    replica.propose(new.map(|(upload, object)| upload.begin(object)).collect()).await?;

    // This check follows the scans. After a pause, another leader may have finished the range and released its records.
    built.retain(|(upload, object)| upload.is_pending(replica, object));
    let puts = join_all(Vec::from_iter(built.iter().map(|(_, object)| tier.objects.upload(object)))).await;
    let stored = built.iter().zip(&puts).filter(|(_, put)| put.is_ok());
    replica.propose(stored.map(|((upload, object), _)| upload.finish(object)).collect()).await?;
    results.extend(built.iter().map(|(upload, _)| upload.key()).zip(puts));
    Ok(())
}

impl Upload {
    fn key(&self) -> ShardKey {
        ShardKey { stream: self.name.stream, shard: self.name.shard }
    }

    fn begin(&self, object: &BuiltObject) -> TierStep {
        let ObjectName { stream, shard, generation, number, .. } = self.name;
        TierStep::Shard(stream, shard, ObjectStep::Begin { generation, number, last: object.header.last() })
    }

    fn finish(&self, object: &BuiltObject) -> TierStep {
        let ObjectName { stream, shard, generation, number, .. } = self.name;
        let step = ObjectStep::Finish { generation, number, bytes: object.plain_bytes, kept_from: self.kept_from };
        TierStep::Shard(stream, shard, step)
    }

    fn is_pending(&self, replica: TierReplica<'_>, object: &BuiltObject) -> bool {
        let shared = replica.shared();
        let state = shared.state.read();
        let row = state.shard(self.name.stream, self.name.shard).and_then(|shard| shard.tier.as_deref());
        row.is_some_and(|row| {
            row.next == self.name.number && row.pending_in(self.name.generation) == Some(object.header.last())
        })
    }

    /// Reads the logged range, or else about `bytes_max`.
    async fn build(&self, replica: TierReplica<'_>, bytes_max: u64) -> Result<BuiltObject, NodeError> {
        let builder = ObjectBuilder::new(self.name, self.previous, self.earlier_bytes);
        let range = (counter_after(self.previous), self.until);
        add_local_records(replica, self.key(), builder, range, (!self.is_logged).then_some(bytes_max)).await
    }
}

/// Completes an object with the records from `from` through `until`. With `bytes_max`, it ends early at about that size.
pub(super) async fn add_local_records(
    replica: TierReplica<'_>,
    key: ShardKey,
    mut builder: ObjectBuilder,
    (mut from, until): (Counter, RecordMark),
    bytes_max: Option<u64>,
) -> Result<BuiltObject, NodeError> {
    let mut last = until;
    while from <= until.counter {
        if let Some(end) = bytes_max.and_then(|bytes| builder.full_at(bytes.saturating_sub(PAGE_BYTES as u64))) {
            last = end;
            break;
        }

        let (read, mut chunks) = replica.read_page(key, from).await?;
        if read.page.next <= from {
            return Err(NodeError::unavailable("the records are not stored yet"));
        }
        if read.is_gap {
            let shard = key.shard;
            let from = from.bits();
            let until = read.page.next.bits();
            tracing::error!(stream_uid = %key.stream, %shard, from, until, "the tier omits records that no replica can read");
            builder.add_gap(read.page.next.previous());
        }

        from = read.page.next;
        chunks.retain(|chunk| chunk.last() <= until.counter);
        let add = move || {
            builder.add(&chunks);
            builder
        };
        builder = blocking(add).await.map_err(corrupt)?;
    }
    builder.finish(last).ok_or_else(|| corrupt("a range has too many corrupt parts for one object"))
}
