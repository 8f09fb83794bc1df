//! Records that a replica has left its group.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::{Gated, transition_replica};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

command! {
    /// Reported by the group's leader once the committed membership has the replica neither as a voter nor as a
    /// learner. Its node may then delete its data (D8). Idempotent.
    #[derive(Copy)]
    pub struct ReplicaLeft -> Result<Recorded, ReplicaLeftError> {
        pub group: GroupId,
        pub replica: ReplicaId,
    }
}

command_errors! {
    ReplicaLeftError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoReplica,
        /// The replica is not leaving.
        5 => State,
    }
}

impl Gated for ReplicaLeft {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, ReplicaLeftError> {
        transition_replica(edit, self.group, self.replica, |found| match found.replica.state {
            ReplicaState::Leaving | ReplicaState::Retired => Ok(ReplicaState::Retired),
            state @ (ReplicaState::Observer | ReplicaState::Joining | ReplicaState::Member) => {
                Err(ReplicaLeftError::State { replica: self.replica, state })
            }
        })
    }
}
