//! Serves the calls of the backup commands on a node, through the leaders of the groups concerned.

use crate::call::{Call, ClusterInfo};
use anabranch_api::{Principal, RequestContext};
use anabranch_catalog::{
    BACKUP_LEVEL, BeginRestore, Command, FinishRestore, Image, RestoreError, RestoreStream, RoundStage, Shard,
    ShardMap, StreamMap, StreamStatus,
};
use anabranch_cluster::{
    BackupCall, ChunkPage, ClusterView, MetadataNode, MetadataRouter, NewShards, NodeError, Router, ViewWatch, pack,
    propose, unpack,
};
use anabranch_coordination::{Command as CoordinationCommand, Reply, Snapshot, decode, encode};
use anabranch_gateway::AuthorizedGateway;
use anabranch_kms::Kms;
use anabranch_runtime::Env;
use anabranch_types::{AccountId, ClusterId, Counter, GroupId, Region, RequestId, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a call looks for a group's leader.
const GROUP_TIMEOUT: Duration = Duration::from_secs(20);
/// How much longer than other calls a page may take, because it reads or writes megabytes.
const PAGE_TIME: Duration = Duration::from_secs(8);
/// How long an export waits for a reshard that is sealing its parents. That normally takes milliseconds.
const SEALING_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest id of a backup that the catalog records.
const ID_BYTES_MAX: usize = 128;

/// A call was not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallFailed {
    /// A retry would fail too.
    Rejected(String),
    /// A retry may succeed.
    Unavailable(String),
}

impl From<NodeError> for CallFailed {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::Corrupt { .. } | NodeError::NoSuchShard { .. } => CallFailed::Rejected(error.to_string()),
            NodeError::Unavailable { reason } => CallFailed::Unavailable(reason),
            _ => CallFailed::Unavailable(error.to_string()),
        }
    }
}

fn rejected(reason: impl ToString) -> CallFailed {
    CallFailed::Rejected(reason.to_string())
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

    async fn dispatch(&self, message: &Bytes) -> Result<Bytes, CallFailed> {
        let level = self.view.load().feature_level;
        if level < BACKUP_LEVEL {
            let reason = format!("the cluster is at feature level {level}, and backups need {BACKUP_LEVEL}");
            return Err(rejected(format!("{reason}: upgrade all nodes")));
        }
        let (call, payload) = unpack::<Call>(message)?;
        let image = || Image::decode(&payload).map_err(rejected);
        match call {
            Call::Describe => return self.describe().await,
            Call::ExportCoordination { snapshot, offset } => return self.export_coordination(snapshot, offset).await,
            Call::ExportStream(uid) => return self.export_stream(uid).await,
            Call::ExportChunks(uid, shard, from) => return self.export_chunks(uid, shard, from).await,
            Call::ImportChunks(uid, shard) => return self.import_chunks(uid, shard, &payload).await,
            Call::CheckKeys => return self.check_keys(&image()?).await,
            Call::BeginRestore { backup, .. } | Call::FinishRestore { backup } if backup.len() > ID_BYTES_MAX => {
                return Err(rejected(format!("the id of a backup has at most {ID_BYTES_MAX} bytes")));
            }
            Call::BeginRestore { backup, generation } => {
                self.change_catalog(&BeginRestore { backup: backup.clone(), generation, accounts: image()? }).await?;
                tracing::info!(backup, "restore has begun; streams and tables are hidden until it finishes");
            }
            Call::ImportCoordination => self.import_coordination(&payload).await?,
            Call::RestoreStream { stream, retention_min } => {
                let retention_min = retention_min.min(anabranch_types::limits::RETENTION_MAX);
                self.change_catalog(&RestoreStream { image: image()?, retention_min }).await?;
                self.create_shards(stream).await?;
            }
            Call::SealShards(uid) => self.seal_shards(uid).await?,
            Call::FinishRestore { backup } => {
                self.change_catalog(&FinishRestore { backup: backup.clone() }).await?;
                tracing::info!(backup, "restore has finished");
            }
        }
        Ok(Bytes::new())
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

    fn deadline(&self) -> Duration {
        self.env.clock.monotonic() + GROUP_TIMEOUT
    }

    async fn call_group(&self, group: GroupId, call: BackupCall, payload: &[u8]) -> Result<Bytes, NodeError> {
        let message = pack(&call, payload);
        let called = self.router.call_long_poll(group, self.deadline(), PAGE_TIME, move |node, _| {
            let message = message.clone();
            async move { node.backup(group, message).await }
        });
        called.await
    }

    async fn describe(&self) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        let cluster = ClusterInfo {
            id: self.cluster.0,
            account: self.account.to_string(),
            generation: map.restore().map_or(0, |restore| restore.generation),
            restored_from: map.restore().map(|restore| restore.backup.clone()),
            is_restoring: map.is_restoring(),
            streams: map.streams().map(|stream| stream.stream.uid).collect(),
        };
        Ok(pack(&cluster, &Image::of_accounts(&map).encode()))
    }

    async fn export_coordination(&self, snapshot: u128, offset: u64) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        if map.is_restoring() {
            return Err(rejected("a restore is in progress: finish it first"));
        }
        let Some(group) = map.coordination_group() else {
            let empty = encode(&Snapshot::default());
            return Ok(pack(&Some(empty.len() as u64), &empty));
        };
        Ok(self.call_group(group, BackupCall::ExportCoordination { snapshot, offset }, &[]).await?)
    }

    /// An image omits a pending reshard. So this waits for one that may have sealed its parents, whose end a consumer
    /// may already have checkpointed. Rounds that begin after this call are younger than the backup's checkpoints.
    async fn export_stream(&self, uid: StreamUid) -> Result<Bytes, CallFailed> {
        let version = self.metadata.version().await?;
        let is_settled = move |view: &ClusterView| {
            let round = served(&view.map, uid).and_then(|stream| stream.round());
            round.is_none_or(|round| round.stage != RoundStage::Sealing || round.id > version)
        };
        let view = self.view.wait_within(SEALING_TIMEOUT, is_settled).await;
        let view = view.ok_or_else(|| CallFailed::Unavailable(format!("stream {uid} is being resharded")))?;
        let image = served(&view.map, uid).map(|stream| Image::of_stream(stream).encode());
        Ok(pack(&image.is_some(), &image.unwrap_or_default()))
    }

    async fn export_chunks(&self, uid: StreamUid, shard: ShardId, from: Counter) -> Result<Bytes, CallFailed> {
        let group_in = move |map: &ShardMap| Some(served(map, uid)?.shard(shard)?.group);
        let gone = ChunkPage { next: Counter::END, tip: Counter::END, visible_from: Timestamp::from_millis(u64::MAX) };
        let Some(group) = self.find(group_in).await? else { return Ok(pack(&gone, &[])) };
        let exported = self.call_group(group, BackupCall::ExportChunks(uid, shard, from), &[]).await;
        if matches!(exported, Err(NodeError::NoSuchShard { .. })) {
            let map = self.newest_map().await?;
            if group_in(&map).is_none() {
                return Ok(pack(&gone, &[]));
            }
        }
        Ok(exported?)
    }

    async fn check_keys(&self, image: &Image) -> Result<Bytes, CallFailed> {
        let map = image.load().map_err(rejected)?;
        for stream in map.streams() {
            for key in stream.data_keys() {
                if let Err(error) = self.kms.unwrap_data_key(&key.wrapped, stream.stream.uid).await {
                    return Ok(pack(&Some(error.to_string()), &[]));
                }
            }
        }
        Ok(pack(&None::<String>, &[]))
    }

    /// Returns once this node's view has the change.
    async fn change_catalog<C: Command<Error = RestoreError>>(&self, command: &C) -> Result<(), CallFailed> {
        propose(&self.metadata, command).await?.map_err(rejected)?;
        self.newest_map().await.map(drop)
    }

    async fn import_coordination(&self, rows: &[u8]) -> Result<(), CallFailed> {
        let map = self.newest_map().await?;
        let restore = map.restore().filter(|_| map.is_restoring());
        let generation = restore.ok_or_else(|| rejected("no restore is in progress"))?.generation;
        let rows = decode(rows).map_err(rejected)?;
        // Only the deadline matters: nothing is authorized, and no ARN is printed.
        let context = RequestContext {
            request_id: RequestId(self.env.random.u128()),
            principal: Principal::of_access_key(""),
            account: self.account,
            region: Region::parse("us-east-1").expect("a valid region"),
            deadline: self.deadline(),
        };
        let import = CoordinationCommand::Import { generation, map_version: map.version(), rows };
        match self.gateway.import_coordination(&context, import).await {
            Ok(Reply::NotImported(reason)) => Err(rejected(format!("cannot restore tables and groups: {reason}"))),
            Ok(_) => Ok(()),
            Err(error) => Err(CallFailed::Unavailable(error.message.into_owned())),
        }
    }

    /// A stream that is being restored, and the restore's generation.
    async fn hidden_stream(&self, uid: StreamUid) -> Result<(Arc<StreamMap>, u8), CallFailed> {
        let look = move |map: &ShardMap| Some((Arc::clone(map.hidden_stream(uid)?), map.restore()?.generation));
        self.find(look).await?.ok_or_else(|| rejected(format!("stream {uid} is not being restored")))
    }

    async fn create_shards(&self, uid: StreamUid) -> Result<(), CallFailed> {
        let (map, generation) = self.hidden_stream(uid).await?;
        let mut creations = Vec::new();
        for (group, shards) in by_group(map.shards()) {
            let new = Arc::new(NewShards {
                stream: uid,
                account: map.stream.account,
                name: map.stream.name.clone(),
                retention: map.stream.retention,
                shards,
                retention_change: map.stream.retention_changes.last,
            });
            creations.push(async move {
                self.call_group(group, BackupCall::PrepareImport(uid, generation), &[]).await?;
                let created = self.router.call(group, self.deadline(), move |node| {
                    let new = Arc::clone(&new);
                    async move { node.create_shards(group, new).await }
                });
                created.await
            });
        }
        try_join_all(creations).await?;
        Ok(())
    }

    async fn import_chunks(&self, uid: StreamUid, shard: ShardId, chunks: &[u8]) -> Result<Bytes, CallFailed> {
        let (map, _) = self.hidden_stream(uid).await?;
        let group = map.shard(shard).ok_or_else(|| rejected(format!("stream {uid} has no {shard}")))?.group;
        Ok(self.call_group(group, BackupCall::ImportChunks(uid, shard), chunks).await?)
    }

    async fn seal_shards(&self, uid: StreamUid) -> Result<(), CallFailed> {
        let (map, _) = self.hidden_stream(uid).await?;
        for (group, shards) in by_group(map.shards()) {
            let closed: Arc<[ShardId]> = shards.iter().filter(|shard| !shard.is_open()).map(|shard| shard.id).collect();
            if closed.is_empty() {
                continue;
            }
            let sealed = self.router.call_long_poll(group, self.deadline(), PAGE_TIME, move |node, _| {
                let closed = Arc::clone(&closed);
                async move { node.seal(group, uid, closed).await }
            });
            sealed.await?;
        }
        Ok(())
    }
}

/// The stream, unless it is being created or deleted.
fn served(map: &ShardMap, uid: StreamUid) -> Option<&Arc<StreamMap>> {
    map.stream(uid).filter(|stream| matches!(stream.stream.status, StreamStatus::Active | StreamStatus::Updating))
}

fn by_group(shards: &[Shard]) -> BTreeMap<GroupId, Vec<Shard>> {
    let mut groups: BTreeMap<GroupId, Vec<Shard>> = BTreeMap::new();
    for shard in shards {
        groups.entry(shard.group).or_default().push(*shard);
    }
    groups
}
