//! Removes a replica whose data has been deleted.

use crate::cluster::group::ReplicaState;
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, find_group};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

/// Reported by the replica's node once it has deleted all of the replica's data. Idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForgetReplica {
    pub group: GroupId,
    pub replica: ReplicaId,
}

fields!(ForgetReplica { group, replica });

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

impl Command for ForgetReplica {
    const KIND: CommandKind = CommandKind::ForgetReplica;
    type Output = Recorded;
    type Error = ForgetReplicaError;
}

impl Gated for ForgetReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, ForgetReplicaError> {
        let (map, replica) = (edit.catalog().shard_map(), self.replica);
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
