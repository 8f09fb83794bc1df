//! Serves the calls of the backup commands on a node, through the leaders of the groups concerned.

mod empty_streams;
mod expiry;
mod export;
mod last_backup;
mod restore;
mod tier;

use crate::call::{Call, ClusterInfo};
use anabranch_catalog::{Image, RestoreStage, ShardMap};
use anabranch_cluster::{BackupCall, MetadataNode, MetadataRouter, NodeError, Router, ViewWatch, pack, unpack};
use anabranch_gateway::AuthorizedGateway;
use anabranch_kms::Kms;
use anabranch_runtime::Env;
use anabranch_types::{AccountId, ClusterId, GroupId, Monotonic, Reason};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// How long a call looks for a group's leader.
const GROUP_TIMEOUT: Duration = Duration::from_secs(20);
/// How much longer than other calls a page may take, because it reads or writes megabytes.
const PAGE_TIME: Duration = Duration::from_secs(8);

/// A call was not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallFailed {
    /// A retry would fail too.
    Rejected(String),
    /// The same, and the command acts on the reason.
    About(Reason, String),
    /// A retry may succeed.
    Unavailable(String),
}

impl From<NodeError> for CallFailed {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::Corrupt { .. } | NodeError::NoSuchShard { .. } => CallFailed::Rejected(error.to_string()),
            NodeError::Unavailable(cause) => CallFailed::Unavailable(cause.to_string()),
            _ => CallFailed::Unavailable(error.to_string()),
        }
    }
}

fn rejected(reason: impl ToString) -> CallFailed {
    CallFailed::Rejected(reason.to_string())
}

fn decode_call(message: &Bytes) -> Result<(Call, Bytes), CallFailed> {
    unpack(message).map_err(|error| CallFailed::About(Reason::UnknownCall, error.to_string()))
}

fn restore_ended() -> CallFailed {
    CallFailed::About(Reason::RestoreEnded, crate::call::RESTORE_ENDED.to_owned())
}

/// The parts of a node that backups use. Any node serves them, whatever its roles.
pub struct BackupService {
    pub cluster: ClusterId,
    /// The account that the node serves.
    pub account: AccountId,
    /// The node's view of the catalog.
    pub view: ViewWatch,
    /// Reaches the leaders of data groups.
    pub router: Router,
    /// Reaches the catalog's leader.
    pub metadata: MetadataRouter,
    /// Writes to the coordination group.
    pub gateway: Arc<AuthorizedGateway>,
    pub kms: Arc<dyn Kms>,
    pub env: Env,
}

impl BackupService {
    /// Serves one encoded call of an operator.
    pub fn serve<'a>(&'a self, message: &'a Bytes) -> BoxFuture<'a, Result<Bytes, CallFailed>> {
        // Boxed, so that this crate compiles the call and not the server crate.
        Box::pin(self.dispatch(message))
    }

    /// Names an encoded call for the audit log. `None` for the many calls that only copy data.
    pub fn describe_call(message: &Bytes) -> Option<String> {
        let (mut call, payload) = unpack::<Call>(message).ok()?;
        if let Call::During(_) = call {
            call = unpack::<Call>(&payload).ok()?.0;
        }
        match call {
            Call::ExportAges
            | Call::PauseExpiry(..)
            | Call::ExportCoordination { .. }
            | Call::ExportQueue(..)
            | Call::ExportReadable(..)
            | Call::ExportStream(_)
            | Call::UnlessDown
            | Call::ImportChunks(..)
            | Call::ImportCoordination
            | Call::CheckTier(_)
            | Call::ReadTier(..)
            | Call::ExportTier(..)
            | Call::ImportTier(..)
            | Call::ImportQueue(..) => None,
            call => Some(format!("{call:?}")),
        }
    }

    async fn dispatch(&self, message: &Bytes) -> Result<Bytes, CallFailed> {
        let (call, payload) = decode_call(message)?;
        match call {
            Call::Describe => self.describe().await,
            Call::ExportCoordination { snapshot, offset } => self.export_coordination(snapshot, offset).await,
            Call::ExportStream(uid) => self.export_stream(uid).await,
            Call::ExportReadable(uid, shard, from) => self.export_readable(uid, shard, from).await,
            Call::ExportQueue(key, shard) => self.export_queue(key, shard).await,
            Call::ExportTier(uid, shard) => self.export_tier(uid, shard).await,
            Call::ExportAges => self.export_ages().await,
            Call::ListLenders => self.list_lenders().await,
            Call::ReserveTier => self.call_any_leader(BackupCall::ReserveTier, &[]).await,
            Call::AdoptTier => self.adopt_tier().await,
            Call::RecordBackup(age) => self.record_backup(age, &payload).await,
            Call::UnlessDown => self.export_unless_down(&payload).await,
            Call::RemoveEmptyStreams { is_check } => self.remove_empty_streams(is_check, &payload).await,
            Call::During(generation) => self.serve_during(generation, &payload).await,
            call => self.serve_restore(call, &payload).await,
        }
    }

    /// A map with every change that was acknowledged before this call.
    async fn newest_map(&self) -> Result<Arc<ShardMap>, CallFailed> {
        self.metadata.version().await?;
        Ok(Arc::clone(&self.view.load().map))
    }

    /// Finds something in the map. Refreshes the view before it returns `None`.
    async fn find<T>(&self, look: impl Fn(&ShardMap) -> Option<T>) -> Result<Option<T>, CallFailed> {
        let found = look(&self.view.load().map);
        if found.is_some() {
            return Ok(found);
        }
        let map = self.newest_map().await?;
        Ok(look(&map))
    }

    fn deadline(&self) -> Monotonic {
        self.env.clock.monotonic() + GROUP_TIMEOUT
    }

    async fn call_group(&self, group: GroupId, call: BackupCall, payload: &[u8]) -> Result<Bytes, NodeError> {
        let message = pack(&call, payload);
        let called = self.router.call_write(group, self.deadline(), message.len(), move |node, _| {
            let message = message.clone();
            async move { node.backup(group, message).await }
        });
        called.await
    }

    async fn call_queue(&self, group: GroupId, message: Bytes) -> Result<Bytes, NodeError> {
        let called = self.router.call_long_poll(group, self.deadline(), PAGE_TIME, move |node, _| {
            let message = message.clone();
            async move { node.queue(group, message, false).await }
        });
        called.await
    }

    async fn describe(&self) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        let cluster = ClusterInfo {
            id: self.cluster.0,
            account: self.account.to_string(),
            generation: map.generation(),
            restored_from: (map.restore())
                .filter(|restore| restore.stage != RestoreStage::Cancelled || !restore.streams.is_empty())
                .map(|restore| restore.backup.clone()),
            is_restoring: map.is_restoring(),
            streams: map.streams().map(|stream| stream.stream.uid).collect(),
        };
        Ok(pack(&cluster, &Image::of_accounts(&map).encode()))
    }
}
