//! Forgets a replica whose data is deleted.

use crate::cluster::group::ReplicaState;
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, find_group};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

/// Reported by the replica's node once nothing of the replica is left on it. May be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForgetReplica {
    /// The replica's group.
    pub group: GroupId,
    /// The replica.
    pub replica: ReplicaId,
}

fields!(ForgetReplica { group, replica });

command_errors! {
    /// The replica stays what it is.
    ForgetReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        /// No group ever had such a replica.
        #[error("group {group} never had a replica {replica}")]
        4 => NoReplica {
            /// The group asked for.
            group: GroupId,
            /// The replica asked for.
            replica: ReplicaId,
        },
        /// The replica belongs to its group: its data must not have been deleted.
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
            // Ids never return, so one below the next was forgotten.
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
