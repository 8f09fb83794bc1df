//! Copies each stream's local retention from the catalog, and releases the records that the tier has.
//!
//! A store can lose an object after its upload, so records are read from it once more before they leave the disks.

use super::lookup::Lookup;
use super::plan::release::Checks;
use super::status::Activity;
use super::upload::backlog_bytes;
use super::verify::{Check, check};
use super::{Leader, ROUND, live_stream};
use crate::metrics;
use anabranch_catalog::ShardMap;
use anabranch_cluster::NodeError;
use anabranch_shard::{GroupState, TierStep};
use anabranch_types::{Counter, Timestamp};
use futures::{StreamExt, stream};
use std::time::Duration;

const SHARDS_AT_ONCE: usize = 16;
/// Between two parts of a check.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run(leader: Leader<'_>) {
    futures::future::join(copy_settings(leader), release(leader)).await;
}

async fn copy_settings(leader: Leader<'_>) {
    let replica = leader.replica;
    loop {
        replica.env().tick(ROUND).await;
        if let Err(error) = replica.propose(observe(leader)).await {
            tracing::debug!(group = %replica.id(), %error, "failed to copy a local retention; will retry");
        }
    }
}

/// Exports the group's usage, and returns the settings that it lacks.
fn observe(leader: Leader<'_>) -> Vec<TierStep> {
    let replica = leader.replica;
    let view = leader.view.load();
    let shared = replica.shared();
    let state = shared.state.read();
    if !replica.is_leader() || !state.is_indexed() {
        metrics::tier_usage(replica.id(), 0, 0, 0);
        return Vec::new();
    }
    let stored = state.shards().filter_map(|shard| Some(shard.tier.as_ref()?.bytes())).sum();
    let backlog = state.shards().map(|shard| backlog_bytes(&state, shard)).sum();
    metrics::tier_usage(replica.id(), stored, backlog, state.release_plan(replica.env().now(), None).overdue_bytes);
    changed_settings(&state, &view.map)
}

/// A new leader, the child of a split, a recovered group and a restored stream all catch up in this way.
pub(super) fn changed_settings(state: &GroupState, map: &ShardMap) -> Vec<TierStep> {
    let changes = state.streams().filter_map(|own| {
        let stream = &live_stream(map, own.uid)?.stream;
        let local_retention = stream.tiering.local_retention();
        let is_changed = local_retention != own.local_retention && stream.version.0 > own.tiering_version;
        is_changed.then_some(TierStep::Configure { stream: own.uid, version: stream.version.0, local_retention })
    });
    changes.collect()
}

async fn release(leader: Leader<'_>) {
    let Leader { replica, tier, .. } = leader;
    let mut checks = Checks::default();
    loop {
        let mut has_progress = false;
        // A store that has lost its contents must not get the only copy.
        if leader.may_release() {
            let now = replica.env().now();
            has_progress = advance(leader, now, &mut checks).await;
            if let Err(error) = replica.propose(Vec::from_iter(step(leader, now, &checks))).await {
                tracing::debug!(group = %replica.id(), %error, "failed to release records; will retry");
            }
        } else if !replica.is_leader() {
            checks = Checks::default();
        }

        tier.status.set(Activity::Release(replica.id()), checks.failure());
        if has_progress {
            replica.env().sleep(PAUSE).await;
        } else {
            replica.env().tick(ROUND).await;
        }
    }
}

/// Continues the check of each shard for a few seconds. Returns whether one has advanced.
async fn advance(leader: Leader<'_>, now: Timestamp, checks: &mut Checks) -> bool {
    let replica = leader.replica;
    let work = Vec::from_iter(unchecked(leader, now, checks).into_iter().map(|(of, end)| check_shard(leader, of, end)));
    let results: Vec<_> = stream::iter(work).buffer_unordered(SHARDS_AT_ONCE).collect().await;

    let ended_at = replica.env().clock.monotonic();
    let mut has_progress = false;
    for (lookup, result) in results {
        has_progress |= result.is_ok();
        checks.record(&lookup, result, ended_at);
    }
    has_progress
}

fn unchecked(leader: Leader<'_>, now: Timestamp, checks: &mut Checks) -> Vec<(Lookup, Counter)> {
    let view = leader.view.load();
    let shared = leader.replica.shared();
    let state = shared.state.read();
    let clock = leader.replica.env().clock.monotonic();
    let mut ends = state.release_plan(now, None).ends(&state);
    // A repair must add nothing to a folder that the catalog is about to delete.
    ends.retain(|(stream, _), _| live_stream(&view.map, *stream).is_some());
    checks.due(&state, ends, clock, |key| leader.tier.status.unreadable_range(key))
}

/// Returns the counter below which the tier has the records. It is at most `end`.
async fn check_shard(leader: Leader<'_>, mut lookup: Lookup, end: Counter) -> (Lookup, Result<Counter, NodeError>) {
    #[cfg(feature = "planted-bugs")]
    if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ReleasesUnchecked) {
        return (lookup, Ok(end));
    }
    let result = check(leader.replica, leader.tier, &mut lookup, Check::Release { end }).await;
    let result = result.and_then(|reply| match reply.unreadable {
        Some(range) => Err(lookup.describe(&range.counters, &range.reason)),
        None => Ok(reply.next.map_or(end, |next| next.min(end))),
    });
    (lookup, result)
}

fn step(leader: Leader<'_>, now: Timestamp, checks: &Checks) -> Option<TierStep> {
    let step = checks.step(&leader.replica.shared().state.read(), now);
    step.filter(|_| leader.may_release())
}
