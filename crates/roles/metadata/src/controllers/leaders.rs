//! The leader controller. Balances leadership and traffic across the nodes, and moves leadership off nodes that are
//! stopping, have a skewed clock or a slow disk, reject writes, or cannot use the tier. Its only state is the recent
//! history of those faults and of the traffic.

mod clocks;
mod disks;
mod fitness;
mod tiers;

use self::clocks::SkewedClocks;
use self::disks::StuckDisks;
use self::fitness::{Evidence, Fitness};
use self::tiers::FailingTiers;
use crate::controllers::placement::{down_nodes, map_of};
use crate::metadata::MetadataService;
use anabranch_catalog::{LeaderBalancer, LeaderMove, NodeState, ReplicaFault, ShardMap};
use anabranch_cluster::{NodeError, ReportPoll, StorageNode};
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

/// The recent faults of the nodes.
#[derive(Default)]
struct History {
    clocks: SkewedClocks,
    disks: StuckDisks,
    tiers: FailingTiers,
}

/// Runs until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut history = History::default();
    let mut balancer = LeaderBalancer::new(&metadata.placement.thresholds);
    loop {
        metadata.env.sleep(POLL_INTERVAL).await;
        let own = metadata.group.status();
        if !metadata.group.is_leader() && !own.voters.contains(&own.replica) {
            // Only a voter can lead next. If this node becomes one, it starts without history, as after a restart.
            history = History::default();
            metadata.observations.send_replace(Default::default());
            continue;
        }

        // Followers observe too, because they may lead next. By then too few nodes may be left to identify a skewed
        // clock, and a full disk may briefly have space.
        let map = map_of(&service);
        let fitness = observe(&service, &map, &mut history).await;
        if metadata.group.is_leader() {
            balance(&service, &map, &fitness, &mut balancer).await;
        } else {
            balancer = LeaderBalancer::new(&metadata.placement.thresholds);
        }
    }
}

/// Polls the nodes, and publishes the observations to the other controllers.
async fn observe(service: &MetadataService, map: &ShardMap, history: &mut History) -> Fitness {
    let metadata = &service.metadata;
    let poll = ReportPoll::new(&service.router, map);
    // The send fails unless the node's monitor is waiting.
    let _ = metadata.polls.send(poll.clone());
    let polled_at = metadata.env.now();
    let times = service.router.wall_times(map.nodes().map(|node| node.id).collect());
    let (reports, times) = join(poll.within(REPORT_TIMEOUT), times).await;
    let behind_ms = times.values().map(|one| polled_at.millis_since(one.stamped)).max().unwrap_or(0);
    metadata.env.wall.note_peer_behind(&*metadata.env.clock, Duration::from_millis(behind_ms));
    metadata.observations.send_modify(|observations| observations.update(map, &reports));

    let History { clocks, disks, tiers } = history;
    let now = metadata.env.clock.monotonic();
    let status = metadata.group.status();
    let skewed = clocks.evaluate(&times, map.nodes().filter(|node| node.state != NodeState::Lost).count());
    disks.observe(&reports, now);
    if let Some(this) = status.node_of(status.replica) {
        let vitals = metadata.vitals.all(this, now);
        disks.observe_speeds(&vitals);
        tiers.observe(&vitals, now);
    }

    let mut leaders = metadata.observations.borrow().leaders.clone();
    leaders.extend(status.leader_node().map(|node| (GroupId::METADATA, node)));
    let needs_tier = map.active_tier().is_some() && map.is_tier_used();
    let without_tier = if needs_tier { tiers.unfit.clone() } else { BTreeSet::new() };
    let down = down_nodes(&status, false);
    fitness::evaluate(map, &leaders, &Evidence { reports: &reports, down, skewed, without_tier, disks })
}

/// Moves the leaders of the other groups, and then that of the catalog.
async fn balance(service: &MetadataService, map: &ShardMap, fitness: &Fitness, balancer: &mut LeaderBalancer) {
    let metadata = &service.metadata;
    let Fitness { ineligible, faults } = fitness;
    let leaders = metadata.observations.borrow().leaders.clone();
    let usage = metadata.usage.borrow().clone();
    let moves = balancer.plan(map, &leaders, ineligible, faults, usage.as_deref(), metadata.env.clock.monotonic());
    let moves = moves.into_iter().filter_map(|step| Some((service.router.node(*leaders.get(&step.group)?)?, step)));
    // Transfer concurrently, because a call to a node with a stalled disk may run into its timeout.
    join_all(moves.map(|(leader, step)| async move { hand_over(&*leader, &step).await })).await;

    let group = &metadata.group;
    let state_of = |node| map.node(node).map(|node| node.state);
    let Some(to) = successor(&group.status(), state_of, ineligible, faults) else { return };
    match group.transfer_leader(to, HANDOVER_TIMEOUT).await {
        Ok(()) => tracing::info!(group = %group.id(), to_replica = %to, "leadership handed over"),
        Err(error) => tracing::info!(group = %group.id(), to_replica = %to, %error, "leadership transfer failed"),
    }
}

/// Asks `leader` to transfer leadership to the first candidate that is not behind.
async fn hand_over(leader: &dyn StorageNode, step: &LeaderMove) {
    let group = step.group;
    for to in iter::once(step.to).chain(step.fallbacks.iter().copied()) {
        match tokio::time::timeout(HANDOVER_TIMEOUT, leader.transfer_leader(group, to)).await {
            Ok(Ok(())) => tracing::info!(%group, to_replica = %to, "leadership moved"),
            Ok(Err(error)) => {
                tracing::info!(%group, to_replica = %to, %error, "leadership transfer failed");
                if matches!(error, NodeError::Unavailable { .. }) {
                    continue;
                }
            }
            Err(_) => tracing::info!(%group, to_replica = %to, "leadership transfer timed out"),
        }
        break;
    }
}

/// The voter that should take over the catalog's leadership, if any.
///
/// The leader hands over if its node is leaving or `ineligible`, or if another voter has lesser `faults`. The successor
/// must be on an active node. Two leaving nodes would otherwise hand over to each other forever, and neither would lead
/// long enough to move its replicas.
fn successor(
    status: &GroupStatus,
    state_of: impl Fn(NodeId) -> Option<NodeState>,
    ineligible: &BTreeSet<NodeId>,
    faults: &BTreeMap<ReplicaId, ReplicaFault>,
) -> Option<ReplicaId> {
    let own = status.node_of(status.replica).filter(|node| state_of(*node).is_some())?;
    let may_lead = |node: NodeId| state_of(node) == Some(NodeState::Active) && !ineligible.contains(&node);
    let lag = |id: ReplicaId| status.progress.iter().find(|other| other.replica == id).map(|other| other.lag_entries);
    let others = status.voters.iter().copied().filter(|id| *id != status.replica);
    let able = others.filter(|id| status.node_of(*id).is_some_and(may_lead));
    let to = able.min_by_key(|id| (faults.get(id), lag(*id).unwrap_or(u64::MAX)))?;
    let should_hand_over = !may_lead(own) || faults.get(&to) < faults.get(&status.replica);
    should_hand_over.then_some(to)
}

#[cfg(test)]
mod tests;
