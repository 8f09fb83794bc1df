//! Decides which nodes and replicas should not lead.

use super::disks::StuckDisks;
use anabranch_catalog::{ReplicaFault, ShardMap};
use anabranch_cluster::GroupReport;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// The condition of the nodes after a poll.
pub(super) struct Evidence<'a> {
    pub reports: &'a BTreeMap<NodeId, Vec<GroupReport>>,
    /// The nodes whose catalog replica has been silent for a while.
    pub down: BTreeSet<NodeId>,
    pub skewed: BTreeSet<NodeId>,
    /// The nodes that cannot use the tier, if the cluster needs it.
    pub without_tier: BTreeSet<NodeId>,
    pub disks: &'a StuckDisks,
}

pub(super) struct Fitness {
    /// The nodes that get no leadership, even as a last resort.
    pub ineligible: BTreeSet<NodeId>,
    /// The worst fault of each member that has any.
    pub faults: BTreeMap<ReplicaId, ReplicaFault>,
}

/// Evaluates all nodes, and the members of the groups that have one of the `leaders`.
pub(super) fn evaluate(map: &ShardMap, leaders: &BTreeMap<GroupId, NodeId>, evidence: &Evidence<'_>) -> Fitness {
    let Evidence { reports, down, skewed, without_tier, disks } = evidence;
    // A restarting node is not gone long enough to count as down. A transfer to it would leave the group leaderless
    // until the next election.
    let is_ineligible = |node: &NodeId| down.contains(node) || !reports.contains_key(node) || skewed.contains(node);
    let ineligible = map.nodes().map(|node| node.id).filter(is_ineligible).collect();

    let led = leaders.iter().filter_map(|(group, leader)| Some((map.group(*group)?, *leader)));
    let of_disks = led.flat_map(|(group, leader)| disks.faults(group, leader));
    let members = map.data_groups().flat_map(|group| group.members());
    let of_tier = members.filter(|own| without_tier.contains(&own.node)).map(|own| (own.id, ReplicaFault::LacksTier));
    let failed = reports.values().flatten().filter(|report| report.failure.is_some());
    let of_state = failed.map(|report| (report.replica, ReplicaFault::Corrupt));

    let mut faults = BTreeMap::new();
    for (replica, fault) in of_state.chain(of_tier).chain(of_disks) {
        faults.entry(replica).and_modify(|worst| *worst = fault.max(*worst)).or_insert(fault);
    }
    Fitness { ineligible, faults }
}
