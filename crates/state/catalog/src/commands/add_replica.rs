//! Starts to add a replica to a group.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::{Gated, check_active, check_not_splitting, check_settled, find_group, find_node};
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use anabranch_types::{GroupId, NodeId, ReplicaId};

command! {
    /// Proposed by the placement controller. The new replica is [`ReplicaState::Joining`] until the group's leader
    /// reports `ReplicaJoined`.
    #[derive(Copy)]
    pub struct AddReplica -> Result<ReplicaAdded, AddReplicaError> {
        /// A data group. The metadata group already has a replica on every node, and uses `PromoteReplica`.
        pub group: GroupId,
        /// The target node, which must be active.
        pub node: NodeId,
    }
}

encoded! {
    #[derive(Copy)]
    pub struct ReplicaAdded {
        /// Its id, never used before.
        pub replica: ReplicaId,
    }
}

command_errors! {
    AddReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoNode,
        /// New replicas go to active nodes only.
        5 => NodeState,
        /// The node already has a replica of the group, perhaps from an earlier attempt. A retired replica counts,
        /// because a node stores data by group id and must delete it first.
        #[error("node {node} has replica {replica} of the group, which is {state:?}")]
        6 => AlreadyThere {
            node: NodeId,
            /// The existing replica.
            replica: ReplicaId,
            /// Its membership state.
            state: ReplicaState,
        },
        7 => Changing,
        8 => Splitting,
    }
}

impl Gated for AddReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReplicaAdded, AddReplicaError> {
        let map = edit.catalog().shard_map();
        let group = find_group(&map, self.group)?;
        let node = find_node(&map, self.node)?;
        if let Some(there) = group.replicas.iter().find(|replica| replica.node == node.id) {
            return Err(AddReplicaError::AlreadyThere { node: node.id, replica: there.id, state: there.state });
        }
        check_active(node)?;
        check_settled(group)?;
        check_not_splitting(&map, group.id)?;
        Ok(ReplicaAdded { replica: edit.add_replica(group, node.id, ReplicaState::Joining) })
    }
}
