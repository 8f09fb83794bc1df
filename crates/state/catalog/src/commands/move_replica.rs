//! Starts to move a replica of a data group to another node.

use crate::cluster::group::{Group, Replacement, Replica, ReplicaState};
use crate::commands::ReplicaAdded;
use crate::commands::checks::{
    Gated, NoReplica, check_active, check_not_splitting, check_settled, find_group, find_node,
};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use anabranch_types::{GroupId, NodeId, ReplicaId};

command! {
    /// Proposed for an operator, or to balance stored bytes. The new replica joins as with `AddReplica`, and the group
    /// records a [`Replacement`]. The placement controller removes the old replica once the new one votes. The move is
    /// abandoned if another replica, such as the new one, leaves first. Idempotent until then.
    #[derive(Copy)]
    pub struct MoveReplica -> Result<ReplicaAdded, MoveReplicaError> {
        /// A data group. The metadata group has a replica on every node, so none can move.
        pub group: GroupId,
        /// The replica that is replaced.
        pub replica: ReplicaId,
        /// The target node, which must be active.
        pub node: NodeId,
    }
}

command_errors! {
    MoveReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoReplica,
        /// The replica is not a member.
        5 => State,
        6 => NoNode,
        /// New replicas go to active nodes only.
        7 => NodeState,
        /// The node already has a replica of the group, which is not this one's replacement.
        #[error("node {node} has replica {there} of the group")]
        8 => AlreadyThere {
            node: NodeId,
            /// The existing replica.
            there: ReplicaId,
        },
        9 => Changing,
        /// The group has an even number of members, so it must first gain or lose one.
        #[error("the group has an even number of members ({members}): wait until it gains or loses one")]
        10 => Even {
            /// The number of members.
            members: u32,
        },
        11 => Splitting,
    }
}

impl Gated for MoveReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReplicaAdded, MoveReplicaError> {
        let map = edit.catalog().shard_map();
        let group = find_group(&map, self.group)?;
        let old = self.replica;
        let state = group.replica(old).ok_or(NoReplica { group: group.id, replica: old })?.state;
        if state != ReplicaState::Member {
            return Err(MoveReplicaError::State { replica: old, state });
        }

        let node = find_node(&map, self.node)?;
        if let Some(there) = group.replicas.iter().find(|replica| replica.node == node.id).map(|there| there.id) {
            if group.replacement == Some(Replacement { old, new: there }) {
                return Ok(ReplicaAdded { replica: there });
            }
            return Err(MoveReplicaError::AlreadyThere { node: node.id, there });
        }

        check_active(node)?;
        check_settled(group)?;
        check_not_splitting(&map, group.id)?;
        let members = u32::try_from(group.members().count()).expect("at most one on each node");
        if members.is_multiple_of(2) {
            return Err(MoveReplicaError::Even { members });
        }

        let new = edit.take_replica_id();
        let joining = Replica { id: new, node: node.id, state: ReplicaState::Joining };
        let replicas = group.replicas.iter().copied().chain([joining]).collect();
        edit.put_group(Group { id: group.id, replicas, replacement: Some(Replacement { old, new }) });
        Ok(ReplicaAdded { replica: new })
    }
}
