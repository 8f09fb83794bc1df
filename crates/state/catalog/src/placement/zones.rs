//! Finds the nodes that would improve a group's zone spread. The planner and the health check share these rules.

use super::survey::{FailureDomain, Survey};
use super::{Diagnosis, PlacementOptions, Usage};
use crate::cluster::group::Group;
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, majority};
use std::collections::BTreeSet;
use std::time::Duration;

/// The groups that have a majority in one zone although the planner can end that, each with that zone.
///
/// Disk space is not considered, so a group stays listed while its replica fits on no node of another zone.
pub fn avoidable_zone_majorities(
    map: &ShardMap,
    options: &PlacementOptions,
    down: &BTreeSet<NodeId>,
) -> Vec<(GroupId, String)> {
    let down = down.iter().map(|node| (*node, Duration::ZERO)).collect();
    let usage = Usage::default();
    let diagnosis = Diagnosis::default();
    let survey = Survey::new(map, options, &down, &usage, &diagnosis);
    map.groups().filter_map(|group| Some((group.id, survey.avoidable_majority(group)?.to_owned()))).collect()
}

impl<'a> Survey<'a> {
    /// The nodes that would improve the spread if they replaced a member in the fullest failure domain.
    pub fn better_zone_nodes(&self, group: &'a Group) -> Vec<NodeId> {
        let spread = self.spread(&self.kept(group));
        let most = spread.values().copied().max().unwrap_or(0);
        let mut nodes = self.spare_nodes(group);
        nodes.retain(|node| spread.get(&self.failure_domain(*node)).copied().unwrap_or(0) + 2 <= most);
        nodes
    }

    /// The zone that holds a majority of the members, if moves to spare nodes can leave every zone with a minority.
    fn avoidable_majority(&self, group: &'a Group) -> Option<&'a str> {
        let kept = self.kept(group);
        let mut spread = self.spread(&kept);
        let (&FailureDomain::Zone(zone), _) = spread.iter().find(|(_, count)| **count >= majority(kept.len()))? else {
            return None;
        };
        let spare = self.spare_nodes(group);
        for node in &spare {
            *spread.entry(self.failure_domain(*node)).or_default() += 1;
        }
        let size = self.full_size(group);
        let places: usize = spread.values().map(|nodes| (majority(size) - 1).min(*nodes)).sum();
        (!spare.is_empty() && places >= size).then_some(zone)
    }

    /// The nodes to which a member may move. Empty unless the group is complete and every voter runs.
    fn spare_nodes(&self, group: &'a Group) -> Vec<NodeId> {
        let is_catalog = group.id == GroupId::METADATA;
        let is_whole = self.kept(group).len() >= self.full_size(group) && group.voters().all(|voter| self.runs(voter));
        if !is_whole {
            return Vec::new();
        }
        let free = self.free_nodes(NodeRole::of_group(group.id));
        let others = free.filter(|node| group.members().all(|member| member.node != node.id));
        // A node reports its zone after it registers. Without this wait, every new node would attract a vote.
        let eligible =
            others.filter(|node| !is_catalog || !node.zone.is_empty() && group.replica_on(node.id).is_some());
        eligible.map(|node| node.id).collect()
    }

    fn full_size(&self, group: &Group) -> usize {
        if group.id == GroupId::METADATA { self.voters_wanted } else { self.replicas_wanted }
    }
}
