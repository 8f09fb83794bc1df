//! Logs a group's running time, by which its records expire (docs/internals/design/retention.md#running-time).
//!
//! *Running time* is the time that the group's replicas have measured on monotonic clocks. A *tick* is the log entry
//! that adds it. By itself, neither a shutdown nor a wall clock that jumps forward expires a record.
//!
//! `maintenance.rs` calls [`tick_if_due`]. The leader reads the clocks, `expiry/measure.rs` turns the readings into a
//! tick, and every replica applies that with the shard crate's `command/running_tick.rs`.
//!
//! A tick hides the expired records at once, and drops the buckets that hold no others. The store's next flush deletes
//! their files. `maintenance/reclaim.rs` rewrites the buckets that other streams still need.
//!
//! The shared log holds another copy of each record, which expiry does not remove. The log recycles a segment once
//! every group has purged its entries in it, and new entries then overwrite the old bytes.

pub(crate) mod calls;
mod measure;
pub(crate) mod stopwatch;

use crate::local_replica::LocalReplica;
use crate::maintenance::is_misdated;
use crate::queues::expiry::Undelivered;
use anabranch_cluster::{ExpiryCall, ExpiryReply, NodeError, Router, WallTimes};
use anabranch_runtime::{GAP_TOLERATED, JUMP_TOLERATED};
use anabranch_shard::{GroupState, Outcome, RunningTick, Stream};
use anabranch_types::{Monotonic, Timestamp};
use futures::future::join_all;
use measure::{OtherLap, Readings, measure};
use std::time::Duration;
use stopwatch::Lap;

/// A group without records ticks at the first check after this time. Only a shutdown can lose the time between ticks.
const IDLE_TIME: Duration = Duration::from_secs(45);
/// The time between ticks on a full disk, unless a record is due.
const FULL_DISK_TIME: Duration = Duration::from_secs(300);
/// While the log is full, ticks are at least this fraction of that time apart. A year then takes 300 entries of the
/// log's reserve, and a restart loses at most 3 % of the time.
const FULL_LOG_DIVISOR: u32 = 32;
/// How long a tick waits for the count of the records that it expires before a queue has delivered them.
const COUNT_TIME: Duration = Duration::from_secs(10);
/// Replaces [`COUNT_TIME`] while a call waits for the tick. It is well within the caller's timeout.
const HURRIED_COUNT_TIME: Duration = Duration::from_secs(1);
/// How long another replica may take to report its running time.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) async fn tick_if_due(replica: &LocalReplica) -> Result<(), NodeError> {
    let log_full_for = replica.stopwatch().log_full_for(replica.group().check_space().is_err(), replica.monotonic());
    let is_due = replica.is_leader() && !(can_wait(replica, log_full_for) && is_in_step(replica));
    if is_due { tick(replica, COUNT_TIME).await } else { Ok(()) }
}

/// Whether the group can skip a tick: it has no records, or its disk is full and no record is due.
fn can_wait(replica: &LocalReplica, log_full_for: Duration) -> bool {
    let is_full = replica.check_space().is_err();
    let shared = replica.shared();
    let state = shared.state.read();
    let elapsed = lap(replica, &state).elapsed(replica.monotonic());
    let tiered = state.shards().filter_map(|shard| Some(shard.tier.as_ref()?.since));
    let oldest = state.buckets().map(|bucket| bucket.first_arrival).chain(tiered).min();
    if !is_full {
        return oldest.is_none() && elapsed < IDLE_TIME;
    }

    // A full log's reserve is for the entries that free space, so ticks are rare. They cannot stop, because a restart
    // loses the running time since the last one.
    let is_recent = elapsed < pause_on_full_disk(log_full_for);
    let horizon = |of: &Stream| state.time_for(of.retention, elapsed, Some(of)).minus(of.retention);
    is_recent && oldest.is_none_or(|oldest| state.streams().all(|stream| horizon(stream) <= oldest))
}

fn pause_on_full_disk(log_full_for: Duration) -> Duration {
    FULL_DISK_TIME.max(log_full_for / FULL_LOG_DIVISOR)
}

/// Ticks at once if this node's clock has jumped, so that the gap is in the log before the caller's entry.
pub(crate) async fn catch_up(replica: &LocalReplica) -> Result<(), NodeError> {
    if is_in_step(replica) { Ok(()) } else { tick(replica, HURRIED_COUNT_TIME).await }
}

/// Does nothing while expiry is paused. The next tick counts that time.
pub(crate) async fn tick(replica: &LocalReplica, count_time: Duration) -> Result<(), NodeError> {
    let Some(router) = replica.router().filter(|router| !router.pauses_expiry()) else { return Ok(()) };
    let _turn = replica.stopwatch().turn.lock().await;
    let (tick, measured) = next_tick(replica, &router).await?;
    log(replica, &tick, measured, count_time).await
}

/// The times for a wait that begins at a timestamp, such as a grace period.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitTimes {
    /// The date of a wait that begins now. No slow clock backdates it.
    pub start: Timestamp,
    /// The waits that end by this time are over, by the clocks and by the running time.
    pub passed: Timestamp,
}

/// `None` if too few nodes report their time, or while expiry is paused. Gaps of up to `tolerated` delay nothing.
pub(crate) async fn wait_times(replica: &LocalReplica, wait: Duration, tolerated: Duration) -> Option<WaitTimes> {
    let agreed = replica.router()?.agreed_time(replica.id()).await?;
    let own = replica.env().now();
    let shared = replica.shared();
    let state = shared.state.read();

    let passed = if state.ticks() == 0 {
        agreed.proven?
    } else {
        state.time_for(wait, lap(replica, &state).elapsed(replica.monotonic()), None).plus(tolerated)
    };
    Some(WaitTimes { start: agreed.now.max(own), passed: passed.min(agreed.now).min(own) })
}

/// How long the oldest records of `stream` can outlive its retention.
pub(crate) fn delay(replica: &LocalReplica, state: &GroupState, stream: &Stream) -> Duration {
    if state.ticks() > 0 {
        return state.expiry_delay(stream);
    }
    // Until the group's first tick, this node's gaps give an estimate.
    let WallTimes { stamped, delay, .. } = WallTimes::of(replica.env());
    let unproven = Duration::from_millis(stamped.millis_since(state.trim_clock().max(stream.created)));
    Some(delay.deletion.min(unproven)).filter(|delay| *delay > GAP_TOLERATED).unwrap_or_default()
}

fn lap(replica: &LocalReplica, state: &GroupState) -> Lap {
    replica.stopwatch().observe(state.ticks(), None).expect("a replica starts its stopwatch")
}

/// Whether this node's clock is close to the time of the last tick plus the running time since.
fn is_in_step(replica: &LocalReplica) -> bool {
    let shared = replica.shared();
    let state = shared.state.read();
    let expected = state.trim_clock().plus(lap(replica, &state).elapsed(replica.monotonic()));
    state.ticks() > 0 && (expected.minus(JUMP_TOLERATED)..expected.plus(JUMP_TOLERATED)).contains(&replica.env().now())
}

/// Reads the clocks. Returns the next tick, and the moment up to which it counts.
async fn next_tick(replica: &LocalReplica, router: &Router) -> Result<(RunningTick, Monotonic), NodeError> {
    // The lap must have seen the puts of earlier leaders.
    replica.read_barrier().await?;
    let shared = replica.shared();
    let begun = lap(replica, &shared.state.read());
    let others =
        if begun.is_exact || begun.ticks == 0 { Vec::new() } else { other_laps(replica, router, begun.ticks).await };

    let at = replica.monotonic();
    let own = replica.env().now();
    let agreed = router.agreed_time(replica.id()).await;
    let has_future_records = has_future_records(replica);
    let has_tables = replica.view().is_some_and(|view| view.load().map.coordination_group() == Some(replica.id()));

    let state = shared.state.read();
    let readings = Readings {
        trim_clock: state.trim_clock(),
        begun,
        current: lap(replica, &state),
        others,
        at,
        own,
        agreed,
        has_data: has_tables || state.streams().next().is_some(),
        has_future_records,
    };
    let tick = measure(&readings).ok_or_else(no_majority)?;
    Ok((tick, begun.since + begun.elapsed(at)))
}

/// Another replica may have run longer than this one since the last tick, as after a rolling restart.
async fn other_laps(replica: &LocalReplica, router: &Router, ticks: u64) -> Vec<OtherLap> {
    let applied = replica.shared().state.read().applied();
    let members = replica.group().status().members;
    let queries = members.iter().filter_map(|(_, node)| router.node(*node)).map(|node| async move {
        let query = node.expiry(replica.id(), ExpiryCall::Elapsed { ticks, applied });
        match tokio::time::timeout(QUERY_TIMEOUT, query).await {
            Ok(Ok(ExpiryReply::Elapsed { elapsed, reached })) => {
                Some(OtherLap { elapsed, reached, at: replica.monotonic() })
            }
            _ => None,
        }
    });
    join_all(Vec::from_iter(queries)).await.into_iter().flatten().collect()
}

/// Proposes `tick`, and starts the next lap at the moment up to which the tick has `measured`. Reports the records that
/// expire before a queue has delivered them.
async fn log(
    replica: &LocalReplica,
    tick: &RunningTick,
    measured: Monotonic,
    count_time: Duration,
) -> Result<(), NodeError> {
    let horizons = tick.horizons(&replica.shared().state.read());
    let undelivered = Undelivered::count(replica.for_queues(), horizons, count_time).await;
    let Outcome::Ticked { dropped_buckets, .. } = replica.propose(tick.encode()).await? else {
        return Err(NodeError::Unknown { reason: "the group has rejected an outdated tick".to_owned() });
    };
    replica.stopwatch().backdate(tick.after + 1, measured);
    undelivered.report(replica.for_queues());
    if dropped_buckets > 0 {
        tracing::info!(group = %replica.id(), dropped_buckets, "expired buckets dropped");
    }
    Ok(())
}

fn has_future_records(replica: &LocalReplica) -> bool {
    let newest = replica.shared().state.read().buckets().map(|bucket| bucket.last_arrival).max();
    is_misdated(replica, newest.unwrap_or_default(), replica.env().now())
}

fn no_majority() -> NodeError {
    NodeError::unavailable("no clock reading from a majority of nodes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_stays_full_for_a_year_gets_few_ticks() {
        let stopwatch = stopwatch::Stopwatch::default();
        let next = |now: &Monotonic| Some(*now + pause_on_full_disk(stopwatch.log_full_for(true, *now)));
        let end = Monotonic::from_secs(365 * 24 * 3600);
        let ticks = std::iter::successors(Some(Monotonic::ZERO), next).take_while(|now| *now < end).count();
        assert!((250..=300).contains(&ticks), "{ticks}");
        assert_eq!(pause_on_full_disk(stopwatch.log_full_for(false, end)), FULL_DISK_TIME);
    }
}
