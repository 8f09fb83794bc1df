//! The cluster that a restore writes to, and the cancellation of its restore.

use crate::call::{Call, ClusterInfo, LatestRestore, RestoreInfo};
use crate::error::{BackupError, failed};
use crate::node::Node;
use anabranch_catalog::{STREAM_COPY_LEVEL, STREAM_RESTORE_LEVEL, UPGRADE_ADVICE};
use anabranch_cluster::{pack, unpack};
use anabranch_types::RequestId;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use std::collections::BTreeSet;

pub(super) struct Target {
    pub cluster: ClusterInfo,
    /// Whether its feature level allows a restore of chosen streams. That level also lets it assign new uids to
    /// streams, cancel a restore, and serve [`During`].
    pub can_restore_streams: bool,
    /// Its pending restore, or else its last one.
    pub latest: Option<LatestRestore>,
    /// The request id of a stream that is being restored. That of a copy identifies its original.
    pub hidden_request: Option<RequestId>,
    /// The cluster's feature level, or 0 if its node is too old to report it.
    pub level: u16,
}

impl Target {
    pub async fn of(node: &dyn Node) -> Result<Self, BackupError> {
        let (cluster, _) = node.query::<ClusterInfo>(Call::Describe, &[]).await?;
        let (RestoreInfo { restores_streams, latest }, more) = match node.query(Call::DescribeRestore, &[]).await {
            Ok(reply) => reply,
            Err(BackupError::UnknownCall(_)) => {
                let generation = cluster.generation;
                let is_pending = cluster.is_restoring;
                let latest = |backup| LatestRestore { backup, generation, is_pending, ..LatestRestore::default() };
                let latest = cluster.restored_from.clone().map(latest);
                (RestoreInfo { restores_streams: false, latest }, Bytes::new())
            }
            Err(error) => return Err(error),
        };

        // Older nodes send neither value.
        let (level, more) = unpack::<u16>(&more).unwrap_or_default();
        let (request, _) = unpack::<Option<u128>>(&more).unwrap_or_default();
        let hidden_request = request.map(RequestId);
        Ok(Target { cluster, can_restore_streams: restores_streams, latest, hidden_request, level })
    }

    /// The restore that has begun, and is neither finished nor wholly cancelled.
    pub fn pending(&self) -> Option<&LatestRestore> {
        self.latest.as_ref().filter(|latest| latest.is_pending)
    }

    /// Whether the latest restore was of this backup and these streams, and has finished.
    pub fn has_restored(&self, backup: &str, streams: &BTreeSet<String>) -> bool {
        let finished = self.latest.as_ref().filter(|latest| !latest.is_pending && !latest.is_cancelled);
        finished.is_some_and(|latest| latest.backup == backup && latest.streams == *streams)
    }

    pub fn check_copy_level(&self) -> Result<(), BackupError> {
        if self.level >= STREAM_COPY_LEVEL {
            return Ok(());
        }
        failed(format!("--as needs feature level {STREAM_COPY_LEVEL}: {UPGRADE_ADVICE}"))
    }

    pub fn check_level(&self, what: &str) -> Result<(), BackupError> {
        if self.can_restore_streams {
            return Ok(());
        }
        failed(format!("{what} needs feature level {STREAM_RESTORE_LEVEL}: {UPGRADE_ADVICE}"))
    }
}

/// A node that serves calls only until the restore of `generation` has ended.
pub(super) struct During<'a> {
    pub node: &'a dyn Node,
    pub generation: u8,
}

impl Node for During<'_> {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        self.node.call(pack(&Call::During(self.generation), &message))
    }
}

/// A cancelled restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Cancelled {
    /// The id of its backup.
    pub id: String,
    /// Its chosen streams. Empty if it was of the whole cluster.
    pub chosen_streams: BTreeSet<String>,
    /// How many of its streams the cluster is still deleting.
    pub deleting_streams: u64,
}

/// Undoes the cluster's unfinished restore. It needs no location, and can be repeated.
///
/// # Errors
/// [`BackupError`], also if the latest restore has finished.
pub fn cancel_restore(node: &dyn Node) -> LocalBoxFuture<'_, Result<Cancelled, BackupError>> {
    Box::pin(async move {
        let target = Target::of(node).await?;
        target.check_level("cancelling a restore")?;
        match target.latest {
            None => failed("no restore is in progress"),
            Some(LatestRestore { backup, is_pending: false, is_cancelled: false, .. }) => failed(format!(
                "no restore is in progress: that of backup {backup} has finished, and `anabranch stream delete` \
                 deletes its streams"
            )),
            Some(LatestRestore { backup, generation, streams, .. }) => {
                let (deleting_streams, _) = node.query(Call::CancelRestore(generation), &[]).await?;
                Ok(Cancelled { id: backup, chosen_streams: streams, deleting_streams })
            }
        }
    })
}
