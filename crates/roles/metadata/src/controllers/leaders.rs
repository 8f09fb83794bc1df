//! The leader controller. Balances leadership and traffic across the nodes, and moves leadership off nodes that are
//! stopping, have a skewed clock or a slow disk, reject writes, or cannot use the tier. Its only state is the recent
//! history of those faults and of the traffic.

mod clocks;
mod disks;
mod tiers;

use self::clocks::SkewedClocks;
use self::disks::StuckDisks;
use self::tiers::FailingTiers;
use crate::controllers::placement::{down_nodes, map_of};
use crate::metadata::MetadataService;
use anabranch_catalog::{LeaderBalancer, LeaderMove, NodeState, ReplicaFault, ShardMap};
use anabranch_cluster::{GroupReport, NodeError, StorageNode, collect_reports};
use anabranch_consensus::GroupStatus;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use futures::future::{join, join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::time::Duration;

/// How often leadership is checked. Short, so that a drain takes effect quickly.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node may take to report its replicas.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a leadership transfer may take, including the catalog's own.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut clocks = SkewedClocks::default();
    let mut disks = StuckDisks::default();
    let mut tiers = FailingTiers::default();
    let mut balancer = LeaderBalancer::new(&metadata.placement.thresholds);
    loop {
        metadata.env.sleep(POLL_INTERVAL).await;
        poll(&service, &mut clocks, &mut disks, &mut tiers, &mut balancer).await;
    }
}

/// Evaluates the nodes, and balances leadership if this replica leads.
async fn poll(
    service: &MetadataService,
    clocks: &mut SkewedClocks,
    disks: &mut StuckDisks,
    tiers: &mut FailingTiers,
    balancer: &mut LeaderBalancer,
) {
    let (map, group) = (map_of(service), &service.metadata.group);
    let own = group.status();
    if !group.is_leader() && !own.voters.contains(&own.replica) {
        // Only a voter can lead next. If this node becomes one, it starts without history, as after a restart.
        *clocks = SkewedClocks::default();
        *disks = StuckDisks::default();
        *tiers = FailingTiers::default();
        service.metadata.observations.send_replace(Default::default());
        return;
    }
    let query = service.router.wall_times(map.nodes().map(|node| node.id).collect());
    let (reports, times) = join(collect_reports(&service.router, &map, REPORT_TIMEOUT), query).await;
    let nodes = map.nodes().filter(|node| node.state != NodeState::Lost).count();
    let skewed = clocks.evaluate(&times, nodes);
    disks.observe(&reports, service.metadata.env.clock.monotonic());
    let status = group.status();
    if let Some(this) = status.node_of(status.replica) {
        let now = service.metadata.env.clock.monotonic();
        let vitals = service.metadata.vitals.all(this, now);
        disks.observe_speeds(&vitals);
        tiers.observe(&vitals, now);
    }
    service.metadata.observations.send_modify(|observations| observations.update(&map, &reports));
    // Followers evaluate too, because they may lead next. By then too few nodes may be left to identify a skewed clock,
    // and a full disk may briefly have space.
    if !group.is_leader() {
        *balancer = LeaderBalancer::new(&service.metadata.placement.thresholds);
        return;
    }
    let leaders = service.metadata.observations.borrow().leaders.clone();
    let mut down = down_nodes(&status, false);
    // A restarting node is not gone long enough to count as down. A transfer to it would leave the group leaderless
    // until the next election.
    down.extend(map.nodes().map(|node| node.id).filter(|node| !reports.contains_key(node)));
    down.extend(skewed);
    let faults = faults(&map, &leaders, &reports, disks, tiers);
    let usage = service.metadata.usage.borrow().clone();
    let moves = balancer.plan(&map, &leaders, &down, &faults, usage.as_deref(), service.metadata.env.clock.monotonic());
    let moves = moves.into_iter().filter_map(|step| Some((service.router.node(*leaders.get(&step.group)?)?, step)));
    // Transfer concurrently, because a call to a node with a stalled disk may run into its timeout.
    join_all(moves.map(|(leader, step)| async move { hand_over(&*leader, &step).await })).await;
    let (status, state_of) = (group.status(), |node| map.node(node).map(|node| node.state));
    let led = map.group(group.id()).zip(status.leader_node());
    let of_disks: BTreeMap<ReplicaId, ReplicaFault> =
        led.map(|(row, leader)| disks.faults(row, leader).collect()).unwrap_or_default();
    let Some(to) = successor(&status, state_of, &down, &of_disks) else { return };
    match group.transfer_leader(to, HANDOVER_TIMEOUT).await {
        Ok(()) => tracing::info!(group = %group.id(), %to, "leadership handed over"),
        Err(error) => tracing::info!(group = %group.id(), %to, %error, "leadership transfer failed"),
    }
}

/// The faults that should keep replicas from leading, given the current `leaders`.
fn faults(
    map: &ShardMap,
    leaders: &BTreeMap<GroupId, NodeId>,
    reports: &BTreeMap<NodeId, Vec<GroupReport>>,
    disks: &StuckDisks,
    tiers: &FailingTiers,
) -> BTreeMap<ReplicaId, ReplicaFault> {
    let led = leaders.iter().filter_map(|(group, leader)| Some((map.group(*group)?, *leader)));
    let mut faults: BTreeMap<ReplicaId, ReplicaFault> =
        led.flat_map(|(group, leader)| disks.faults(group, leader)).collect();
    if map.active_tier().is_some() && map.is_tier_used() {
        faults.extend(map.data_groups().flat_map(|group| tiers.faults(group)));
    }
    let corrupt = reports.values().flatten().filter(|report| report.failure.is_some());
    faults.extend(corrupt.map(|report| (report.replica, ReplicaFault::Corrupt)));
    faults
}

/// Asks `leader` to transfer leadership to the first candidate that is not behind.
async fn hand_over(leader: &dyn StorageNode, step: &LeaderMove) {
    let group = step.group;
    for to in iter::once(step.to).chain(step.fallbacks.iter().copied()) {
        match tokio::time::timeout(HANDOVER_TIMEOUT, leader.transfer_leader(group, to)).await {
            Ok(Ok(())) => tracing::info!(%group, %to, "leadership moved"),
            Ok(Err(error)) => {
                tracing::info!(%group, %to, %error, "leadership transfer failed");
                if matches!(error, NodeError::Unavailable { .. }) {
                    continue;
                }
            }
            Err(_) => tracing::info!(%group, %to, "leadership transfer timed out"),
        }
        break;
    }
}

/// The voter that should take over the catalog's leadership, if any.
///
/// The leader hands over if its node is leaving or in `down`, or if another voter has lesser `faults`. The successor
/// must be on an active node. Two leaving nodes would otherwise hand over to each other forever, and neither would lead
/// long enough to move its replicas.
fn successor(
    status: &GroupStatus,
    state_of: impl Fn(NodeId) -> Option<NodeState>,
    down: &BTreeSet<NodeId>,
    faults: &BTreeMap<ReplicaId, ReplicaFault>,
) -> Option<ReplicaId> {
    let own = status.node_of(status.replica).filter(|node| state_of(*node).is_some())?;
    let may_lead = |node: NodeId| state_of(node) == Some(NodeState::Active) && !down.contains(&node);
    let lag = |id: ReplicaId| status.progress.iter().find(|other| other.replica == id).map(|other| other.lag_entries);
    let others = status.voters.iter().copied().filter(|id| *id != status.replica);
    let able = others.filter(|id| status.node_of(*id).is_some_and(may_lead));
    let to = able.min_by_key(|id| (faults.get(id), lag(*id).unwrap_or(u64::MAX)))?;
    let should_hand_over = !may_lead(own) || faults.get(&to) < faults.get(&status.replica);
    should_hand_over.then_some(to)
}

#[cfg(test)]
mod tests;
