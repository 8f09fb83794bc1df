//! Updates a member's addresses and feature level.

use crate::apply::Apply;
use crate::cluster::node::{Node, NodeAddresses, NodeState};
use crate::commands::checks::check_incarnation;
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::shard_map::ShardMap;
use anabranch_types::{Incarnation, NodeId};

command! {
    /// Sent by a member at each start, and to finish an upgrade. Raises the cluster's feature level to the lowest one
    /// that its nodes have announced (D15).
    ///
    /// Another member's address is accepted, and that member is not declared lost. Only a new data directory proves
    /// that the old one is gone, and two members may swap addresses at a restart.
    pub struct UpdateNode -> Result<NodeUpdated, UpdateNodeError> {
        pub node: NodeId,
        /// Identifies the node's data directory.
        pub incarnation: Incarnation,
        /// Where it listens now.
        pub addresses: NodeAddresses,
        /// The level of its build, or the cluster's while an upgrade waits.
        pub feature_level: u16,
    }
}

encoded! {
    pub struct NodeUpdated {
        /// The cluster's feature level after the change.
        pub feature_level: u16,
    }
}

command_errors! {
    UpdateNodeError {
        1 => NotBootstrapped,
        /// No member has this id.
        #[error("node {node} is not a member")]
        2 => Unknown {
            node: NodeId,
        },
        /// This node's directory was re-created.
        3 => Incarnation,
        /// The node's build is too old for the cluster's feature level (D15).
        #[error("the cluster is at feature level {cluster}, but the node supports only {node}")]
        4 => FeatureLevel {
            cluster: u16,
            node: u16,
        },
    }
}

impl Apply for UpdateNode {
    fn apply(self, edit: &mut Edit<'_>) -> Result<NodeUpdated, UpdateNodeError> {
        let map = edit.catalog().shard_map();
        let cluster = edit.catalog().cluster().ok_or(UpdateNodeError::NotBootstrapped)?.feature_level;
        let current = map.node(self.node).ok_or(UpdateNodeError::Unknown { node: self.node })?;
        check_incarnation(current, self.incarnation)?;
        if self.feature_level < cluster {
            return Err(UpdateNodeError::FeatureLevel { cluster, node: self.feature_level });
        }
        let state = self.state_of(current, &map);
        let changed = Node { addresses: self.addresses, feature_level: self.feature_level, state, ..current.clone() };
        if changed != *current {
            edit.put_node(changed);
        }
        Ok(NodeUpdated { feature_level: edit.raise_feature_level() })
    }
}

impl UpdateNode {
    /// Announces `feature_level` for a node that cannot do so itself.
    pub fn on_behalf_of(node: &Node, feature_level: u16) -> Self {
        // With a peer address, a lost node would count as having returned.
        let addresses = if node.state == NodeState::Lost { NodeAddresses::default() } else { node.addresses.clone() };
        UpdateNode { node: node.id, incarnation: node.incarnation, addresses, feature_level }
    }

    /// A lost node that returns with its own directory was declared lost only because another node took its address
    /// while it was down. Its replicas are intact and could vote. But they are already being replaced, and a restored
    /// old disk would look the same. The node thus becomes `Decommissioning` until an operator reactivates it: it
    /// serves as a source and receives nothing new. It stays lost while another member has its address, because it is
    /// unreachable.
    fn state_of(&self, current: &Node, map: &ShardMap) -> NodeState {
        if current.state != NodeState::Lost || map.is_fenced(current.id) {
            return current.state;
        }
        let peer = self.addresses.peer();
        let others = map.nodes().filter(|node| node.id != self.node && node.state != NodeState::Lost);
        let is_reachable = !peer.is_empty() && others.into_iter().all(|node| node.addresses.peer() != peer);
        if is_reachable { NodeState::Decommissioning } else { NodeState::Lost }
    }
}
