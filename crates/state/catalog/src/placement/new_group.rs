//! Adds groups as the cluster grows, so that new nodes have groups to lead.

use super::survey::Survey;
use super::{PlacementOptions, Step, group_size};
use crate::cluster::group::Group;
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::NodeId;
use std::collections::BTreeSet;

/// The data groups that the planner has yet to create or replicate. 0 if too few nodes are `responsive` for that.
///
/// The groups for an unresponsive node count too, because it may only be restarting.
pub fn pending_groups(map: &ShardMap, options: &PlacementOptions, responsive: &BTreeSet<NodeId>) -> usize {
    let nodes = || map.active_nodes(NodeRole::Storage);
    let size = group_size(options.replication_factor);
    if nodes().filter(|node| responsive.contains(&node.id)).count() < size {
        return 0;
    }
    let is_growing = |group: &&Group| {
        group.members().count() < size && group.members().all(|member| responsive.contains(&member.node))
    };
    let missing = groups_for(nodes().count(), options.groups_per_node).saturating_sub(map.data_groups().count());
    missing + map.data_groups().filter(is_growing).count()
}

fn groups_for(nodes: usize, groups_per_node: u32) -> usize {
    nodes.saturating_mul(usize::try_from(groups_per_node).unwrap_or(usize::MAX))
}

impl Survey<'_> {
    /// Creates the next group on the least loaded node with ample disk space, unless there are enough groups or too few
    /// nodes for full replication. Groups that have all lost their majority are never enough.
    pub fn new_group(&self, groups_per_node: u32) -> Option<Step> {
        let nodes = self.free_nodes(NodeRole::Storage).count();
        let known = self.map.data_groups().count();
        let is_dead = |group: &Group| !self.map.is_available(group.id) && !self.has_quorum(group, None);
        let has_enough = known >= groups_for(nodes, groups_per_node) && !self.map.data_groups().all(is_dead);
        if nodes < self.replicas_wanted
            || has_enough
            || self.map.groups().any(|group| group.changing().is_some() && self.has_quorum(group, None))
        {
            return None;
        }
        let free = self.free_nodes(NodeRole::Storage).map(|node| node.id);
        let node = free.min_by_key(|node| (self.is_short(*node, 0), self.load(*node), *node))?;
        Some(Step::CreateGroup { node, known: u32::try_from(known).ok()? })
    }
}
