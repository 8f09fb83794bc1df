//! Serves the calls that read the cluster for a backup.

use super::{BackupService, CallFailed, rejected};
use crate::call::{Call, best_page};
use anabranch_catalog::{Image, RESTORE_REMEDY, RoundStage, ShardMap, StreamMap, StreamStatus};
use anabranch_cluster::{
    BackupCall, ChunkPage, ClusterView, MetadataNode, NodeError, ReadablePage, ShardKey, pack, unpack,
};
use anabranch_coordination::{Snapshot, encode};
use anabranch_queue::{Call as QueueCall, QueueKey, ShardProgress};
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, GroupId, NodeId, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::{Either, select, try_join_all};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long an export waits for a reshard that is sealing its parents. That normally takes milliseconds.
const SEALING_TIMEOUT: Duration = Duration::from_secs(10);
/// Long, because a replica behind a slow link may have the only intact copy. A call to a silent node fails sooner.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(120);

impl BackupService {
    pub(super) async fn export_unless_down(&self, message: &Bytes) -> Result<Bytes, CallFailed> {
        let (call, _) = unpack::<Call>(message)?;
        if is_blocked(&call, &self.view.load().map).is_none() {
            return Err(rejected("the call is not an export"));
        }
        let blocked = pin!(self.view.wait(|view| is_blocked(&call, &view.map) == Some(true)));
        if let Either::Right((reply, _)) = select(blocked, self.serve(message)).await {
            return Ok(pack(&true, &reply?));
        }
        let Call::ExportStream(uid) = call else { return Ok(pack(&false, &[])) };
        let map = self.newest_map().await?;
        Ok(pack(&false, &image_reply(&map, uid)))
    }

    pub(super) async fn export_coordination(&self, snapshot: u128, offset: u64) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        if map.is_restoring() {
            return Err(rejected(format!("a restore is in progress; if it has stopped, {RESTORE_REMEDY}")));
        }
        let Some(group) = map.coordination_group() else {
            let empty = encode(&Snapshot::default());
            return Ok(pack(&Some(empty.len() as u64), &empty));
        };
        Ok(self.call_group(group, BackupCall::ExportCoordination { snapshot, offset }, &[]).await?)
    }

    /// An image omits a pending reshard. So this waits for one that may have sealed its parents, whose end a consumer
    /// may already have checkpointed. Rounds that begin after this call are younger than the backup's checkpoints.
    pub(super) async fn export_stream(&self, uid: StreamUid) -> Result<Bytes, CallFailed> {
        let version = self.metadata.version().await?;
        let is_settled = move |view: &ClusterView| {
            let round = served(&view.map, uid).and_then(|stream| stream.round());
            round.is_none_or(|round| round.stage != RoundStage::Sealing || round.id > version)
        };
        let view = self.view.wait_within(SEALING_TIMEOUT, is_settled).await;
        let view = view.ok_or_else(|| CallFailed::Unavailable(format!("stream {uid} is being resharded")))?;
        Ok(image_reply(&view.map, uid))
    }

    /// The inner result is that of the shard's leader.
    pub(super) async fn export_chunks(
        &self,
        uid: StreamUid,
        shard: ShardId,
        from: Counter,
    ) -> Result<Result<Bytes, NodeError>, CallFailed> {
        let gone = ChunkPage { next: Counter::END, tip: Counter::END, visible_from: Timestamp::from_millis(u64::MAX) };
        let Some(group) = self.find(move |map| group_of(map, uid, shard)).await? else {
            return Ok(Ok(pack(&gone, &[])));
        };
        let export = |group| self.call_group(group, BackupCall::ExportChunks(uid, shard, from), &[]);
        let key = ShardKey { stream: uid, shard };
        let exported = self.view.follow_shard(&self.env, key, group, self.deadline(), export).await;
        if matches!(exported, Err(NodeError::NoSuchShard { .. })) {
            let map = self.newest_map().await?;
            if group_of(&map, uid, shard).is_none() {
                return Ok(Ok(pack(&gone, &[])));
            }
        }
        Ok(exported.and_then(|reply| {
            let (page, chunks) = unpack::<ChunkPage>(&reply)?;
            Ok(pack(&page, &expand(chunks)?))
        }))
    }

    pub(super) async fn export_queue(&self, key: QueueKey, shard: ShardId) -> Result<Bytes, CallFailed> {
        if let Some(group) = self.find(move |map| group_of(map, key.stream, shard)).await? {
            let export = move |group| self.call_queue(group, QueueCall::Export(shard).encode(key));
            let shard = ShardKey { stream: key.stream, shard };
            match self.view.follow_shard(&self.env, shard, group, self.deadline(), export).await {
                Err(NodeError::NoSuchShard { .. }) if self.view.group_of(shard).is_none() => {}
                exported => return Ok(exported?),
            }
        }
        Ok(anabranch_queue::encode(&None::<ShardProgress>).into())
    }

    /// If the leader finds corruption, this queries every member. They may be corrupt in different places.
    pub(super) async fn export_readable(
        &self,
        uid: StreamUid,
        shard: ShardId,
        from: Counter,
    ) -> Result<Bytes, CallFailed> {
        let corruption = match self.export_chunks(uid, shard, from).await? {
            Err(error @ NodeError::Corrupt { .. }) => error,
            exported => {
                let (page, chunks) = unpack::<ChunkPage>(&exported?)?;
                return Ok(pack(&ReadablePage::from(page), &chunks));
            }
        };

        let map = self.newest_map().await?;
        let group = group_of(&map, uid, shard).and_then(|group| map.group(group)).ok_or(corruption.clone())?;
        let id = group.id;
        let call = BackupCall::ExportReadable(uid, shard, from);
        let nodes: Vec<NodeId> = group.members().map(|member| member.node).collect();
        let calls: Vec<_> = nodes.into_iter().map(|node| self.read_replica(node, id, call)).collect();
        let pages: Vec<_> = try_join_all(calls).await?.into_iter().flatten().collect();

        // The leader has the highest tip, which is above every acknowledged record.
        let tip = pages.iter().map(|(read, _)| read.page.tip).max().unwrap_or(from);
        let (mut read, chunks) = best_page(from, pages).ok_or(corruption)?;
        read.page.tip = tip;
        Ok(pack(&read, &expand(chunks)?))
    }

    /// Returns `None` if the node is down or busy. Fails if the shard has just moved, so that the
    /// caller retries instead of recording a gap.
    async fn read_replica(
        &self,
        node: NodeId,
        group: GroupId,
        call: BackupCall,
    ) -> Result<Option<(ReadablePage, Bytes)>, NodeError> {
        let Some(node) = self.router.node(node) else { return Ok(None) };
        match select(node.backup(group, pack(&call, &[])), pin!(self.env.sleep(REPLICA_TIMEOUT))).await {
            Either::Left((Ok(reply), _)) => Ok(unpack(&reply).ok()),
            Either::Left((Err(error @ NodeError::Moved { .. }), _)) => Err(error),
            _ => Ok(None),
        }
    }
}

/// Whether `call` waits for a group without a majority. `None` if it is not an export.
fn is_blocked(call: &Call, map: &ShardMap) -> Option<bool> {
    let is_down = |group| !map.is_available(group);
    Some(match *call {
        Call::ExportCoordination { .. } => !map.is_restoring() && map.coordination_group().is_some_and(is_down),
        Call::ExportReadable(uid, shard, _)
        | Call::ExportTier(uid, shard)
        | Call::ExportQueue(QueueKey { stream: uid, .. }, shard) => group_of(map, uid, shard).is_some_and(is_down),
        Call::ExportStream(uid) => served(map, uid).is_some_and(|stream| {
            stream.round().is_some_and(|round| round.stage == RoundStage::Sealing)
                && stream.shards().iter().any(|shard| is_down(shard.group))
        }),
        _ => return None,
    })
}

fn image_reply(map: &ShardMap, uid: StreamUid) -> Bytes {
    let image = served(map, uid).map(|stream| Image::of_stream(stream).encode());
    pack(&image.is_some(), &image.unwrap_or_default())
}

/// A backup has no compressed chunks, so that older builds can write, verify and restore it.
fn expand(chunks: Bytes) -> Result<Bytes, NodeError> {
    StoredChunk::expand_list(chunks).map_err(|error| NodeError::Corrupt { reason: error.to_string() })
}

pub(super) fn group_of(map: &ShardMap, uid: StreamUid, shard: ShardId) -> Option<GroupId> {
    Some(served(map, uid)?.shard(shard)?.group)
}

/// The stream, unless it is being created or deleted.
fn served(map: &ShardMap, uid: StreamUid) -> Option<&Arc<StreamMap>> {
    map.stream(uid).filter(|stream| matches!(stream.stream.status, StreamStatus::Active | StreamStatus::Updating))
}
