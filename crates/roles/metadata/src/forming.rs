//! Keeps data out of a cluster that forms from a list of nodes, until its groups are replicated.
//!
//! The catalog's leader decides, because a gateway that has joined later may not have the list.

use crate::controllers::placement::down_nodes;
use crate::metadata::Metadata;
use anabranch_catalog::{
    COPIES, CommandKind, Group, Node, NodeRole, PlacementOptions, ShardMap, has_pairs, members_wanted,
};
use anabranch_cluster::{Cause, NodeError};
use anabranch_types::GroupId;
use std::sync::Arc;

/// The peer addresses of the configured node list. Empty without one.
#[derive(Debug, Clone, Default)]
pub struct ListedPeers(pub Arc<[String]>);

impl ListedPeers {
    pub fn contains(&self, node: &Node) -> bool {
        self.0.iter().any(|peer| peer.eq_ignore_ascii_case(node.addresses.peer()))
    }

    /// How many have never joined. A listed node that has left again is not missing.
    pub fn missing(&self, map: &ShardMap) -> usize {
        let unlisted = map.nodes().filter(|node| !self.contains(node)).count();
        let joined = (map.next_node().0 as usize - 1).saturating_sub(unlisted);
        self.0.len().saturating_sub(joined)
    }

    /// Whether the first stream must wait. A missing node may have any role.
    fn is_forming(&self, map: &ShardMap, all_respond: bool) -> bool {
        if self.0.is_empty() || map.streams().next().is_some() {
            return false;
        }
        let expected_copies = |role| {
            let staying = map.nodes().filter(|node| node.state.keeps_replicas() && node.roles.has(role));
            match staying.count() + self.missing(map) {
                2 if !has_pairs(map) => 1,
                nodes => nodes.min(COPIES),
            }
        };
        let voters = map.group(GroupId::METADATA).map_or(0, |catalog| catalog.members().count());

        // One replicated group is safe, but it would get all shards.
        let is_growing = |group: &Group| {
            map.is_available(group.id)
                && group.members().count() < members_wanted(map, &PlacementOptions::default(), group)
        };
        voters < expected_copies(NodeRole::Metadata)
            || map.copies() < expected_copies(NodeRole::Storage)
            || (all_respond && map.data_groups().any(is_growing))
    }
}

impl Metadata {
    /// # Errors
    /// [`Cause::Forming`] if a command of this `kind` would let clients store data too early. Below the floor of the
    /// feature level, only announcements pass, because any other command could stop the nodes of an old build.
    pub(crate) fn check_formed(&self, kind: CommandKind) -> Result<(), NodeError> {
        if self.view.load().is_below_floor() && !matches!(kind, CommandKind::UpdateNode | CommandKind::DescribeNode) {
            return Err(NodeError::unavailable("the cluster is still rising from the feature level of an old release"));
        }
        let admits_data = matches!(
            kind,
            CommandKind::CreateStream
                | CommandKind::CreateOnDemandStream
                | CommandKind::CreateAutoStream
                | CommandKind::CreateStreamWithSettings
                | CommandKind::CreateCoordinationGroup
                | CommandKind::BeginRestore
                | CommandKind::BeginStreamRestore
        );
        let all_respond = || down_nodes(&self.group.status(), true).is_empty();
        if admits_data && self.listed.is_forming(&self.view.load().map, all_respond()) {
            return Err(NodeError::Unavailable(Cause::Forming));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
