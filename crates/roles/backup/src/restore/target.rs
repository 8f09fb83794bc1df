//! The cluster that a restore writes to, and the cancellation of its restore.

use crate::call::{Call, ClusterInfo, LatestRestore, RestoreInfo};
use crate::error::{BackupError, failed, unreadable};
use crate::node::Node;
use anabranch_catalog::LEVEL_MIN;
use anabranch_cluster::{pack, unpack};
use anabranch_types::RequestId;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use std::collections::BTreeSet;

pub(super) struct Target {
    pub cluster: ClusterInfo,
    /// Its pending restore, or else its last one.
    pub latest: Option<LatestRestore>,
    /// The request id of a stream that is being restored. That of a copy identifies its original.
    pub hidden_request: Option<RequestId>,
    /// The cluster's feature level.
    pub level: u16,
}

impl Target {
    pub async fn of(node: &dyn Node) -> Result<Self, BackupError> {
        let (cluster, _) = node.query::<ClusterInfo>(Call::Describe, &[]).await?;
        let (RestoreInfo { latest, .. }, more) = node.query(Call::DescribeRestore, &[]).await?;
        let (level, more) = unpack::<u16>(&more).unwrap_or_default();
        if level < LEVEL_MIN {
            return failed(format!(
                "the cluster is below feature level {LEVEL_MIN}: use the command of its own version"
            ));
        }
        let (request, _) = unpack::<Option<u128>>(&more).map_err(unreadable)?;
        let hidden_request = request.map(RequestId);
        Ok(Target { cluster, latest, hidden_request, level })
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
