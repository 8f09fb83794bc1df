//! The errors of the backup commands.

use crate::call::RESTORE_ENDED;
use anabranch_types::Reason;

/// A backup command failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The location or a setting of its store is invalid. No request was sent.
    #[error("{0}")]
    Settings(String),
    #[error("cannot access {location}: {reason}")]
    Store { location: String, reason: String },
    /// An object of a backup is not what was written. The command that meets it adds the remedy.
    #[error("{object} {fault}")]
    Object { object: String, fault: Fault },
    /// The location belongs to another cluster, so repeating the command cannot help.
    #[error("{0}")]
    NotOwner(String),
    /// The node's version does not know the call, or replies in a form that this version does not know.
    #[error("{0}; use the command of the cluster's version")]
    UnknownCall(String),
    /// The restore of the call is no longer pending.
    #[error("{0}")]
    RestoreEnded(String),
    /// The call needs a replication group that has no majority. A backup continues without that part.
    #[error("a replication group has no majority: see `anabranch health`")]
    NoMajority,
    /// The cluster failed or rejected a call, or the cluster and the repository do not fit together.
    #[error("{0}")]
    Failed(String),
}

impl BackupError {
    /// Classifies the error of a call. A node of 0.7.0 sends no reason, and so only its message has the cause.
    pub fn of_call(reason: Option<Reason>, message: String) -> Self {
        match reason {
            Some(Reason::UnknownCall) => BackupError::UnknownCall(message),
            Some(Reason::RestoreEnded) => BackupError::RestoreEnded(message),
            None if message.contains("malformed or too new") => BackupError::UnknownCall(message),
            None if message.contains(RESTORE_ENDED) => BackupError::RestoreEnded(message),
            _ => BackupError::Failed(message),
        }
    }
}

/// What is wrong with an object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    #[error("is missing")]
    Missing,
    #[error("is corrupt ({0})")]
    Corrupt(String),
    #[error("is corrupt or too new: it has format version {0}, which this build cannot read")]
    Version(u8),
}

pub(crate) fn failed<T>(reason: impl Into<String>) -> Result<T, BackupError> {
    Err(BackupError::Failed(reason.into()))
}

/// The error for data that passed its checksum, or came from a node, and that this version cannot decode.
pub(crate) fn unreadable(error: impl std::fmt::Display) -> BackupError {
    BackupError::Failed(format!("cannot decode backup data: {error}; use the same version as the cluster"))
}

/// Separates a fault of one object, which a command may survive, from a failure of the store.
pub(crate) fn survivable<T>(result: Result<T, BackupError>) -> Result<Result<T, Fault>, BackupError> {
    match result {
        Err(BackupError::Object { fault, .. }) => Ok(Err(fault)),
        other => other.map(Ok),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rejections_of_the_last_release_and_of_this_one_have_their_causes() {
        let cause = |message: &str| BackupError::of_call(None, message.to_owned());
        let released = "corrupt: a backup message is malformed or too new: Serde Deserialization Error";
        let own = anabranch_cluster::unpack::<crate::call::Call>(&vec![127].into()).unwrap_err();
        assert!(matches!(cause(&own.to_string()), BackupError::UnknownCall(_)));
        assert!(matches!(cause(released), BackupError::UnknownCall(_)));
        assert!(matches!(
            cause("another command has finished or cancelled this restore"),
            BackupError::RestoreEnded(_)
        ));
        assert!(matches!(
            BackupError::of_call(Some(Reason::RestoreEnded), String::new()),
            BackupError::RestoreEnded(_)
        ));
        assert!(matches!(cause("no data group is available"), BackupError::Failed(_)));
    }
}
