//! Records that a replica has become a voter.

use crate::cluster::group::ReplicaState;
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, transition_replica};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

/// Reported by the group's leader once the committed membership has the replica as a voter. Idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaJoined {
    pub group: GroupId,
    pub replica: ReplicaId,
}

fields!(ReplicaJoined { group, replica });

command_errors! {
    ReplicaJoinedError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoReplica,
        /// The replica is an observer, or is being removed.
        5 => State,
    }
}

impl Command for ReplicaJoined {
    const KIND: CommandKind = CommandKind::ReplicaJoined;
    type Output = Recorded;
    type Error = ReplicaJoinedError;
}

impl Gated for ReplicaJoined {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, ReplicaJoinedError> {
        transition_replica(edit, self.group, self.replica, |found| match found.replica.state {
            ReplicaState::Joining | ReplicaState::Member => Ok(ReplicaState::Member),
            state @ (ReplicaState::Observer | ReplicaState::Leaving | ReplicaState::Retired) => {
                Err(ReplicaJoinedError::State { replica: self.replica, state })
            }
        })
    }
}
