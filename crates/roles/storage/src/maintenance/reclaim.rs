//! Frees the space of deleted and expired records whose bucket other streams still need.
//!
//! Each replica rewrites its own copy of such a bucket. That removes only permanently invisible records, so it needs no
//! log entry. A closed bucket is due once a tenth of it is garbage (docs/operations/disks.md).

use crate::error::store_failed;
use crate::hosted_group::HostedGroup;
use crate::maintenance::repair::Repairs;
use crate::maintenance::{erase, flush_largest, wait_flushed};
use crate::metrics;
use crate::shared_state::SharedState;
use anabranch_cluster::NodeError;
use anabranch_shard::{BucketId, ChunkKey, ShardNo};
use anabranch_store::{KeyRange, Rewrite, Store, StoreError};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A bucket is rewritten once one part in this many of its disk space is garbage.
const GARBAGE_PART: u64 = 10;
/// The records that one step of a rewrite copies.
pub(super) const STEP_BYTES: usize = 32 << 20;
/// The shortest duration of a step, which limits a node to 64 MiB per second.
pub(super) const STEP_MIN: Duration = Duration::from_millis(500);
/// The space for the indexes and the manifest of a copy and its flush.
const SLACK_BYTES: u64 = 4 << 20;
/// The pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// This replica's copy of a closed bucket that has lost extents.
struct Usage {
    /// The bytes of its extents. The bucket is measured again when they change.
    live_bytes: u64,
    keep: Vec<KeyRange>,
    /// The disk space of `keep`.
    kept_bytes: u64,
    /// The disk space that a rewrite frees. 0 if that is too little.
    garbage_bytes: u64,
}

/// Rewrites buckets until the node stops.
pub(crate) async fn run(host: Arc<HostedGroup>) {
    metrics::bucket_usage(host.id(), host.shared().state.read().buckets().count(), 0);
    host.env().tasks.until_stopped(reclaim_all(&host)).await;
    metrics::bucket_usage(host.id(), 0, 0);
}

async fn reclaim_all(host: &HostedGroup) {
    let mut usages = BTreeMap::new();
    let mut measured = Weak::<SharedState>::new();
    let mut pause = host.options().tick_every;
    let mut repairs = Repairs::default();
    loop {
        tokio::select! {
            biased;
            () = host.env().sleep(pause) => {}
            () = host.erasure().due.notified() => {}
        }

        let shared = host.shared();
        // A store allows one rewrite at a time, so repairs and erasures share this task.
        let is_repaired = repairs.run_if_due(host, &shared).await;
        if erase::run_if_due(host, &shared).await || is_repaired || measured.as_ptr() != Arc::as_ptr(&shared) {
            // The files have been replaced.
            usages.clear();
            measured = Arc::downgrade(&shared);
        }

        pause = match reclaim_one(host, &shared, &mut usages).await {
            Ok(false) => host.options().tick_every,
            Ok(true) | Err(StoreError::UnknownBucket { .. }) => STEP_MIN,
            Err(error @ StoreError::Corrupt { .. }) => {
                // Handle it like a failed read. No caller needs the result.
                let _: Result<(), NodeError> = host.read_store(&shared, move || Err(store_failed(error))).await;
                STEP_MIN
            }
            Err(error) => {
                tracing::warn!(group = %host.id(), %error, "failed to free the space of deleted records; will retry");
                RETRY_AFTER
            }
        };
    }
}

/// Rewrites the oldest bucket whose copy fits. The halves of a split share its files until both have rewritten it, so they
/// must take the same order. Returns whether there was one.
async fn reclaim_one(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    usages: &mut BTreeMap<BucketId, Usage>,
) -> Result<bool, StoreError> {
    measure_changed(host, shared, usages).await?;
    let garbage_bytes: u64 = usages.values().map(|usage| usage.garbage_bytes).sum();
    metrics::bucket_usage(host.id(), shared.state.read().buckets().count(), garbage_bytes);
    publish(shared, usages);

    let due = usages.iter_mut().filter(|(_, usage)| usage.garbage_bytes > 0);
    let due = due.min_by_key(|(bucket, usage)| (check_space(host, **bucket, usage.kept_bytes).is_err(), **bucket));
    let Some((bucket, usage)) = due else { return Ok(false) };
    let step = Rewrite::new(bucket.0, usage.keep.clone(), STEP_BYTES);
    let rewritten = rewrite(host, shared, *bucket, step, usage.kept_bytes).await;
    if rewritten == Ok(true) {
        let freed_bytes = usage.garbage_bytes;
        let left_bytes = garbage_bytes - usage.garbage_bytes;
        tracing::info!(group = %host.id(), bucket = bucket.0, freed_bytes, left_bytes, "rewrote a bucket");
    }

    // A corrupt bucket must not block the others.
    if matches!(rewritten, Ok(true) | Err(StoreError::Corrupt { .. })) {
        usage.garbage_bytes = 0;
    }
    publish(shared, usages);
    rewritten
}

/// Records the measured garbage, unless a split or a deletion has outdated it.
fn publish(shared: &SharedState, usages: &BTreeMap<BucketId, Usage>) {
    let state = shared.state.read();
    if usages.iter().map(|(bucket, usage)| (*bucket, usage.live_bytes)).eq(state.buckets_with_garbage()) {
        shared.garbage_bytes.store(usages.values().map(|usage| usage.garbage_bytes).sum(), Ordering::Relaxed);
    }
}

/// Brings `usages` up to date with a state that is flushed.
async fn measure_changed(
    host: &HostedGroup,
    shared: &SharedState,
    usages: &mut BTreeMap<BucketId, Usage>,
) -> Result<(), StoreError> {
    let (applied, changed) = {
        let state = shared.state.read();
        let buckets = state.buckets_with_garbage();
        usages.retain(|bucket, usage| buckets.get(bucket) == Some(&usage.live_bytes));
        let changed = buckets.into_iter().filter(|(bucket, _)| !usages.contains_key(bucket));
        let changed = changed.filter_map(|(bucket, live_bytes)| Some((bucket, live_bytes, state.live_ranges(bucket)?)));
        (state.applied(), changed.collect::<Vec<_>>())
    };
    if changed.is_empty() || !wait_flushed(host, applied).await {
        return Ok(());
    }

    for (bucket, live_bytes, keep) in changed {
        let store = Arc::clone(&shared.store);
        usages.insert(bucket, blocking(move || measure(&*store, bucket, live_bytes, keep)).await?);
    }
    Ok(())
}

fn measure(store: &dyn Store, bucket: BucketId, live_bytes: u64, keep: Vec<KeyRange>) -> Result<Usage, StoreError> {
    let all = ChunkKey::range(ShardNo(0)).start..ChunkKey::range(ShardNo(u32::MAX)).end;
    let total_bytes: u64 = store.range_bytes(bucket.0, &[all])?.into_iter().sum();
    let kept_bytes: u64 = store.range_bytes(bucket.0, &keep)?.into_iter().sum();
    let garbage_bytes = total_bytes.saturating_sub(kept_bytes);
    let garbage_bytes = if garbage_bytes >= total_bytes / GARBAGE_PART { garbage_bytes } else { 0 };
    Ok(Usage { live_bytes, keep, kept_bytes, garbage_bytes })
}

/// Returns false if a snapshot replaces the store meanwhile.
pub(super) async fn rewrite(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    bucket: BucketId,
    mut step: Rewrite,
    kept_bytes: u64,
) -> Result<bool, StoreError> {
    let _permit = host.options().rewrites.acquire().await.expect("the semaphore is never closed");
    while Arc::ptr_eq(shared, &host.shared()) {
        check_space(host, bucket, kept_bytes.saturating_sub(step.written_bytes()))?;
        let store = Arc::clone(&shared.store);
        let next = host.monotonic() + STEP_MIN;
        let Some(rest) = blocking(move || store.rewrite(step)).await? else { return Ok(true) };
        step = rest;
        host.env().sleep(next.saturating_sub(host.monotonic())).await;
    }
    Ok(false)
}

/// Flushes must still fit after a copy, because one that meets a full disk stops the node.
pub(super) fn check_space(host: &HostedGroup, bucket: BucketId, left_bytes: u64) -> Result<(), StoreError> {
    let unflushed_bytes =
        host.options().unflushed_bytes.load(Ordering::Relaxed).max(flush_largest::unflushed_bytes(host));
    // The longer a copy takes, the more arrives meanwhile.
    let flush_bytes = (unflushed_bytes + left_bytes).min(host.options().flush_after_bytes);
    let needed_bytes = (left_bytes + flush_bytes) / 2 * 3 + SLACK_BYTES;
    if host.env().disk_space.fits(needed_bytes) {
        return Ok(());
    }
    let needed_mib = needed_bytes.div_ceil(1 << 20);
    let reason = format!("copying bucket {} needs {needed_mib} MiB of free space; enlarge the disk", bucket.0);
    Err(StoreError::DiskFull { operation: "rewrite", reason })
}

pub(super) async fn blocking<T, W>(work: W) -> Result<T, StoreError>
where
    T: Send + 'static,
    W: FnOnce() -> Result<T, StoreError> + Send + 'static,
{
    let done = anabranch_runtime::blocking(work).await;
    done.map_err(|error| StoreError::Engine { operation: "rewrite", reason: error.to_string() })?
}
