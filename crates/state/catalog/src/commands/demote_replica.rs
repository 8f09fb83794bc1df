//! Makes a voter of the metadata group an observer.

use crate::cluster::group::ReplicaState;
use crate::commands::RemoveReplicaError;
use crate::commands::checks::{Gated, check_settled, transition_replica};
use crate::commands::declare::command;
use crate::edit::Edit;
use crate::feature_level::REPAIR_LEVEL;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, ReplicaId};

command! {
    /// Proposed by the placement controller for a node that is dead or lacks the metadata role, and for a surplus
    /// voter. It also cancels a promotion. Idempotent.
    ///
    /// No report follows, because no data is deleted. The group's leader takes the vote away when it sees the state.
    #[derive(Copy)]
    pub struct DemoteReplica -> Result<Recorded, RemoveReplicaError> {
        /// A replica of the metadata group.
        pub replica: ReplicaId,
    }
}

impl Gated for DemoteReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RemoveReplicaError> {
        let group = GroupId::METADATA;
        let replica = self.replica;
        let cancels_promotion = edit.catalog().feature_level() >= REPAIR_LEVEL;
        transition_replica(edit, group, replica, |found| {
            if cancels_promotion && found.replica.state == ReplicaState::Joining {
                return Ok(ReplicaState::Observer);
            }
            check_settled(found.group)?;
            match found.replica.state {
                ReplicaState::Member if found.group.members().count() == 1 => {
                    Err(RemoveReplicaError::LastMember { group, replica })
                }
                ReplicaState::Member => Ok(ReplicaState::Observer),
                state => Ok(state),
            }
        })
    }
}
