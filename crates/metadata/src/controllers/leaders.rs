//! The leader controller: spreads leadership over the nodes, and moves it away from nodes that are to
//! stop, whose clock is wrong, or whose disk takes no writes. What it sees now is nearly all it needs: it only
//! remembers wrong clocks, and disks that took no writes a moment ago.

mod clocks;
mod disks;

use self::clocks::SkewedClocks;
use self::disks::StuckDisks;
use crate::controllers::placement::{down_nodes, map_of};
use crate::metadata::MetadataService;
use anabranch_catalog::{LeaderMove, NodeState, ReplicaFault, ShardMap, leader_moves};
use anabranch_cluster::{GroupReport, NodeError, StorageNode, collect_reports, leaders_of};
use anabranch_consensus::GroupStatus;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use futures::future::{join, join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::time::Duration;

/// How often leadership is looked at: a drained node's leaders are to leave soon.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long one node may take to tell about its replicas.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a handover may take, the catalog's own included.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Looks until the node stops.
pub(crate) async fn run(service: &MetadataService) {
    let metadata = &service.metadata;
    let stopping = metadata.env.tasks.stopping();
    let (mut clocks, mut disks) = (SkewedClocks::default(), StuckDisks::default());
    loop {
        tokio::select! {
            () = stopping.cancelled() => return,
            () = metadata.env.sleep(POLL_INTERVAL) => {}
        }
        tokio::select! {
            () = stopping.cancelled() => return,
            () = poll(service, &mut clocks, &mut disks) => {}
        }
    }
}

/// Judges clocks and disks, and balances while this replica leads.
async fn poll(service: &MetadataService, clocks: &mut SkewedClocks, disks: &mut StuckDisks) {
    let (map, group) = (map_of(service), &service.metadata.group);
    let query = service.router.wall_times(map.nodes().map(|node| node.id).collect());
    let (reports, times) = join(collect_reports(&service.router, &map, REPORT_TIMEOUT), query).await;
    let nodes = map.nodes().filter(|node| node.state != NodeState::Lost).count();
    let skewed = clocks.evaluate(&times, nodes);
    disks.observe(&reports, service.metadata.env.clock.monotonic());
    // Who does not lead has judged, too, since it may lead next: then the node that led is gone, too few may be left to
    // tell which clock is wrong, and a disk that was just full may have room for the moment.
    if !group.is_leader() {
        return;
    }
    let leaders: BTreeMap<GroupId, NodeId> =
        leaders_of(&reports).into_iter().map(|(group, (node, _))| (group, node)).collect();
    let mut down = down_nodes(&group.status(), false);
    // One that is being restarted is not down for long enough to be called so. Who hands over to it leaves
    // the group without a leader until the next election.
    down.extend(map.nodes().map(|node| node.id).filter(|node| !reports.contains_key(node)));
    down.extend(skewed);
    let moves = leader_moves(&map, &leaders, &down, &flaws(&map, &leaders, &reports, disks)).into_iter();
    let moves = moves.filter_map(|step| Some((service.router.node(*leaders.get(&step.group)?)?, step)));
    // Side by side: while its disk hangs a node hears of none of its successors.
    join_all(moves.map(|(leader, step)| async move { hand_over(&*leader, &step).await })).await;
    let (status, state_of) = (group.status(), |node| map.node(node).map(|node| node.state));
    let led = map.group(group.id()).zip(status.leader_node());
    let of_disks: BTreeMap<ReplicaId, ReplicaFault> =
        led.map(|(row, leader)| disks.flaws(row, leader).collect()).unwrap_or_default();
    let Some(to) = successor(&status, state_of, &down, &of_disks) else { return };
    match group.transfer_leader(to, HANDOVER_TIMEOUT).await {
        Ok(()) => tracing::info!(group = %group.id(), %to, "leadership handed over"),
        Err(error) => tracing::info!(group = %group.id(), %to, %error, "leadership stays"),
    }
}

/// What should keep replicas from leading, while `leaders` do.
fn flaws(
    map: &ShardMap,
    leaders: &BTreeMap<GroupId, NodeId>,
    reports: &BTreeMap<NodeId, Vec<GroupReport>>,
    disks: &StuckDisks,
) -> BTreeMap<ReplicaId, ReplicaFault> {
    let led = leaders.iter().filter_map(|(group, leader)| Some((map.group(*group)?, *leader)));
    let mut flaws: BTreeMap<ReplicaId, ReplicaFault> =
        led.flat_map(|(group, leader)| disks.flaws(group, leader)).collect();
    let corrupt = reports.values().flatten().filter(|report| report.failure.is_some());
    flaws.extend(corrupt.map(|report| (report.replica, ReplicaFault::Corrupt)));
    flaws
}

/// Has `leader` hand over to the first that is not behind.
async fn hand_over(leader: &dyn StorageNode, step: &LeaderMove) {
    let group = step.group;
    for to in iter::once(step.to).chain(step.fallbacks.iter().copied()) {
        match tokio::time::timeout(HANDOVER_TIMEOUT, leader.transfer_leader(group, to)).await {
            Ok(Ok(())) => tracing::info!(%group, %to, "leadership moved"),
            Ok(Err(error)) => {
                tracing::info!(%group, %to, %error, "leadership stays");
                if matches!(error, NodeError::Unavailable { .. }) {
                    continue;
                }
            }
            Err(_) => tracing::info!(%group, %to, "leadership did not move in time"),
        }
        return;
    }
}

/// Who is to lead the catalog when the node that does is to stop leading, because it is to go or `down` names
/// it, or because another one has none of the `flaws` or a lesser one. Nobody when no voter is on a node that leads
/// on: two that are both to go would hand over to each other for ever, and neither would lead for long enough to have
/// its replicas moved.
fn successor(
    status: &GroupStatus,
    state_of: impl Fn(NodeId) -> Option<NodeState>,
    down: &BTreeSet<NodeId>,
    flaws: &BTreeMap<ReplicaId, ReplicaFault>,
) -> Option<ReplicaId> {
    let own = status.node_of(status.replica).filter(|node| state_of(*node).is_some())?;
    let may_lead = |node: NodeId| state_of(node) == Some(NodeState::Active) && !down.contains(&node);
    let lag = |id: ReplicaId| status.progress.iter().find(|other| other.replica == id).map(|other| other.lag_entries);
    let others = status.voters.iter().copied().filter(|id| *id != status.replica);
    let able = others.filter(|id| status.node_of(*id).is_some_and(may_lead));
    let to = able.min_by_key(|id| (flaws.get(id), lag(*id).unwrap_or(u64::MAX)))?;
    let should_hand_over = !may_lead(own) || flaws.get(&to) < flaws.get(&status.replica);
    should_hand_over.then_some(to)
}

#[cfg(test)]
mod tests;
