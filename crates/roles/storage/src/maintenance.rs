//! Background tasks of a replica: flushing, expiry, freeing space, and handing over after a failed checkpoint.

pub(crate) mod erase;
pub(crate) mod flush_largest;
mod flush_schedule;
pub(crate) mod indexing;
pub(crate) mod receipts;
pub(crate) mod reclaim;
mod repair;

use crate::error::store_failed;
use crate::expiry;
use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use crate::metrics;
use anabranch_cluster::NodeError;
use anabranch_runtime::{GAP_TOLERATED, JUMP_TOLERATED};
use anabranch_shard::BucketId;
use anabranch_types::Timestamp;
use flush_schedule::FlushSchedule;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The first check of expiry comes this soon after the start, to log the downtime. Later pauses double.
const FIRST_TICK_AFTER: Duration = Duration::from_secs(1);
/// From this many failed ticks in a row, a warning is logged. A change of leader causes fewer.
const FAILED_TICKS_MAX: u32 = 6;
/// How often [`wait_flushed`] checks, and requests a flush again.
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FLUSH_CHECKS_MAX: u32 = 30;

/// The replica's frequent checks. It samples the disk, the tip and the traffic, restarts the work of queues and splits,
/// flushes, frees space, and hands over after a failed checkpoint. Runs until the replica stops.
pub(crate) async fn upkeep(host: Arc<HostedGroup>) {
    let mut schedule = FlushSchedule::new(host.options().flush_every, host.monotonic(), &*host.env().random);
    let mut freed = Freed::default();
    while host.env().every(host.options().flush_check_interval).await {
        let now = host.monotonic();
        host.check_log(now);
        host.feeds().forget_idle(now);
        host.tip().advance(host.shared().published(), now);
        host.traffic().update(now);

        crate::queues::maintain(host.queues());
        crate::split::cancel_abandoned(&host);

        metrics::unflushed(host.id().to_string()).set(flush_largest::unflushed_bytes(&host) as f64);
        // A flush lets the log be purged. Compare indexes, not bytes: an entry that writes no bytes still pins the log.
        let status = host.group().status();
        let pinning = status.applied_index > status.flushed_index;
        let is_urgent = host.group().log_is_under_pressure();
        if pinning && (schedule.is_due(now) || is_urgent) && flush_largest::flush_fits_on_disk(&host) {
            if is_urgent {
                host.shared().store.hurry_flush();
            }
            host.group().request_flush().await;
            schedule.record_flush(now);
        }

        free_full_disk(&host, &mut freed).await;
        if !host.splits().needs_log() || host.group().log_is_under_pressure() {
            host.group().reclaim_log_space().await;
            prefer_snapshots_after_split(&host).await;
        }

        hand_over_after_failed_checkpoint(&host).await;
    }
}

/// The last state whose garbage [`free_full_disk`] has begun to free.
#[derive(Default)]
struct Freed {
    /// The buckets, and the live bytes of those that have garbage.
    contents: Option<(Vec<BucketId>, BTreeMap<BucketId, u64>)>,
    applied: u64,
}

/// While puts are rejected, frees the space of deleted and expired records at once. A flush removes dropped buckets, and
/// the reclaim task rewrites the others.
async fn free_full_disk(host: &HostedGroup, freed: &mut Freed) {
    if host.check_space().is_ok() {
        freed.contents = None;
        return;
    }
    {
        let shared = host.shared();
        let state = shared.state.read();
        let contents = Some((state.buckets().map(|bucket| bucket.id).collect(), state.buckets_with_garbage()));
        if freed.contents != contents {
            *freed = Freed { contents, applied: state.applied() };
            host.erasure().due.notify_one();
        }
    }
    if host.group().status().flushed_index.unwrap_or(0) < freed.applied && flush_largest::flush_fits_on_disk(host) {
        host.shared().store.hurry_flush();
        host.group().request_flush().await;
    }
}

/// Keeps new replicas from replaying the whole log, which also has the records that a split has moved away.
async fn prefer_snapshots_after_split(host: &HostedGroup) {
    if !host.group().has_whole_log() || !host.shared().state.read().has_moved_shards() {
        return;
    }
    if host.group().status().flushed_index.is_some() {
        host.group().purge_first_entry().await;
    } else if flush_largest::flush_fits_on_disk(host) {
        host.group().request_flush().await;
    }
}

/// Flushes, unless entry `index` is already flushed. Returns false if the disk lacks space or the flush takes too long.
async fn wait_flushed(replica: &LocalReplica, index: u64) -> bool {
    for _ in 0..FLUSH_CHECKS_MAX {
        if replica.group().status().flushed_index >= Some(index) {
            return true;
        }
        if !flush_largest::flush_fits_on_disk(replica) {
            break;
        }
        replica.shared().store.hurry_flush();
        replica.group().request_flush().await;
        replica.env().sleep(FLUSH_CHECK_INTERVAL).await;
    }
    false
}

/// If this replica failed to create a snapshot for a follower, lets another replica lead and try.
async fn hand_over_after_failed_checkpoint(host: &HostedGroup) {
    let shared = host.shared();
    let Some(error) = shared.checkpoint_error.lock().take() else { return };
    shared
        .faults()
        .checkpoint_failure
        .get_or_init(|| format!("failed to create a snapshot for another replica: {error}"));
    // Handle it like a failed read. No caller needs the result.
    let _: Result<(), NodeError> = host.read_store(&shared, move || Err(store_failed(error))).await;
}

/// Logs trims, and expires due records and shards, until the node stops.
pub(crate) async fn tick(host: Arc<HostedGroup>) {
    // Take the baseline for clock jump detection now, not at the first tick.
    host.env().now();
    let mut failures = 0u32;
    let mut pause = FIRST_TICK_AFTER;
    loop {
        pause = pause.min(host.options().tick_every);
        tokio::select! {
            is_running = host.env().after(pause) => if !is_running { return },
            () = host.erasure().trim_due.notified() => {}
        }
        pause = pause.saturating_mul(2);
        if let Some(Err(error)) = host.env().tasks.until_stopped(crate::trim::catch_up(&host)).await {
            tracing::warn!(group = %host.id(), %error, "failed to apply a trim; will retry");
        }

        let ticked = host.env().tasks.until_stopped(expiry::tick_if_due(&host)).await.unwrap_or(Ok(()));
        failures = if ticked.is_ok() { 0 } else { failures.saturating_add(1) };
        match ticked {
            Ok(()) => tracing::debug!(group = %host.id(), leads = host.is_leader(), "retention checked"),
            Err(error) if failures < FAILED_TICKS_MAX => tracing::debug!(group = %host.id(), %error, "a tick failed"),
            Err(error) => tracing::warn!(group = %host.id(), %error, "retention is paused"),
        }

        if let Some(Err(error)) = host.env().tasks.until_stopped(crate::forget_shards::forget_shards(&host)).await {
            tracing::warn!(group = %host.id(), %error, "failed to remove expired shards; will retry");
        }
    }
}

/// Whether a clock that was ahead has stamped `time`.
pub(crate) fn is_misdated(host: &LocalReplica, time: Timestamp, now: Timestamp) -> bool {
    // A node that does not follow its clock is more likely to be behind itself.
    let follows_clock = || (now.minus(JUMP_TOLERATED)..now.plus(JUMP_TOLERATED)).contains(&host.env().clock.wall());
    time > now.plus(GAP_TOLERATED) && follows_clock()
}
