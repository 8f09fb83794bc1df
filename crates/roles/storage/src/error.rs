//! Errors of the storage role, and the mapping of store failures to [`NodeError`].

use anabranch_cluster::NodeError;
use anabranch_consensus::{AppliedRowError, StartError};
use anabranch_store::{ProviderError, StoreError};
use anabranch_types::GroupId;
use tokio::task::JoinError;

/// A group's state on disk cannot be read. Its files are left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The applied row is corrupt or from a newer version.
    #[error(transparent)]
    Applied(#[from] AppliedRowError),
    /// The state rows are corrupt, missing or from a newer version.
    #[error("cannot load state rows: {0}")]
    Rows(String),
    /// A snapshot cannot be opened or installed.
    #[error(transparent)]
    Home(#[from] ProviderError),
    /// The replica has no store provider to install snapshots into.
    #[error("this replica cannot install snapshots")]
    NoProvider,
}

/// A group could not be hosted.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// Its state cannot be read.
    #[error("group {group}: {source}")]
    Open { group: GroupId, source: OpenError },
    /// Its replica could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Its log or state is corrupt. Holds the error that this caused.
    #[error(transparent)]
    Corrupt(Box<HostError>),
    /// Its policy could not be set.
    #[error("group {group} could not be initialised: {reason}")]
    Init { group: GroupId, reason: String },
}

/// A group's log or state failed while it ran.
#[derive(Debug, thiserror::Error)]
#[error("group {group} stopped: {reason}")]
pub(crate) struct GroupStopped {
    pub group: GroupId,
    pub reason: String,
}

pub(crate) fn corrupt(reason: impl ToString) -> NodeError {
    NodeError::Corrupt { reason: reason.to_string() }
}

pub(crate) fn unknown(reason: impl ToString) -> NodeError {
    NodeError::Unknown { reason: reason.to_string() }
}

/// Reports corruption only if the engine detected it. Intact data is also unreadable when the process is out of file
/// descriptors or the disk is briefly unavailable.
pub(crate) fn store_failed(error: StoreError) -> NodeError {
    let reason = error.to_string();
    match error {
        StoreError::Corrupt { .. } => NodeError::Corrupt { reason },
        StoreError::UnknownBucket { .. }
        | StoreError::DiskFull { .. }
        | StoreError::Engine { .. }
        | StoreError::Failed { .. } => NodeError::Unknown { reason },
    }
}

/// Maps a store read that did not finish. A panic counts as corruption, because the next read would hit its cause
/// again.
pub(crate) fn join_failed(error: &JoinError) -> NodeError {
    let reason = error.to_string();
    if error.is_panic() { NodeError::Corrupt { reason } } else { NodeError::Unknown { reason } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinSet;

    #[tokio::test]
    async fn only_detected_corruption_is_final_and_other_failures_are_retryable() {
        let reason = || "it broke".to_owned();
        for (error, is_corrupt) in [
            (StoreError::Corrupt { operation: "scan", reason: reason() }, true),
            (StoreError::Engine { operation: "scan", reason: reason() }, false),
            (StoreError::Failed { first: reason() }, false),
            (StoreError::DiskFull { operation: "scan", reason: reason() }, false),
            (StoreError::UnknownBucket { bucket: 1 }, false),
        ] {
            let mapped = store_failed(error);
            assert_eq!(matches!(mapped, NodeError::Corrupt { .. }), is_corrupt, "{mapped}");
        }
        let panicked = anabranch_runtime::blocking::<(), _>(|| panic!("unexpected row")).await;
        assert!(matches!(join_failed(&panicked.expect_err("it panicked")), NodeError::Corrupt { .. }));
        let mut aborted = JoinSet::new();
        aborted.spawn(std::future::pending::<()>());
        aborted.abort_all();
        let aborted = aborted.join_next().await.expect("one task").expect_err("it was aborted");
        assert!(matches!(join_failed(&aborted), NodeError::Unknown { .. }));
    }
}
