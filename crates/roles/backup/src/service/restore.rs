//! Serves the calls of `backup restore` and `backup cancel-restore`. The crate's `restore.rs` describes their order.
//!
//! The node keeps nothing between calls. The catalog records the pending restore, and its streams are *hidden* there
//! until it finishes.

use super::{BackupService, CallFailed, PAGE_TIME, rejected};
use crate::call::{Call, LatestRestore, RestoreInfo};
use crate::manifest::time_of;
use anabranch_catalog::{
    AdoptStream, BeginDeleteStreamByUid, BeginRestore, BeginStreamRestore, BorrowTier, CancelRestore, Command,
    FinishRestore, Image, Restore, RestoreError, RestoreStage, Shard, ShardMap, StreamMap, StreamStatus, TokenSecret,
};
use anabranch_cluster::{BackupCall, NewShards, pack, propose};
use anabranch_coordination::{Command as CoordinationCommand, Reply, decode};
use anabranch_queue::{Call as QueueCall, QueueKey};
use anabranch_service::{Principal, RequestContext};
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{AccountId, AttachmentId, ClusterId, GroupId, Region, RequestId, ShardId, StreamName, StreamUid};
use bytes::Bytes;
use futures::future::{select, try_join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The longest id of a backup that the catalog records.
const ID_BYTES_MAX: usize = 128;
/// How long a cancellation deletes streams itself. The controllers delete the rest.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);

fn check_id(backup: &str) -> Result<(), CallFailed> {
    if backup.len() > ID_BYTES_MAX {
        return Err(rejected(format!("the id of a backup has at most {ID_BYTES_MAX} bytes")));
    }
    Ok(())
}

impl BackupService {
    pub(super) async fn serve_restore(&self, call: Call, payload: &Bytes) -> Result<Bytes, CallFailed> {
        match call {
            Call::DescribeRestore => self.describe_restore().await,
            Call::CheckKeys => self.check_keys(&self.image(payload)?).await,
            Call::ImportChunks(uid, shard) => self.import(uid, shard, BackupCall::ImportChunks, payload).await,
            Call::ImportTier(uid, shard) => self.import(uid, shard, BackupCall::ImportTier, payload).await,
            Call::CheckTier(shard) => self.check_tier(shard, payload).await,
            Call::ReadTier(shard, read) => self.call_any_leader(BackupCall::ReadTier(shard, read), payload).await,
            Call::AdoptStream { retention_min } => self.adopt_stream(self.image(payload)?, retention_min).await,
            Call::CancelRestore(generation) => self.cancel_restore(generation).await,
            call => self.serve_without_reply(call, payload).await.map(|()| Bytes::new()),
        }
    }

    async fn serve_without_reply(&self, call: Call, payload: &Bytes) -> Result<(), CallFailed> {
        match call {
            Call::CheckStreams { names, shards, on_demand } => self.check_streams(&names, shards, on_demand).await,
            Call::CheckCopy { original, copy } => self.check_copy(&original, &copy),
            Call::BeginRestore { backup, generation } => self.begin_restore(backup, generation, payload).await,
            Call::BeginStreamRestore { backup, generation, names } => {
                self.begin_stream_restore(backup, generation, &names).await
            }
            Call::ReserveStream { retention_min } => self.reserve_stream(self.image(payload)?, retention_min).await,
            Call::ImportCoordination => self.import_coordination(payload).await,
            Call::ImportQueue(key, shard) => self.import_queue(key, shard, payload).await,
            Call::BorrowTier(uid, sources) => {
                let sources = sources.into_iter().map(|(cluster, stream)| (ClusterId(cluster), stream)).collect();
                self.change_catalog(&BorrowTier { uid, sources }).await.map(drop)
            }
            Call::PauseExpiry(uid, aged_to) => self.pause_expiry(uid, aged_to).await,
            Call::SealShards(uid) => self.seal_shards(uid).await,
            Call::FinishRestore { backup } => self.finish_restore(backup).await,
            _ => Err(rejected("the call is not part of a restore")),
        }
    }

    /// Decodes rows of the catalog from a backup, and gives each queue a new secret, which voids its old receipt
    /// handles.
    fn image(&self, payload: &Bytes) -> Result<Image, CallFailed> {
        let secret = || {
            let mut bytes = [0; 32];
            self.env.random.fill(&mut bytes);
            TokenSecret::new(bytes)
        };
        Image::decode(payload).map(|image| image.with_secrets(secret)).map_err(rejected)
    }

    async fn begin_restore(&self, backup: String, generation: u8, accounts: &Bytes) -> Result<(), CallFailed> {
        check_id(&backup)?;
        let accounts = self.image(accounts)?;
        self.change_catalog(&BeginRestore { backup: backup.clone(), generation, accounts }).await?;
        tracing::info!(backup, "restore has begun; streams and tables are hidden until it finishes");
        Ok(())
    }

    async fn begin_stream_restore(
        &self,
        backup: String,
        generation: u8,
        names: &BTreeSet<String>,
    ) -> Result<(), CallFailed> {
        check_id(&backup)?;
        let streams = self.qualified(names)?;
        self.change_catalog(&BeginStreamRestore { backup: backup.clone(), generation, streams }).await?;
        tracing::info!(backup, streams = names.len(), "restore of chosen streams has begun");
        Ok(())
    }

    async fn reserve_stream(&self, image: Image, retention_min: Duration) -> Result<(), CallFailed> {
        let adopt = AdoptStream { image, retention_min: retention_min.min(RETENTION_MAX) };
        propose(&self.metadata, &adopt).await?.map(drop).map_err(rejected)
    }

    async fn finish_restore(&self, backup: String) -> Result<(), CallFailed> {
        check_id(&backup)?;
        self.resume_expiry().await?;
        self.change_catalog(&FinishRestore { backup: backup.clone() }).await?;
        tracing::info!(backup, "restore has finished");
        Ok(())
    }

    /// Serves the call in `message` only while the restore of `generation` is pending. Otherwise a command that was
    /// paused while its restore was cancelled could act on the next one.
    pub(super) async fn serve_during(&self, generation: u8, message: &Bytes) -> Result<Bytes, CallFailed> {
        let (call, payload) = super::decode_call(message)?;
        let map = self.newest_map().await?;
        let stage = map.restore().filter(|restore| restore.generation == generation).map(|restore| restore.stage);
        let is_retry = stage == Some(RestoreStage::Finished) && matches!(call, Call::FinishRestore { .. });
        if stage != Some(RestoreStage::Importing) && !is_retry {
            return Err(super::restore_ended());
        }
        self.serve_restore(call, &payload).await
    }

    async fn describe_restore(&self) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        let latest = map.restore().map(|restore| LatestRestore {
            backup: restore.backup.clone(),
            generation: restore.generation,
            streams: restore.streams.iter().map(|(_, name)| name.to_string()).collect(),
            is_pending: map.pending_restore().is_some(),
            is_cancelled: matches!(restore.stage, RestoreStage::Cancelling | RestoreStage::Cancelled),
        });
        let level = self.view.load().feature_level;
        let request = map.hidden_streams().next().map(|hidden| hidden.stream.request.0);
        let info = RestoreInfo { restores_streams: true, latest };
        Ok(pack(&info, &pack(&level, &pack(&request, &[]))))
    }

    fn qualified(&self, names: &BTreeSet<String>) -> Result<BTreeSet<(AccountId, StreamName)>, CallFailed> {
        names.iter().map(|name| StreamName::new(name).map(|name| (self.account, name)).map_err(rejected)).collect()
    }

    async fn check_streams(&self, names: &BTreeSet<String>, shards: u32, on_demand: u32) -> Result<(), CallFailed> {
        let map = self.newest_map().await?;
        for (account, name) in self.qualified(names)? {
            match map.stream_named(account, &name).map(|stream| stream.stream.status) {
                None => {}
                Some(StreamStatus::Deleting) => {
                    return Err(CallFailed::Unavailable(format!("stream {name} is still being deleted")));
                }
                Some(_) => return Err(rejected(RestoreError::Exists { name })),
            }
        }

        let (shards_max, on_demand_max) = self.gateway.stream_quotas();
        for (what, wanted, used, limit) in [
            ("open shards", shards, map.open_shard_count(self.account), shards_max),
            ("on-demand streams", on_demand, map.on_demand_count(self.account), on_demand_max),
        ] {
            if wanted > limit.saturating_sub(used) {
                let reason = format!("the restore adds {wanted} {what}, but the account already has {used} of {limit}");
                return Err(rejected(format!("{reason}: delete streams, or raise that quota")));
            }
        }
        Ok(())
    }

    fn check_copy(&self, original: &str, copy: &str) -> Result<(), CallFailed> {
        let name = |name| StreamName::new(name).map_err(rejected);
        let denied = self.gateway.denied_only(&self.context(), &name(original)?, &name(copy)?);
        if denied.is_empty() {
            return Ok(());
        }
        let denied = Vec::from_iter(denied).join(", ");
        Err(rejected(format!(
            "the policies of {denied} deny reads of {original}, but would not cover its copy: add {copy} to each \
             such Deny in the users file, or choose a name that they cover"
        )))
    }

    async fn check_keys(&self, image: &Image) -> Result<Bytes, CallFailed> {
        let map = image.load().map_err(rejected)?;
        for stream in map.streams() {
            for key in stream.data_keys() {
                if let Err(error) = self.kms.unwrap_data_key(&key.wrapped, key.bound_to(stream.stream.uid)).await {
                    return Ok(pack(&Some(error.to_string()), &[]));
                }
            }
        }
        Ok(pack(&None::<String>, &[]))
    }

    /// Returns this node's map, once it has the change.
    pub(super) async fn change_catalog<C: Command<Error = RestoreError>>(
        &self,
        command: &C,
    ) -> Result<Arc<ShardMap>, CallFailed> {
        propose(&self.metadata, command).await?.map_err(rejected)?;
        self.newest_map().await
    }

    /// Adds a hidden stream and creates its shards. Returns its uid here.
    async fn adopt_stream(&self, image: Image, retention_min: Duration) -> Result<Bytes, CallFailed> {
        let source = image.load().map_err(rejected)?;
        let map = self.change_catalog(&AdoptStream { image, retention_min: retention_min.min(RETENTION_MAX) }).await?;
        let mut hidden = map.hidden_streams().map(|hidden| &hidden.stream);
        let found = hidden.find_map(|own| Some((own, &source.stream_named(own.account, &own.name)?.stream)));
        let (adopted, wanted) = found.ok_or_else(super::restore_ended)?;
        // The catalog knows a copy only by its new name, so a second run could fill it from another original. The id of
        // the request that created the original tells them apart.
        if adopted.request != wanted.request {
            let remedy = "use the --stream and --as with which its restore began";
            return Err(rejected(format!("{} is partly restored from another stream: {remedy}", adopted.name)));
        }

        self.create_shards(adopted.uid).await?;
        Ok(pack(&adopted.uid, &[]))
    }

    async fn import_coordination(&self, rows: &[u8]) -> Result<(), CallFailed> {
        let map = self.newest_map().await?;
        let restore = map.restore().filter(|restore| restore.stage == RestoreStage::Importing);
        let generation = restore.ok_or_else(super::restore_ended)?.generation;
        let rows = decode(rows).map_err(rejected)?;

        self.coordinate(CoordinationCommand::Import { generation, map_version: map.version(), rows }).await?;
        // A cancellation may have removed the tables before these rows arrived.
        let map = self.newest_map().await?;
        self.remove_cancelled_tables(&map, generation).await
    }

    /// Only the account and the deadline matter: no caller is authorized, and no ARN is printed.
    fn context(&self) -> RequestContext {
        RequestContext {
            request_id: RequestId(self.env.random.u128()),
            principal: Principal::of_access_key(""),
            account: self.account,
            region: Region::parse("us-east-1").expect("a valid region"),
            deadline: self.deadline(),
            numbering: anabranch_service::Numbering::None,
            spans: std::collections::BTreeMap::new(),
            stream_uid: None,
            outflow: None,
        }
    }

    async fn coordinate(&self, command: CoordinationCommand) -> Result<(), CallFailed> {
        match self.gateway.import_coordination(&self.context(), command).await {
            Ok(Reply::NotImported(reason)) => Err(rejected(format!("cannot restore tables and groups: {reason}"))),
            Ok(_) => Ok(()),
            Err(error) => Err(CallFailed::Unavailable(error.message.into_owned())),
        }
    }

    /// Does nothing unless the restore of `generation` is of the whole cluster and is cancelled. A table counts as
    /// restored if it was created no later than the time in the backup's id.
    async fn remove_cancelled_tables(&self, map: &ShardMap, generation: u8) -> Result<(), CallFailed> {
        let has_tables = |restore: &&Restore| restore.streams.is_empty() && map.coordination_group().is_some();
        let restore = cancelled(map, generation).filter(has_tables);
        let Some(created_until) = restore.and_then(|restore| time_of(&restore.backup)) else { return Ok(()) };
        self.coordinate(CoordinationCommand::RemoveTables(created_until)).await
    }

    /// Removes the restored tables, and then deletes the hidden streams, whose consumer groups go with them. Returns
    /// how many are still being deleted.
    async fn cancel_restore(&self, generation: u8) -> Result<Bytes, CallFailed> {
        let map = self.change_catalog(&CancelRestore { generation, stage: RestoreStage::Cancelling }).await?;
        if map.pending_restore().is_some() {
            self.remove_cancelled_tables(&map, generation).await?;
        }
        let map = self.change_catalog(&CancelRestore { generation, stage: RestoreStage::Cancelled }).await?;
        tracing::info!(generation, "restore is cancelled");

        let uids = deleting(&map, generation);
        let deletions = async {
            for uid in uids {
                let _left_to_the_controllers = propose(&self.metadata, &BeginDeleteStreamByUid { uid }).await;
            }
        };
        select(pin!(deletions), pin!(self.env.sleep(DELETE_TIMEOUT))).await;
        let map = self.newest_map().await?;
        Ok(pack(&(deleting(&map, generation).len() as u64), &[]))
    }

    /// A stream that is being restored, and the restore's generation. The catalog rejects a group split of its shards,
    /// so they stay in the groups that this map names.
    pub(super) async fn hidden_stream(&self, uid: StreamUid) -> Result<(Arc<StreamMap>, u8), CallFailed> {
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
                // This raises the group's generation, so that its new records follow all imported and lost ones.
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

    async fn import(
        &self,
        uid: StreamUid,
        shard: ShardId,
        call: fn(StreamUid, ShardId) -> BackupCall,
        payload: &[u8],
    ) -> Result<Bytes, CallFailed> {
        let (map, _) = self.hidden_stream(uid).await?;
        let group = map.shard(shard).ok_or_else(|| rejected(format!("stream {uid} has no {shard}")))?.group;
        Ok(self.call_group(group, call(uid, shard), payload).await?)
    }

    async fn import_queue(&self, key: QueueKey, shard: ShardId, progress: &[u8]) -> Result<(), CallFailed> {
        let (map, _) = self.hidden_stream(key.stream).await?;
        let known = map.shard(shard).filter(|_| map.attachment(AttachmentId(key.id)).is_some());
        let group = known.ok_or_else(|| rejected(format!("stream {} lacks the queue or {shard}", key.stream)))?.group;
        let progress = anabranch_queue::decode(progress).map_err(rejected)?;
        let call = QueueCall::Import(self.view.load().map.version(), shard, progress);
        self.call_queue(group, call.encode(key)).await?;
        Ok(())
    }

    async fn seal_shards(&self, uid: StreamUid) -> Result<(), CallFailed> {
        let (map, _) = self.hidden_stream(uid).await?;
        let closed: Vec<Shard> = map.shards().iter().filter(|shard| !shard.is_open()).copied().collect();
        self.seal(uid, &closed).await
    }

    pub(super) async fn seal(&self, uid: StreamUid, shards: &[Shard]) -> Result<(), CallFailed> {
        for (group, shards) in by_group(shards) {
            let ids: Arc<[ShardId]> = shards.iter().map(|shard| shard.id).collect();
            let sealed = self.router.call_long_poll(group, self.deadline(), PAGE_TIME, move |node, _| {
                let ids = Arc::clone(&ids);
                async move { node.seal(group, uid, ids).await }
            });
            sealed.await?;
        }
        Ok(())
    }
}

fn cancelled(map: &ShardMap, generation: u8) -> Option<&Restore> {
    let restore = map.restore().filter(|restore| restore.generation == generation);
    restore.filter(|restore| matches!(restore.stage, RestoreStage::Cancelling | RestoreStage::Cancelled))
}

/// The streams of a cancelled restore that are not gone yet.
fn deleting(map: &ShardMap, generation: u8) -> Vec<StreamUid> {
    let Some(restore) = cancelled(map, generation) else { return Vec::new() };
    let streams = map.streams().map(|map| &map.stream).filter(|stream| stream.status == StreamStatus::Deleting);
    streams.filter(|stream| restore.covers(stream.account, &stream.name)).map(|stream| stream.uid).collect()
}

fn by_group(shards: &[Shard]) -> BTreeMap<GroupId, Vec<Shard>> {
    let mut groups: BTreeMap<GroupId, Vec<Shard>> = BTreeMap::new();
    for shard in shards {
        groups.entry(shard.group).or_default().push(*shard);
    }
    groups
}
