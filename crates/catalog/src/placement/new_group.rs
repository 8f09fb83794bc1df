//! Adds groups as the cluster grows, so that new nodes have groups to lead.

use super::Step;
use super::survey::Survey;
use crate::cluster::roles::NodeRole;

impl Survey<'_> {
    /// Creates the next group on the least loaded node, unless there are enough groups or too few nodes for full
    /// replication.
    pub fn new_group(&self, groups_per_node: u32) -> Option<Step> {
        let nodes = self.free_nodes(NodeRole::Storage).count();
        let known = self.map.data_groups().count();
        let wanted = nodes.saturating_mul(usize::try_from(groups_per_node).unwrap_or(usize::MAX));
        if nodes < self.replicas_wanted
            || known >= wanted
            || self.map.groups().any(|group| group.changing().is_some() && self.has_quorum(group, None))
        {
            return None;
        }
        let node =
            self.free_nodes(NodeRole::Storage).map(|node| node.id).min_by_key(|node| (self.load(*node), *node))?;
        Some(Step::CreateGroup { node, known: u32::try_from(known).ok()? })
    }
}
