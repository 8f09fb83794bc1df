//! The placement controller. Records the planner's next steps in the catalog.
//!
//! Group leaders and nodes execute the steps and report back. Every step that has begun is in the catalog, so a new
//! leader can resume (D11).

use crate::controllers::repair::{Outages, note_removal, request_verification};
use crate::metadata::{Metadata, MetadataService};
use crate::metrics;
use crate::propose::propose;
use anabranch_catalog::{
    AddReplica, Balancer, BeginSplit, CreateCoordinationGroup, CreateGroup, DemoteReplica, MoveReplica, PlanTime,
    PromoteReplica, RemoveNode, RemoveReplica, ReplicaState, RetireGroup, SetNodeState, ShardMap, Step, Usage,
    coordination_step, shards_to_split,
};
use anabranch_cluster::{ClusterView, NodeError};
use anabranch_consensus::{GroupStatus, Progress};
use anabranch_types::{GroupId, Monotonic, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often to plan when no node or group has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A node that has not responded to the catalog's leader for this long gets no new replicas.
const DOWN_AFTER: Duration = Duration::from_secs(5);
/// A node that has responded for this long is no longer in a crash loop.
const STEADY_AFTER: Duration = Duration::from_secs(60);
/// How long a decommissioned node reports that it is not ready before it is removed. Load balancers need that time.
const LEAVE_NOTICE: Duration = Duration::from_secs(8);

/// The first and the last time that each node was seen down.
pub(crate) type Downtimes = BTreeMap<NodeId, (Monotonic, Monotonic)>;

/// What the controller keeps between plans. All but `leaving_since` starts again when this replica loses the
/// leadership.
struct Controller {
    led_since: Option<Monotonic>,
    seen_down: Downtimes,
    /// When each decommissioned node was first seen to be ready for its removal.
    leaving_since: BTreeMap<NodeId, Monotonic>,
    outages: Outages,
    balancer: Balancer,
}

/// Places replicas while this replica leads, until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut seen = map_of(&service);
    let mut controller = Controller::new(metadata, BTreeMap::new());
    let mut measurements = metadata.usage.subscribe();
    // Both series exist from the start, so that an alert sees their first increase.
    metrics::count_repairs(true, 0);
    metrics::count_repairs(false, 0);

    loop {
        tokio::select! {
            () = metadata.env.sleep(POLL_INTERVAL) => {}
            // A plan can weigh every shard, so a change of a stream waits for the interval.
            _ = metadata.view.wait(|view| !view.map.shares_layout_of(&seen)) => {}
            Ok(()) = measurements.changed() => {}
        }
        seen = map_of(&service);
        let now = metadata.env.clock.monotonic();

        if !metadata.group.is_leader() {
            controller = Controller::new(metadata, controller.leaving_since);
            continue;
        }
        // A new leader has heard from no node yet, and would count them all as down.
        if now < *controller.led_since.get_or_insert(now) + DOWN_AFTER {
            continue;
        }

        let view = metadata.view.load();
        let Some(usage) = measurements.borrow_and_update().clone() else { continue };
        controller.plan_and_record(&service, &view, &usage, now).await;
    }
}

impl Controller {
    fn new(metadata: &Metadata, leaving_since: BTreeMap<NodeId, Monotonic>) -> Self {
        Controller {
            led_since: None,
            seen_down: Downtimes::new(),
            leaving_since,
            outages: Outages::default(),
            balancer: Balancer::new(metadata.placement),
        }
    }

    /// Plans once, and proposes each step. A failed proposal ends the round, and the next one plans again.
    async fn plan_and_record(&mut self, service: &MetadataService, view: &ClusterView, usage: &Usage, now: Monotonic) {
        let metadata = &service.metadata;
        let silent = silent_nodes(&metadata.group.status(), &view.map, &self.seen_down);
        let down = down_for(&mut self.seen_down, &silent, now);
        let diagnosis = self.outages.diagnose(metadata, view, &down, now);
        self.note_leaving(&view.map, now);

        let leaders = metadata.observations.borrow().leaders.clone();
        let time = PlanTime { monotonic: now, wall: metadata.env.now() };
        let steps = self.balancer.plan(&view.map, &down, usage, &diagnosis, &leaders, time);

        for step in coordination_step(&view.map, &down, usage).into_iter().chain(steps) {
            let step = step.demoting_first(&view.map, &down);
            if self.waits_for_notice(&step, &view.map, &down, now) {
                continue;
            }
            match record(service, &step, usage).await {
                Ok(None) if matches!(step, Step::VerifyReplicas { .. }) => {}
                Ok(None) => {
                    tracing::info!(?step, "placement step recorded");
                    note_removal(&view.map, &diagnosis, &step);
                }
                Ok(Some(rejection)) => tracing::debug!(?step, rejection, "placement step rejected"),
                Err(error) => {
                    tracing::warn!(?step, %error, "failed to record placement step");
                    break;
                }
            }
        }
    }

    fn note_leaving(&mut self, map: &ShardMap, now: Monotonic) {
        let leaving = map.nodes().filter(|node| map.is_about_to_leave(node.id));
        let since = |node| self.leaving_since.get(&node).copied().unwrap_or(now);
        self.leaving_since = leaving.map(|node| (node.id, since(node.id))).collect();
    }

    /// Whether `step` would take the catalog from a running node before its [`LEAVE_NOTICE`] is over.
    fn waits_for_notice(&self, step: &Step, map: &ShardMap, down: &BTreeMap<NodeId, Duration>, now: Monotonic) -> bool {
        let Step::RemoveReplica { group: GroupId::METADATA, replica } = *step else { return false };
        let Some(removed) = map.group(GroupId::METADATA).and_then(|group| group.replica(replica)) else { return false };
        !down.contains_key(&removed.node)
            && self.leaving_since.get(&removed.node).is_some_and(|since| now < *since + LEAVE_NOTICE)
    }
}

/// The nodes that the catalog's leader has not heard from recently. Every node has a replica of the catalog.
///
/// With `unheard`, nodes that have not responded to this leader yet count as down too. Right after an election, that
/// applies to all nodes.
pub(crate) fn down_nodes(catalog: &GroupStatus, unheard: bool) -> BTreeSet<NodeId> {
    let silent = |other: &&Progress| other.heard_ago.map_or(unheard, |ago| ago > DOWN_AFTER);
    catalog.progress.iter().filter(silent).filter_map(|other| catalog.node_of(other.replica)).collect()
}

/// Like [`down_nodes`], but it also has the nodes whose replica is being demoted. Such a replica leaves the Raft group
/// before it returns as a learner, and meanwhile has no status. It stays down if it was `seen` down.
fn silent_nodes(catalog: &GroupStatus, map: &ShardMap, seen: &Downtimes) -> BTreeSet<NodeId> {
    let replicas = map.group(GroupId::METADATA).into_iter().flat_map(|group| &group.replicas);
    let absent = replicas.filter(|own| own.state == ReplicaState::Observer && catalog.node_of(own.id).is_none());
    absent.map(|own| own.node).filter(|node| seen.contains_key(node)).chain(down_nodes(catalog, true)).collect()
}

/// How long this leader has seen each node in `down` as down.
///
/// `seen` holds the first and last time that each was down, so that a node in a crash loop counts as down throughout.
pub(crate) fn down_for(seen: &mut Downtimes, down: &BTreeSet<NodeId>, now: Monotonic) -> BTreeMap<NodeId, Duration> {
    seen.retain(|_, (_, last)| now < *last + STEADY_AFTER);
    let down_since = |node: &NodeId| {
        let (first, last) = seen.entry(*node).or_insert((now, now));
        *last = now;
        (*node, now - *first)
    };
    down.iter().map(down_since).collect()
}

/// Proposes `step`. Returns the reason if the catalog rejects it, which means that the plan used a stale map.
async fn record(service: &MetadataService, step: &Step, usage: &Usage) -> Result<Option<String>, NodeError> {
    fn rejection<T, E: ToString>(outcome: Result<T, E>) -> Option<String> {
        outcome.err().map(|rejection| rejection.to_string())
    }

    let group = &service.metadata.group;
    Ok(match *step {
        Step::AddReplica { group: of, node } => rejection(propose(group, &AddReplica { group: of, node }).await?),
        Step::MoveReplica { group: of, replica, node } => {
            rejection(propose(group, &MoveReplica { group: of, replica, node }).await?)
        }
        Step::PromoteReplica { group: of, replica } => {
            rejection(propose(group, &PromoteReplica { group: of, replica }).await?)
        }
        Step::RemoveReplica { group: of, replica } => {
            rejection(propose(group, &RemoveReplica { group: of, replica }).await?)
        }
        Step::DemoteReplica { replica } => rejection(propose(group, &DemoteReplica { replica }).await?),
        Step::SetNodeState { node, incarnation, state } => {
            rejection(propose(group, &SetNodeState { node, incarnation, state }).await?)
        }
        Step::RemoveNode { node } => rejection(propose(group, &RemoveNode { node }).await?),
        Step::CreateGroup { node, known } => rejection(propose(group, &CreateGroup { node, known }).await?),
        Step::CreateCoordinationGroup { node } => rejection(propose(group, &CreateCoordinationGroup { node }).await?),
        Step::SplitGroup { group: parent } => {
            let shards = shards_to_split(&map_of(service), usage, parent).into_iter().collect();
            rejection(propose(group, &BeginSplit { parent, shards }).await?)
        }
        Step::RetireGroup { group: of } => rejection(propose(group, &RetireGroup { group: of }).await?),
        Step::VerifyReplicas { group: of } => {
            request_verification(service, of).await;
            None
        }
    })
}

pub(crate) fn map_of(service: &MetadataService) -> std::sync::Arc<ShardMap> {
    std::sync::Arc::clone(&service.metadata.view.load().map)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downtime_counts_from_the_first_miss_and_resets_after_a_steady_period() {
        let mut seen = BTreeMap::new();
        let mut observe = |down: &[u64], now_s: u64| -> Vec<(u64, u64)> {
            let down = down.iter().copied().map(NodeId).collect();
            let silent = down_for(&mut seen, &down, Monotonic::from_secs(now_s));
            silent.into_iter().map(|(node, silent)| (node.0, silent.as_secs())).collect()
        };
        assert_eq!(observe(&[2], 100), [(2, 0)]);
        assert_eq!(observe(&[2, 3], 150), [(2, 50), (3, 0)]);
        assert_eq!(observe(&[3], 200), [(3, 50)], "node 2 has responded");
        assert_eq!(observe(&[2, 3], 209), [(2, 109), (3, 59)], "and crashed again");
        assert_eq!(observe(&[], 268), []);
        assert_eq!(observe(&[2, 3], 269), [(2, 0), (3, 0)]);
    }
}
