//! Starts to make an observer of the metadata group a voter.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::{Gated, check_active, check_settled, transition_replica};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

command! {
    /// Proposed by the placement controller. The observer is [`ReplicaState::Joining`] until the group's leader reports
    /// `ReplicaJoined`. Idempotent.
    #[derive(Copy)]
    pub struct PromoteReplica -> Result<Recorded, PromoteReplicaError> {
        pub group: GroupId,
        pub replica: ReplicaId,
    }
}

command_errors! {
    PromoteReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoReplica,
        /// The replica is leaving or has left.
        5 => State,
        /// Only replicas on active nodes become voters.
        6 => NodeState,
        7 => Changing,
    }
}

impl Gated for PromoteReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, PromoteReplicaError> {
        transition_replica(edit, self.group, self.replica, |found| {
            match found.replica.state {
                ReplicaState::Observer => {}
                state @ (ReplicaState::Joining | ReplicaState::Member) => return Ok(state),
                state @ (ReplicaState::Leaving | ReplicaState::Retired) => {
                    return Err(PromoteReplicaError::State { replica: self.replica, state });
                }
            }
            check_active(found.node)?;
            check_settled(found.group)?;
            Ok(ReplicaState::Joining)
        })
    }
}
