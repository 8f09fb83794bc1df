//! Starts to remove a replica from its group.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::{Gated, check_not_splitting, check_settled, transition_replica};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, NodeId, ReplicaId};

command! {
    /// Proposed by the placement controller, also to abandon a replica that cannot join. The replica is
    /// [`ReplicaState::Leaving`] until the group's leader reports `ReplicaLeft`. Idempotent.
    ///
    /// The catalog protects only the last member. The proposer knows which nodes are up, and must ensure that a healthy
    /// majority remains.
    #[derive(Copy)]
    pub struct RemoveReplica -> Result<Recorded, RemoveReplicaError> {
        pub group: GroupId,
        pub replica: ReplicaId,
    }
}

command_errors! {
    RemoveReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoReplica,
        /// The group would have no voter left.
        #[error("replica {replica} is the last member of group {group}")]
        5 => LastMember {
            group: GroupId,
            replica: ReplicaId,
        },
        /// A node that stays in the cluster needs its replica of the metadata group to read the catalog.
        #[error("node {node} needs replica {replica} to read the catalog")]
        6 => Observing {
            node: NodeId,
            replica: ReplicaId,
        },
        7 => Changing,
        8 => Splitting,
    }
}

impl Gated for RemoveReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RemoveReplicaError> {
        let group = self.group;
        let replica = self.replica;
        check_not_splitting(&edit.catalog().map, group)?;
        transition_replica(edit, group, replica, |found| {
            match found.replica.state {
                state @ (ReplicaState::Leaving | ReplicaState::Retired) => return Ok(state),
                ReplicaState::Observer | ReplicaState::Joining | ReplicaState::Member => {}
            }
            if found.group.members().all(|member| member.id == replica) {
                return Err(RemoveReplicaError::LastMember { group, replica });
            }
            if group == GroupId::METADATA && found.node.state.keeps_replicas() {
                return Err(RemoveReplicaError::Observing { node: found.node.id, replica });
            }
            // A joining replica is itself the group's one change in progress.
            if found.replica.state != ReplicaState::Joining {
                check_settled(found.group)?;
            }
            Ok(ReplicaState::Leaving)
        })
    }
}
