//! What stops a storage node, or keeps a group from opening.

use anabranch_cluster::NodeError;
use anabranch_consensus::{AppliedRowError, StartError};
use anabranch_store::{ProviderError, StoreError};
use anabranch_types::GroupId;
use tokio::task::JoinError;

/// A group's state on disk cannot be read. Its files stay as they are.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Its applied row is damaged or of a newer build.
    #[error(transparent)]
    Applied(#[from] AppliedRowError),
    /// Its rows are damaged, missing or of a newer build.
    #[error("state rows: {0}")]
    Rows(String),
    /// A snapshot of another replica cannot be opened or put in place.
    #[error(transparent)]
    Home(#[from] ProviderError),
    /// The node is not set up to take snapshots of other replicas.
    #[error("this replica takes no snapshots")]
    NoHome,
}

/// A group could not be hosted.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// Its state cannot be read.
    #[error("group {group}: {source}")]
    Open {
        /// The group.
        group: GroupId,
        /// Why.
        source: OpenError,
    },
    /// Its replica could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// It could not be told its policy.
    #[error("group {group} could not be initialised: {reason}")]
    Init {
        /// The group.
        group: GroupId,
        /// Why.
        reason: String,
    },
}

/// A group's log or state failed while it ran.
#[derive(Debug, thiserror::Error)]
#[error("group {group} stopped: {reason}")]
pub(crate) struct GroupStopped {
    /// The group.
    pub group: GroupId,
    /// Why.
    pub reason: String,
}

/// Only what the engine has proven is damage: for want of a descriptor, or by a disk that was away for a moment, good
/// data cannot be read either.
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

/// Of a look into the store that did not come to its end: what made it panic is still there for the next one.
pub(crate) fn join_failed(error: &JoinError) -> NodeError {
    let reason = error.to_string();
    if error.is_panic() { NodeError::Corrupt { reason } } else { NodeError::Unknown { reason } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinSet;

    #[tokio::test]
    async fn what_is_proven_is_damage_and_the_rest_may_be_asked_again() {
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
        let panicked = anabranch_runtime::blocking::<(), _>(|| panic!("a row that nobody expects")).await;
        assert!(matches!(join_failed(&panicked.expect_err("it panicked")), NodeError::Corrupt { .. }));
        let mut cut_short = JoinSet::new();
        cut_short.spawn(std::future::pending::<()>());
        cut_short.abort_all();
        let cut_short = cut_short.join_next().await.expect("one task").expect_err("it was cut short");
        assert!(matches!(join_failed(&cut_short), NodeError::Unknown { .. }));
    }
}
