//! Changes a node's lifecycle state.

use crate::cluster::group::ReplicaState;
use crate::cluster::node::{Node, NodeState};
use crate::cluster::roles::NodeRole;
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::feature_level::PLACEMENT_LEVEL;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, Incarnation, NodeId};

command! {
    /// Proposed for an operator. Idempotent.
    ///
    /// Active, draining and decommissioning can change into each other and into lost. A lost node stays lost until its
    /// data directory returns (`UpdateNode`). A node whose replica of the metadata group is leaving cannot return to
    /// service, because it can no longer read the catalog. The last active metadata or storage node can only become
    /// lost, because its replicas have nowhere to go.
    #[derive(Copy)]
    pub struct SetNodeState -> Result<Recorded, SetNodeStateError> {
        pub node: NodeId,
        /// Identifies its data directory, so that the command cannot affect a successor.
        pub incarnation: Incarnation,
        pub state: NodeState,
    }
}

command_errors! {
    SetNodeStateError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoNode,
        4 => Incarnation,
        /// An operator cannot bring back a lost node.
        #[error("node {node} is lost")]
        5 => Lost {
            node: NodeId,
        },
        /// The node's replica of the metadata group is leaving or has left.
        #[error("node {node} has left the metadata group already")]
        6 => TooLate {
            node: NodeId,
        },
        /// No other node could lead groups or receive replicas.
        #[error("node {node} is the last active one")]
        7 => LastActive {
            node: NodeId,
        },
    }
}

impl Gated for SetNodeState {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetNodeStateError> {
        let map = edit.catalog().shard_map();
        let node = self.node;
        let current = find_node(&map, node)?;
        check_incarnation(current, self.incarnation)?;

        if current.state == self.state {
            return Ok(edit.recorded());
        }
        if current.state == NodeState::Lost {
            return Err(SetNodeStateError::Lost { node });
        }

        let is_last_with = |role| map.active_nodes(role).map(|active| active.id).eq([node]);
        let is_last = is_last_with(NodeRole::Metadata) || is_last_with(NodeRole::Storage);
        if is_last && self.state != NodeState::Lost && edit.catalog().feature_level() >= PLACEMENT_LEVEL {
            return Err(SetNodeStateError::LastActive { node });
        }

        let observing = map.group(GroupId::METADATA).and_then(|group| group.replica_on(node));
        if self.state.keeps_replicas() && observing.is_none_or(|own| own.state == ReplicaState::Leaving) {
            return Err(SetNodeStateError::TooLate { node });
        }

        edit.put_node(Node { state: self.state, ..current.clone() });
        Ok(edit.recorded())
    }
}
