//! Copies each stream's local retention from the catalog, and releases the records that the tier has.

use super::upload::backlog_bytes;
use super::{Leader, ROUND, live_stream, propose};
use crate::metrics;
use anabranch_catalog::ShardMap;
use anabranch_shard::{GroupState, TierStep};

pub(super) async fn run(leader: Leader<'_>) {
    let host = leader.host;
    loop {
        host.env.tick(ROUND).await;
        if let Err(error) = propose(host, steps(leader)).await {
            tracing::debug!(group = %host.id(), %error, "failed to release records; will retry");
        }
    }
}

fn steps(leader: Leader<'_>) -> Vec<TierStep> {
    let host = leader.host;
    let view = leader.view.load();
    let shared = host.current.load();
    let state = shared.state.read();
    if !host.group.is_leader() || !state.is_indexed() {
        metrics::tier_usage(host.id(), 0, 0, 0);
        return Vec::new();
    }
    let now = host.env.now();
    let plan = state.release_plan(now);
    let stored = state.shards().filter_map(|shard| Some(shard.tier.as_ref()?.bytes())).sum();
    let backlog = state.shards().map(|shard| backlog_bytes(&state, shard)).sum();
    metrics::tier_usage(host.id(), stored, backlog, plan.overdue_bytes);
    let mut steps = changed_settings(&state, &view.map);
    // A store that has lost its contents must not get the only copy.
    if !plan.is_empty() && leader.may_use_store() {
        steps.push(TierStep::Release { now });
    }
    steps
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
