//! Errors, with one enum per operation.

use anabranch_types::{GroupId, ReplicaId};

/// The machine failed to read or write its state. The group stops. Acknowledged commands are in the log and are applied
/// again after a restart.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct MachineError(pub String);

/// A group could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The timeouts or sizes are inconsistent.
    #[error("invalid group options: {0}")]
    Options(String),
    /// Its log or state could not be read.
    #[error("group {group} could not be started: {reason}")]
    Unreadable { group: GroupId, reason: String },
    /// Its initial membership could not be set.
    #[error("group {group} could not be bootstrapped: {reason}")]
    Bootstrap { group: GroupId, reason: String },
}

/// A proposal was not applied, or it is unknown whether it was.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProposeError {
    /// Not appended: this replica is not the leader.
    #[error("this replica is not the leader (leader: {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Not appended: the log became full while the command waited for admission.
    #[error(transparent)]
    LogFull(#[from] LogFull),
    /// The command may still be applied. Retry with the same request id (I12).
    #[error("outcome unknown: {reason}")]
    Unknown { reason: String },
}

/// The log accepts no new commands because its disk is full or its quota is reached.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{reason}")]
pub struct LogFull {
    /// Which limit was reached.
    pub reason: String,
}

#[derive(Debug, Clone, thiserror::Error)]
pub enum BarrierError {
    #[error("this replica is not the leader (leader: {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// The group stopped, or no majority responded.
    #[error("read barrier failed: {reason}")]
    Unavailable { reason: String },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this replica is not the leader (leader: {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Only a voter can lead.
    #[error("replica {replica} is not a voter")]
    NotVoter { replica: ReplicaId },
    /// The target lags, and proposals would block while it catches up.
    #[error("replica {replica} is {lag_entries} entries behind")]
    Behind {
        replica: ReplicaId,
        /// How many entries it lacks. `u64::MAX` if its progress is unknown.
        lag_entries: u64,
    },
    /// The transfer began, but the target did not become the leader.
    #[error("replica {replica} did not become the leader (leader: {leader:?})")]
    Failed {
        replica: ReplicaId,
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
}

/// A membership change failed, or its outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// Not changed: this replica is not the leader.
    #[error("this replica is not the leader (leader: {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Not changed: a new voter has not caught up.
    #[error("replica {replica} is {lag_entries} entries behind")]
    Behind {
        /// The new voter.
        replica: ReplicaId,
        /// How many entries it lacks. `u64::MAX` if its progress is unknown.
        lag_entries: u64,
    },
    /// Not changed: another change is in progress, or the change is invalid.
    #[error("membership change rejected: {reason}")]
    Rejected { reason: String },
    /// The change may still take effect. Retry it.
    #[error("outcome unknown: {reason}")]
    Unknown { reason: String },
}
