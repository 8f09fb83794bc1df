//! Lets a node use the survey of a catalog voter, so that the calls of surveys grow only linearly with the cluster.

use super::survey::Survey;
use anabranch_admin_api::ClusterHealth;
use anabranch_catalog::{NodeState, ShardMap};
use anabranch_cluster::{NodeVitals, SurveySummary};
use anabranch_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A summary must leave space for the rest of a probe's response.
const REPAIRS_BYTES_MAX: usize = 16 << 10;

impl Survey {
    /// `None` if other nodes must survey for themselves. Whether a group has a leader can depend on the observer.
    pub(super) fn summary(&self) -> Option<SurveySummary> {
        let health = self.health();
        let repairs = self.repairs();
        let fits = repairs.iter().map(String::len).sum::<usize>() <= REPAIRS_BYTES_MAX;
        (fits && health.groups_without_leader == 0).then(|| SurveySummary {
            down: self.down.clone(),
            groups_under_replicated: health.groups_under_replicated as u64,
            replica_lag_entries: health.replica_lag_entries,
            repairs,
        })
    }
}

/// The summary of a voter that reaches the same nodes as `this` one. `vitals` are those of the nodes that it reaches.
pub(super) fn usable(this: NodeId, map: &ShardMap, vitals: BTreeMap<NodeId, NodeVitals>) -> Option<SurveySummary> {
    if map.votes_on_catalog(this) {
        return None;
    }
    let expected = map.nodes().filter(|node| node.state != NodeState::Lost).map(|node| node.id);
    let silent: BTreeSet<NodeId> = expected.filter(|node| !vitals.contains_key(node)).collect();
    let voters = vitals.into_iter().filter(|(node, _)| map.votes_on_catalog(*node));
    voters.filter_map(|(_, vitals)| vitals.survey).find(|summary| summary.down == silent)
}

/// The counts of [`Survey::health`], without its sentences.
pub(super) fn health(summary: &SurveySummary, map: &ShardMap, down: &BTreeSet<NodeId>) -> ClusterHealth {
    ClusterHealth {
        nodes: map.nodes().filter(|node| node.state != NodeState::Lost).count(),
        nodes_down: map.nodes().filter(|node| down.contains(&node.id) && !map.is_disposable(node)).count(),
        groups: map.groups().count(),
        groups_under_replicated: summary.groups_under_replicated as usize,
        replica_lag_entries: summary.replica_lag_entries,
        ..ClusterHealth::default()
    }
}
