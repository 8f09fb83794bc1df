//! Removes a replica whose data has been deleted.

use crate::cluster::group::ReplicaState;
use crate::commands::checks::{Gated, find_group};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

command! {
    /// Reported by the replica's node once it has deleted all of the replica's data. Idempotent.
    #[derive(Copy)]
    pub struct ForgetReplica -> Result<Recorded, ForgetReplicaError> {
        pub group: GroupId,
        pub replica: ReplicaId,
    }
}

command_errors! {
    ForgetReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        /// No group ever had such a replica.
        #[error("group {group} never had a replica {replica}")]
        4 => NoReplica {
            group: GroupId,
            replica: ReplicaId,
        },
        /// The replica is not retired, so its data must still exist.
        5 => State,
    }
}

impl Gated for ForgetReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, ForgetReplicaError> {
        let map = edit.catalog().shard_map();
        let replica = self.replica;
        if edit.catalog().has_retired(self.group) {
            edit.change_groups(|changes| changes.forget_retired(|group, own| group == self.group && own.id == replica));
            return Ok(edit.recorded());
        }

        let group = find_group(&map, self.group)?;
        match group.replica(replica).map(|replica| replica.state) {
            // Ids are never reused, so an id below the counter was already removed.
            None if replica < edit.catalog().counters.next_replica => {}
            None => return Err(ForgetReplicaError::NoReplica { group: group.id, replica }),
            Some(ReplicaState::Retired) => edit.forget_replicas(group, |kept| kept.id != replica),
            Some(
                state @ (ReplicaState::Observer | ReplicaState::Joining | ReplicaState::Member | ReplicaState::Leaving),
            ) => return Err(ForgetReplicaError::State { replica, state }),
        }
        Ok(edit.recorded())
    }
}
