//! What a hosted group does beside serving: flushes, gives way to who can copy its state, and tells itself the time.

pub(crate) mod flush_largest;
pub(crate) mod trimming;

use crate::error::store_failed;
use crate::hosted_group::HostedGroup;
use crate::metrics;
use anabranch_cluster::{NodeError, Router};
use anabranch_shard::{Outcome, Tick};
use anabranch_types::Timestamp;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How old the time that most nodes agreed on may become before they are asked again, whether it is needed or not:
/// at boot, many clocks may be wrong.
const AGREED_TIME_AGE_MAX: Duration = Duration::from_secs(3600);

/// Flushes, while the disk has room, when enough time has passed or the log is full: what is flushed
/// is purged, which makes room. Looks as well whether the disk hangs, and moves the tip on. Until the node stops.
pub(crate) async fn flush(host: Arc<HostedGroup>) {
    let stopping = host.env.tasks.stopping();
    let mut flushed_at = host.env.clock.monotonic();
    loop {
        tokio::select! {
            () = stopping.cancelled() => return,
            () = host.env.sleep(host.options.flush_check_interval) => {}
        }
        let now = host.env.clock.monotonic();
        host.log_hangs.store(host.group.log_hangs(now), Ordering::Relaxed);
        host.tip.advance(host.current.now().published(), now);
        metrics::unflushed(host.id(), flush_largest::unflushed_bytes(&host));
        // By the log, not by bytes: an entry that leaves no bytes pins the log all the same.
        let status = host.group.status();
        let pinning = status.applied_index > status.flushed_index;
        let due = now.saturating_sub(flushed_at) >= host.options.flush_every;
        let log_is_full = host.group.check_space().is_err();
        if pinning && (due || log_is_full) && flush_largest::flush_fits_on_disk(&host) {
            host.group.request_flush().await;
            flushed_at = now;
        }
        host.group.reclaim_log_space().await;
        hand_over_after_failed_checkpoint(&host).await;
    }
}

/// After a copy for a replica that lacks purged entries has failed: who can make one is to lead.
async fn hand_over_after_failed_checkpoint(host: &HostedGroup) {
    let shared = host.current.now();
    let Some(error) = shared.checkpoint_error.lock().take() else { return };
    shared.checkpoint_failure.get_or_init(|| format!("not copied for another replica: {error}"));
    // As after a read that failed; here nobody waits for the answer.
    let _: Result<(), NodeError> = host.read_store(&shared, move || Err(store_failed(error))).await;
}

/// Lets the group expire what is due, until the node stops.
pub(crate) async fn tick(host: Arc<HostedGroup>, router: Router) {
    let stopping = host.env.tasks.stopping();
    // The wall clock is trusted as it is now, and not as it may have been set before the first look.
    host.env.now();
    let mut agreed = None;
    loop {
        tokio::select! {
            () = stopping.cancelled() => return,
            () = host.env.sleep(host.options.tick_every) => {}
        }
        expire(&host, &router, &mut agreed).await;
    }
}

/// Tells the group the time, when it leads and something is due: not its own, which may be wrong and would
/// delete on every replica, but the one on which most nodes agree (D5).
///
/// `agreed` is what they said last, and when that was by the monotonic clock. While too few answer, it goes on from
/// there. So replicas that do not lead ask as well: when one comes to lead, most others may be gone.
async fn expire(host: &HostedGroup, router: &Router, agreed: &mut Option<(Timestamp, Duration)>) {
    let is_due = |now: Timestamp| trimming::is_due(&host.current.now().state.read(), now);
    let since = |at: Duration| host.env.clock.monotonic().saturating_sub(at);
    let own = host.env.now();
    let is_wanted = host.group.is_leader() && is_due(own);
    if !is_wanted && agreed.is_some_and(|(_, at)| since(at) < AGREED_TIME_AGE_MAX) {
        return;
    }
    if let Some(now) = router.agreed_time(host.id()).await {
        *agreed = Some((now, host.env.clock.monotonic()));
    }
    if !is_wanted {
        return;
    }
    let Some((time, at)) = *agreed else {
        tracing::warn!(group = %host.id(), "nothing expires until most nodes tell the time");
        return;
    };
    // Of two times the earlier one: clocks may have been set right since.
    let now = time.plus(since(at)).min(own);
    if !is_due(now) {
        return;
    }
    match host.propose(Tick { now }.encode()).await {
        Ok(Outcome::Ticked { dropped_buckets, .. }) if dropped_buckets > 0 => {
            tracing::info!(group = %host.id(), dropped_buckets, "expired buckets dropped");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(group = %host.id(), %error, "time tick not applied"),
    }
}
