//! The errors of the backup commands.

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The location or a setting of its store is invalid. No request was sent.
    #[error("{0}")]
    Settings(String),
    #[error("cannot access {location}: {reason}")]
    Store { location: String, reason: String },
    /// An object of a backup is missing or is not what was written.
    #[error("{object} {fault}: repair it from a copy, or use another backup")]
    Object {
        /// The object's location.
        object: String,
        fault: String,
    },
    /// The cluster failed or rejected a call, or the cluster and the repository do not fit together.
    #[error("{0}")]
    Failed(String),
}

/// The error for data that passed its checksum, or came from a node, and that this version cannot decode.
pub(crate) fn unreadable(error: impl std::fmt::Display) -> BackupError {
    BackupError::Failed(format!("cannot decode backup data: {error}; use the same version as the cluster"))
}
