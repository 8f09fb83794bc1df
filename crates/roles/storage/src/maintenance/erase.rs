//! Removes trimmed records from a replica's files.
//!
//! It rewrites every bucket with any garbage, because the garbage of a split no longer shows which stream it belonged to.

use crate::error::{corrupt, store_failed};
use crate::hosted_group::HostedGroup;
use crate::maintenance::reclaim::{STEP_BYTES, rewrite};
use crate::maintenance::wait_flushed;
use crate::shared_state::SharedState;
use crate::trim::{end_chunk, wake_if_due};
use anabranch_cluster::NodeError;
use anabranch_shard::{BucketId, ChunkKey, GroupState, ShardNo};
use anabranch_store::{Direction, Family, KeyRange, Rewrite, Store, StoreError};
use anabranch_types::Counter;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{Notify, RwLock};

/// The node's request to a replica's tick and reclaim tasks.
#[derive(Default)]
pub(crate) struct ErasureRequest {
    trim: AtomicU64,
    /// Wakes the tick task when the catalog has a new trim.
    pub trim_due: Notify,
    /// Wakes the reclaim task.
    pub due: Notify,
    failure: Mutex<Option<String>>,
    /// Shared by the reads of the scrub. Such a read keeps deleted files open, with their records and their space.
    pub open_files: RwLock<()>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErasureProgress {
    /// The replica has not applied the trim.
    Behind,
    Working,
    /// Another replica is catching up from a snapshot of this one, and would have to start again.
    Sending,
    /// The last attempt has failed for this reason. It is repeated.
    Failed(String),
    Done,
}

impl HostedGroup {
    /// Requests that the records of all trims up to number `trim` leave the replica's store and snapshots.
    pub fn erase(&self, trim: u64) -> ErasureProgress {
        self.erasure().trim.fetch_max(trim, Ordering::Relaxed);
        // Check this before the state, which a snapshot replaces.
        let is_receiving = self.group().is_receiving_snapshot();
        let shared = self.shared();
        if is_receiving {
            return ErasureProgress::Working;
        }
        if shared.erased_trim.load(Ordering::Relaxed) >= trim {
            return ErasureProgress::Done;
        }
        if shared.state.read().last_trim() < trim {
            wake_if_due(self);
            return ErasureProgress::Behind;
        }
        if self.group().is_sending_snapshot() {
            return ErasureProgress::Sending;
        }
        if let Some(reason) = self.erasure().failure.lock().clone() {
            return ErasureProgress::Failed(reason);
        }
        self.erasure().due.notify_one();
        ErasureProgress::Working
    }

    /// Has the next call of [`HostedGroup::erase`] start a new attempt at once.
    pub fn forget_erasure_failure(&self) {
        *self.erasure().failure.lock() = None;
    }
}

/// Returns whether any files may have changed.
pub(super) async fn run_if_due(host: &HostedGroup, shared: &Arc<SharedState>) -> bool {
    let wanted = host.erasure().trim.load(Ordering::Relaxed);
    let (trim, applied, buckets) = {
        let state = shared.state.read();
        let is_ready = state.last_trim() >= wanted && state.unindexed_buckets().next().is_none();
        if !is_ready || shared.erased_trim.load(Ordering::Relaxed) >= wanted {
            return false;
        }
        let buckets = state.buckets_with_garbage().into_keys().filter_map(|id| Kept::of(&state, id));
        (state.last_trim(), state.applied(), buckets.collect())
    };

    // A snapshot holds back the flushed index, and keeps the space of each rewritten bucket.
    if !discard_unused_snapshots(host).await {
        return false;
    }

    let result = erase(host, shared, applied, buckets).await;
    if result.is_ok() {
        drop(host.erasure().open_files.write().await);
    }

    // A snapshot that was created meanwhile links to the old files.
    if result.is_ok() && discard_unused_snapshots(host).await {
        shared.erased_trim.store(trim, Ordering::Relaxed);
    }
    *host.erasure().failure.lock() = result.err();
    true
}

/// Returns false if they are in use.
async fn discard_unused_snapshots(host: &HostedGroup) -> bool {
    if host.group().is_sending_snapshot() {
        return false;
    }
    host.group().discard_snapshots().await;
    true
}

async fn erase(host: &HostedGroup, shared: &Arc<SharedState>, applied: u64, buckets: Vec<Kept>) -> Result<(), String> {
    // This also deletes the buckets that the trim has dropped.
    if !wait_flushed(host, applied).await {
        return Err("its state cannot be flushed; check the disk's free space".to_owned());
    }

    for kept in buckets {
        let bucket = kept.bucket;
        let store = Arc::clone(&shared.store);
        let plan = host.read_store(shared, move || kept.plan(&*store)).await.map_err(|error| match error {
            // A read that finds corruption gives up the leadership.
            NodeError::NotLeader { .. } => "its replica is corrupt; see `anabranch health`".to_owned(),
            other => other.to_string(),
        })?;
        let Some((step, kept_bytes)) = plan else { continue };

        match rewrite(host, shared, bucket, step, kept_bytes).await {
            Ok(_) | Err(StoreError::UnknownBucket { .. }) => {}
            Err(error @ StoreError::Corrupt { .. }) => {
                // A failed read starts the repair.
                let reason = error.to_string();
                return host.read_store(shared, move || Err(store_failed(error))).await.map_err(|_| reason);
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(())
}

/// What a bucket must keep.
struct Kept {
    bucket: BucketId,
    ranges: Vec<KeyRange>,
    /// Where the shards begin whose first chunk may also hold trimmed records.
    starts: Vec<(ShardNo, Counter)>,
}

impl Kept {
    fn of(state: &GroupState, bucket: BucketId) -> Option<Self> {
        let cut = state.shards().filter(|shard| shard.cut.is_some());
        let here = cut.filter(|shard| shard.extents.first().is_some_and(|extent| extent.bucket == bucket));
        let starts = here.map(|shard| (shard.no, shard.kept_from())).collect();
        Some(Kept { bucket, ranges: state.live_ranges(bucket)?, starts })
    }

    /// The rewrite and its size. `None` if the bucket holds nothing else.
    fn plan(self, store: &dyn Store) -> Result<Option<(Rewrite, u64)>, NodeError> {
        let mut changed = BTreeMap::new();
        for &(shard, from) in &self.starts {
            let first = end_chunk(store, (self.bucket.0, shard), from..Counter::END, Direction::Ascending)?;
            let Some(chunk) = first.filter(|chunk| chunk.first() < from) else { continue };
            let key = ChunkKey { shard, last: chunk.last(), arrival: chunk.arrival() };
            let rest = chunk.starting_at(from).map_err(corrupt)?;
            changed.extend(rest.map(|rest| (key.encode().to_vec(), rest.into_value())));
        }

        if changed.is_empty() && !self.may_have_other_keys(store) {
            return Ok(None);
        }
        let kept_bytes = store.range_bytes(self.bucket.0, &self.ranges).into_iter().flatten().sum();
        Ok(Some((Rewrite::new(self.bucket.0, self.ranges, STEP_BYTES).changing(changed), kept_bytes)))
    }

    fn may_have_other_keys(&self, store: &dyn Store) -> bool {
        let end = ChunkKey::end_of(ShardNo(u32::MAX));
        let starts = std::iter::once(&[][..]).chain(self.ranges.iter().map(|range| &range.end[..]));
        let ends = self.ranges.iter().map(|range| &range.start[..]).chain([&end[..]]);
        starts.zip(ends).any(|(from, to)| {
            let mut has_key = false;
            let scanned = store.scan(Family::Bucket(self.bucket.0), from, to, Direction::Ascending, &mut |_, _| {
                has_key = true;
                ControlFlow::Break(())
            });
            has_key || scanned.is_err()
        })
    }
}
