//! Begins to take a replica out of its group.

use crate::cluster::group::ReplicaState;
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_settled, transition_replica};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, NodeId, ReplicaId};

/// Proposed by the placement controller, or to give up a replica that cannot join. The replica
/// is [`ReplicaState::Leaving`] until the group's leader has taken it out and reports
/// `ReplicaLeft`. May be repeated.
///
/// Only the last member is protected here; that a majority of those that remain is well is for
/// the proposer to see to, who knows which nodes answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoveReplica {
    /// The replica's group.
    pub group: GroupId,
    /// The replica.
    pub replica: ReplicaId,
}

fields!(RemoveReplica { group, replica });

command_errors! {
    /// The replica stays what it is.
    RemoveReplicaError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoReplica,
        /// Nobody could vote without it.
        #[error("replica {replica} is the last member of group {group}")]
        5 => LastMember {
            /// The group asked for.
            group: GroupId,
            /// The replica asked for.
            replica: ReplicaId,
        },
        /// A node that is to stay keeps its replica of the metadata group: it could not see the
        /// catalog without it.
        #[error("node {node} needs replica {replica} to read the catalog")]
        6 => Observing {
            /// The replica's node.
            node: NodeId,
            /// The replica asked for.
            replica: ReplicaId,
        },
        7 => Changing,
    }
}

impl Command for RemoveReplica {
    const KIND: CommandKind = CommandKind::RemoveReplica;
    type Output = Recorded;
    type Error = RemoveReplicaError;
}

impl Gated for RemoveReplica {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RemoveReplicaError> {
        let (group, replica) = (self.group, self.replica);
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
            // One that is joining is itself the one that changes.
            if found.replica.state != ReplicaState::Joining {
                check_settled(found.group)?;
            }
            Ok(ReplicaState::Leaving)
        })
    }
}
