//! Records that a replica has become a voter.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::{Gated, transition_replica};
use crate::commands::declare::{command, command_errors};
use crate::commands::recover::finish_if_copied;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

command! {
    /// Reported by the group's leader once the committed membership has the replica as a voter. Idempotent.
    #[derive(Copy)]
    pub struct ReplicaJoined -> Result<Recorded, ReplicaJoinedError> {
        pub group: GroupId,
        pub replica: ReplicaId,
    }
}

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

impl Gated for ReplicaJoined {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, ReplicaJoinedError> {
        transition_replica(edit, self.group, self.replica, |found| match found.replica.state {
            ReplicaState::Joining | ReplicaState::Member => Ok(ReplicaState::Member),
            state @ (ReplicaState::Observer | ReplicaState::Leaving | ReplicaState::Retired) => {
                Err(ReplicaJoinedError::State { replica: self.replica, state })
            }
        })?;
        finish_if_copied(edit, self.group);
        Ok(edit.recorded())
    }
}
