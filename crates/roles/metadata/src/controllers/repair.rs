//! Decides which replicas and nodes have failed, for the placement controller
//! (docs/internals/design/recovery.md#repair).
//!
//! None of this is in the catalog. Nodes report corruption as long as they know of it, and a new leader of the catalog
//! measures downtime from its own election.

use crate::controllers::placement::{Downtimes, down_for};
use crate::metadata::{Metadata, MetadataService};
use crate::metrics;
use anabranch_catalog::{AGED_LOG_INDEX, Diagnosis, Group, NodeState, Replica, ReplicaCondition, ShardMap, Step};
use anabranch_cluster::{ClusterView, GroupReport, confirmed_leader, leaders_of};
use anabranch_types::{GroupId, Monotonic, NodeId, ReplicaId, is_majority};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node may take to start a verification.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// A group is unavailable once it has failed this many polls in a row. An election takes less time.
const FAILED_POLLS_MIN: u32 = 3;

/// The responses to one poll.
type Reports = BTreeMap<NodeId, Vec<GroupReport>>;

fn report_of<'a>(reports: &'a Reports, replica: &Replica) -> Option<&'a GroupReport> {
    reports.get(&replica.node)?.iter().find(|own| own.replica == replica.id)
}

/// What the nodes have reported about their replicas.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// The nodes that responded to the last poll.
    responding: BTreeSet<NodeId>,
    /// The node that led each group at the last poll.
    pub leaders: BTreeMap<GroupId, NodeId>,
    /// The data groups that have reached [`AGED_LOG_INDEX`] but are not marked in the catalog.
    pub newly_aged: Vec<GroupId>,
    conditions: BTreeMap<ReplicaId, ReplicaCondition>,
    /// For how many polls in a row each group has lacked both a leader and one of its voters.
    failed_polls: BTreeMap<GroupId, u32>,
}

impl Observations {
    /// Records one poll.
    pub fn update(&mut self, map: &ShardMap, reports: &Reports) {
        self.update_conditions(map, reports);
        self.count_failed_polls(map, reports);
        self.responding = reports.keys().copied().collect();

        let leaders = leaders_of(reports);
        self.leaders = leaders.iter().map(|(group, (node, _))| (*group, *node)).collect();
        let has_aged = |id: &GroupId| leaders.get(id).is_some_and(|(_, leader)| leader.applied >= Some(AGED_LOG_INDEX));
        self.newly_aged =
            map.data_groups().map(|group| group.id).filter(|id| has_aged(id) && !map.is_aged(*id)).collect();
    }

    /// A replica without a report stays corrupt if it was, but does not stay verified.
    fn update_conditions(&mut self, map: &ShardMap, reports: &Reports) {
        let before = std::mem::take(&mut self.conditions);
        let leaders = leaders_of(reports);
        for group in map.groups() {
            // A verified member lets the planner remove a corrupt one. The remaining members must then commit that
            // removal, which one that needs a snapshot cannot. So no member counts as verified until they have all
            // caught up.
            let has_caught_up = leaders.get(&group.id).is_some_and(|(_, leader)| {
                let mut members = group.members().filter_map(|member| report_of(reports, member));
                members.all(|own| own.condition.is_corrupt() || own.applied >= leader.flushed)
            });

            for replica in &group.replicas {
                let condition = match report_of(reports, replica) {
                    Some(own) => Some(own.condition).filter(|condition| condition.is_corrupt() || has_caught_up),
                    None => before.get(&replica.id).copied().filter(|condition| condition.is_corrupt()),
                };
                self.conditions.insert(replica.id, condition.unwrap_or_default());
            }
        }
    }

    fn count_failed_polls(&mut self, map: &ShardMap, reports: &Reports) {
        let is_absent = |voter: &Replica| {
            !reports.contains_key(&voter.node)
                || report_of(reports, voter).is_some_and(|own| own.condition == ReplicaCondition::Stopped)
                || map.node(voter.node).is_none_or(|node| node.state == NodeState::Lost)
        };
        let has_failed = |group: &&Group| {
            group.id != GroupId::METADATA && group.voters().any(is_absent) && confirmed_leader(reports, group).is_none()
        };
        let count = |group: &Group| (group.id, self.failed_polls.get(&group.id).map_or(1, |n| n.saturating_add(1)));
        self.failed_polls = map.groups().filter(has_failed).map(count).collect();
    }

    /// The groups without a majority. One that `map` has as unavailable stays so until it passes a poll.
    pub fn unavailable_groups(&self, map: &ShardMap) -> BTreeSet<GroupId> {
        let failed = self.failed_polls.iter();
        failed.filter(|(id, polls)| **polls >= FAILED_POLLS_MIN || !map.is_available(**id)).map(|(id, _)| *id).collect()
    }
}

/// The outages that one leader of the catalog has seen.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    seen: Downtimes,
    dead: BTreeSet<NodeId>,
}

impl Outages {
    /// The faults to repair at `now`. `down` has the nodes whose catalog replica is silent.
    pub fn diagnose(
        &mut self,
        metadata: &Metadata,
        view: &ClusterView,
        down: &BTreeMap<NodeId, Duration>,
        now: Monotonic,
    ) -> Diagnosis {
        let observed = metadata.observations.borrow();
        if let Some(after) = metadata.replace_down_after {
            let voting = view.map.groups().flat_map(Group::voters).map(|voter| voter.node).collect();
            let silent = down.keys().copied().filter(|node| !observed.responding.contains(node)).collect();
            self.update(&voting, &silent, after, now);
        }
        Diagnosis { dead_nodes: self.dead.clone(), replicas: observed.conditions.clone() }
    }

    /// Declares those of the `voting` nodes dead that have been `silent` for `after`.
    ///
    /// The silence of half of them suggests a partition or a restart of the cluster. That time does not count, so nodes
    /// that return one by one afterwards keep their replicas.
    fn update(&mut self, voting: &BTreeSet<NodeId>, silent: &BTreeSet<NodeId>, after: Duration, now: Monotonic) {
        let silent: BTreeSet<NodeId> = silent.intersection(voting).copied().collect();
        if !is_majority(voting, |node| !silent.contains(node)) {
            *self = Outages::default();
            return;
        }
        let downtimes = down_for(&mut self.seen, &silent, now).into_iter();
        let dead: BTreeSet<NodeId> = downtimes.filter(|(_, span)| *span >= after).map(|(node, _)| node).collect();
        for node in dead.difference(&self.dead) {
            tracing::warn!(%node, ?after, "node stays down; replacing its replicas where another node is free");
        }
        self.dead = dead;
    }
}

/// Requests a verification from the members of `group`. The planner repeats the request until one has reported.
pub(crate) async fn request_verification(service: &MetadataService, group: GroupId) {
    let view = service.metadata.view.load();
    let members = view.map.group(group).into_iter().flat_map(Group::members);
    let nodes: Vec<_> = members.filter_map(|member| service.router.node(member.node)).collect();
    let requests = nodes.iter().map(|node| tokio::time::timeout(REQUEST_TIMEOUT, node.verify(group)));
    let results = join_all(requests).await;
    tracing::debug!(%group, ?results, "requested a verification");
}

/// Logs and counts the recorded `step` if it removes a failed member from `map`.
pub(crate) fn note_removal(map: &ShardMap, diagnosis: &Diagnosis, step: &Step) {
    let (group, replica) = match *step {
        Step::RemoveReplica { group, replica } => (group, replica),
        Step::DemoteReplica { replica } => (GroupId::METADATA, replica),
        _ => return,
    };
    let removed = map.group(group).and_then(|row| row.replica(replica));
    let Some(removed) = removed.filter(|removed| diagnosis.has_failed(removed)) else { return };
    let is_corrupt = diagnosis.condition(removed).is_corrupt();
    tracing::info!(%group, %replica, node = %removed.node, is_corrupt, "repair removes a failed replica");
    metrics::count_repairs(is_corrupt, 1);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The dead nodes of five after each of `polls`, which give the second and the silent nodes. The limit is 30 s.
    fn dead_after(polls: &[(u64, &[u64])]) -> Vec<Vec<u64>> {
        let (mut outages, voting) = (Outages::default(), (1..=5).map(NodeId).collect());
        let mut dead = Vec::new();
        for (second, silent) in polls {
            let silent = silent.iter().copied().map(NodeId).collect();
            outages.update(&voting, &silent, Duration::from_secs(30), Monotonic::from_secs(*second));
            dead.push(outages.dead.iter().map(|node| node.0).collect());
        }
        dead
    }

    #[test]
    fn a_node_is_dead_from_the_limit_until_it_responds() {
        let dead = dead_after(&[(100, &[2, 9]), (129, &[2, 3, 9]), (130, &[2, 3, 9]), (159, &[3])]);
        assert_eq!(dead, [vec![], vec![], vec![2], vec![3]], "node 9 has no vote");
    }

    #[test]
    fn the_time_of_a_partition_does_not_count_for_the_nodes_that_return_last() {
        let dead = dead_after(&[(0, &[2]), (20, &[2, 3, 4]), (50, &[2, 3, 4]), (51, &[2, 3]), (80, &[2]), (81, &[2])]);
        assert_eq!(dead, [vec![], vec![], vec![], vec![], vec![], vec![2]]);
    }
}
