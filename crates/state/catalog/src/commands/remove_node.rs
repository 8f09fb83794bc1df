//! Removes a node that holds no more replicas.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::Gated;
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, NodeId, ReplicaId};

command! {
    /// Proposed by the placement controller. Idempotent. The node's retired replicas are removed with it, whether or
    /// not their data was deleted. Its id is never reused.
    #[derive(Copy)]
    pub struct RemoveNode -> Result<Recorded, RemoveNodeError> {
        pub node: NodeId,
    }
}

command_errors! {
    RemoveNodeError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// No member ever had this id.
        #[error("there never was a node {node}")]
        3 => NoNode {
            node: NodeId,
        },
        /// The node is neither decommissioning nor lost.
        4 => NodeState,
        /// The node still has a replica of a group.
        #[error("node {node} holds replica {replica} of group {group}")]
        5 => Holds {
            node: NodeId,
            /// The first such group.
            group: GroupId,
            replica: ReplicaId,
        },
    }
}

impl Gated for RemoveNode {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RemoveNodeError> {
        let map = edit.catalog().shard_map();
        let node = self.node;
        let state = match map.node(node) {
            Some(current) => current.state,
            // Ids are never reused, so an id below the counter was already removed.
            None if (NodeId(1)..edit.catalog().counters.next_node).contains(&node) => return Ok(edit.recorded()),
            None => return Err(RemoveNodeError::NoNode { node }),
        };
        if state.keeps_replicas() {
            return Err(RemoveNodeError::NodeState { node, state });
        }

        let mut groups = map.groups().chain(map.splits().map(|split| &split.child));
        let held = groups.find_map(|group| group.replica_on(node).map(|replica| (group.id, replica.id)));
        if let Some((group, replica)) = held {
            return Err(RemoveNodeError::Holds { node, group, replica });
        }

        for group in map.groups().filter(|group| group.replicas.iter().any(|replica| replica.node == node)) {
            debug_assert!(group.replicas.iter().all(|own| own.node != node || own.state == ReplicaState::Retired));
            edit.forget_replicas(group, |kept| kept.node != node);
        }

        edit.change_groups(|changes| changes.forget_retired(|_, replica| replica.node == node));
        edit.remove_node(node);
        // The node may have been the last one with an older build.
        edit.raise_feature_level();
        Ok(edit.recorded())
    }
}
