//! Expiry below feature level 28, by the time that a majority of nodes has proven. Older builds know no other tick.

use super::{COUNT_TIME, has_future_records, no_majority, propose};
use crate::local_replica::LocalReplica;
use anabranch_cluster::{NodeError, Router, WallTimes};
use anabranch_runtime::GAP_TOLERATED;
use anabranch_shard::{Bucket, GroupState, Shard, Stream, Tick};
use anabranch_types::{Monotonic, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The proven time is refreshed at this age even if nothing is due, because many clocks may be wrong at boot.
const READING_AGE_MAX: Duration = Duration::from_secs(3600);

/// Ticks if this replica leads and something is due.
///
/// `reading` holds the last proven time and its monotonic time. It is extrapolated while too few nodes respond.
/// Followers refresh it too, because most nodes may be down by the time they lead.
pub(crate) async fn tick_if_due(
    replica: &LocalReplica,
    router: &Router,
    reading: &mut Option<(Timestamp, Monotonic)>,
) -> Result<(), NodeError> {
    let is_due = |now: Timestamp| is_due(&replica.shared().state.read(), now);
    let since = |at: Monotonic| replica.monotonic().saturating_sub(at);
    let own = replica.env().now();
    let is_wanted = replica.is_leader() && is_due(own);
    if (is_wanted || reading.is_none_or(|(_, at)| since(at) >= READING_AGE_MAX))
        && let Some(proven) = router.agreed_time(replica.id()).await.and_then(|agreed| agreed.proven)
    {
        *reading = Some((proven, replica.monotonic()));
    }
    if !is_wanted || router.pauses_expiry() {
        return Ok(());
    }

    // Use the earlier time: the clocks may have been corrected since.
    let (time, at) = reading.ok_or_else(no_majority)?;
    let now = time.plus(since(at)).min(own);
    if is_due(now) { log(replica, now, COUNT_TIME).await } else { Ok(()) }
}

pub(super) async fn log(replica: &LocalReplica, now: Timestamp, count_time: Duration) -> Result<(), NodeError> {
    let tick = Tick { now };
    let command = if has_future_records(replica) { tick.encode_despite_future() } else { tick.encode() };
    propose(replica, command, |stream| stream.visible_from(now), count_time).await
}

/// An estimate from this node's gaps.
pub(super) fn delay(replica: &LocalReplica, state: &GroupState, stream: &Stream) -> Duration {
    let WallTimes { stamped, delay, .. } = WallTimes::of(replica.env());
    let unproven = Duration::from_millis(stamped.millis_since(state.trim_clock().max(stream.created)));
    Some(delay.deletion.min(unproven)).filter(|delay| *delay > GAP_TOLERATED).unwrap_or_default()
}

/// Whether a tick at `now` would hide a record, drop a bucket or evict receipts.
///
/// An idle group proposes nothing otherwise. The tick that hides the last record of an extent also removes it, so a
/// bucket that stays for another stream's longer retention needs no further tick.
fn is_due(state: &GroupState, now: Timestamp) -> bool {
    let last = state.trim_clock();
    if state.policy().is_none() || now <= last {
        return false;
    }

    let horizon = now.minus(state.kept_for());
    if state.has_expired_receipts(now) || state.buckets().any(|bucket| bucket.last_arrival < horizon) {
        return true;
    }

    // An idle stream can have all its records in the tier, and no bucket.
    let hides_tiered = |shard: &Shard| {
        let (Some(row), Some(stream)) = (&shard.tier, state.stream(shard.stream)) else { return false };
        row.since < now.minus(stream.retention)
            && row.uploaded.is_some_and(|end| end.arrival >= state.visible_from(shard))
    };
    if state.shards().any(hides_tiered) {
        return true;
    }

    let retentions: BTreeSet<_> = state.streams().map(|stream| stream.retention).collect();
    retentions.into_iter().any(|retention| {
        let old_horizon = last.minus(retention);
        let new_horizon = now.minus(retention);
        let hides = |bucket: &Bucket| bucket.first_arrival < new_horizon && bucket.last_arrival >= old_horizon;
        state.buckets().any(hides)
    })
}
