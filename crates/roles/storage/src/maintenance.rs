//! Background tasks of a replica: flushing, expiry, freeing space, and handing over after a failed checkpoint.

pub(crate) mod erase;
pub(crate) mod flush_largest;
mod flush_schedule;
pub(crate) mod indexing;
pub(crate) mod receipts;
pub(crate) mod reclaim;
mod repair;
pub(crate) mod trimming;

use crate::error::store_failed;
use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use crate::metrics;
use crate::queues::expiry::Undelivered;
use anabranch_catalog::FUTURE_RECORDS_LEVEL;
use anabranch_cluster::{NodeError, Router};
use anabranch_runtime::{GAP_TOLERATED, JUMP_TOLERATED};
use anabranch_shard::{BucketId, Outcome, Tick};
use anabranch_types::{Monotonic, Timestamp};
use flush_schedule::FlushSchedule;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The agreed time is refreshed at this age even if nothing is due, because many clocks may be wrong at boot.
const AGREED_TIME_AGE_MAX: Duration = Duration::from_secs(3600);
/// How long a tick waits for the count of the records that queues lose by it.
const COUNT_TIME: Duration = Duration::from_secs(10);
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
pub(crate) async fn tick(host: Arc<HostedGroup>, router: Router) {
    // Take the baseline for clock jump detection now, not at the first tick.
    host.env().now();
    let mut agreed = None;
    loop {
        tokio::select! {
            is_running = host.env().after(host.options().tick_every) => if !is_running { return },
            () = host.erasure().trim_due.notified() => {}
        }
        if let Some(Err(error)) = host.env().tasks.until_stopped(crate::trim::catch_up(&host)).await {
            tracing::warn!(group = %host.id(), %error, "failed to apply a trim; will retry");
        }
        expire(&host, &router, &mut agreed).await;
        tracing::debug!(group = %host.id(), leads = host.is_leader(), "retention checked");
        if let Some(Err(error)) = host.env().tasks.until_stopped(crate::forget_shards::forget_shards(&host)).await {
            tracing::warn!(group = %host.id(), %error, "failed to remove expired shards; will retry");
        }
    }
}

/// Whether a clock that was ahead has stamped `time`, and the cluster knows the commands that limit the harm.
pub(crate) fn is_misdated(host: &HostedGroup, time: Timestamp, now: Timestamp) -> bool {
    // A node that does not follow its clock is more likely to be behind itself.
    let follows_clock = || (now.minus(JUMP_TOLERATED)..now.plus(JUMP_TOLERATED)).contains(&host.env().clock.wall());
    time > now.plus(GAP_TOLERATED) && follows_clock() && host.has_level(FUTURE_RECORDS_LEVEL)
}

/// Proposes a tick if this replica leads and something is due. The tick carries the time that a majority has proven,
/// because one wrong clock would delete data on every replica (D5).
///
/// `agreed` holds the last agreed time and the monotonic time of that reading. It is extrapolated while too few nodes
/// respond. Followers refresh it too, because most nodes may be down by the time they lead.
async fn expire(host: &HostedGroup, router: &Router, agreed: &mut Option<(Timestamp, Monotonic)>) {
    let is_due = |now: Timestamp| trimming::is_due(&host.shared().state.read(), now);
    let since = |at: Monotonic| host.monotonic().saturating_sub(at);
    let own = host.env().now();
    let is_wanted = host.is_leader() && is_due(own);
    if !is_wanted && agreed.is_some_and(|(_, at)| since(at) < AGREED_TIME_AGE_MAX) {
        return;
    }
    if let Some(now) = router.agreed_time(host.id()).await {
        *agreed = Some((now, host.monotonic()));
    }
    if !is_wanted {
        return;
    }
    let Some((time, at)) = *agreed else {
        tracing::warn!(group = %host.id(), "retention is paused: no clock reading from a majority of nodes");
        return;
    };
    // Use the earlier time: the clocks may have been corrected since.
    let now = time.plus(since(at)).min(own);
    if !is_due(now) {
        return;
    }
    let undelivered = Undelivered::count(host.for_queues(), |stream| stream.visible_from(now), COUNT_TIME).await;
    let newest = host.shared().state.read().buckets().map(|bucket| bucket.last_arrival).max().unwrap_or_default();
    let tick = Tick { now };
    let command = if is_misdated(host, newest, own) { tick.encode_despite_future() } else { tick.encode() };
    match host.propose(command).await.inspect(|_| undelivered.report(host.for_queues())) {
        Ok(Outcome::Ticked { dropped_buckets, .. }) if dropped_buckets > 0 => {
            tracing::info!(group = %host.id(), dropped_buckets, "expired buckets dropped");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(group = %host.id(), %error, "failed to apply retention tick"),
    }
}
