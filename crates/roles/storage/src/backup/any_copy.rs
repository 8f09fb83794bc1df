//! Exports a page of chunks from this replica, or from another one if they are corrupt here.

use super::export_local;
use crate::error::corrupt;
use crate::local_replica::LocalReplica;
use anabranch_cluster::{
    Attempt, BackupCall, ChunkPage, NodeError, ReadRequest, ReadablePage, ShardKey, call_within, pack, unpack,
};
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, Timestamp};
use std::time::Duration;

const REPLICA_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn read_page(
    replica: &LocalReplica,
    key: ShardKey,
    from: Counter,
) -> Result<(ReadablePage, Vec<StoredChunk>), NodeError> {
    match export_local(replica, key, from).await {
        Ok((page, list)) => Ok((page.into(), StoredChunk::read_list(&list).map_err(corrupt)?)),
        Err(NodeError::Corrupt { reason }) => export_any_copy(replica, key, from, &reason).await,
        Err(error) => Err(error),
    }
}

/// A range is a gap only if every voter has found it corrupt. One that is silent or lags may still have a good copy.
async fn export_any_copy(
    replica: &LocalReplica,
    key: ShardKey,
    from: Counter,
    reason: &str,
) -> Result<(ReadablePage, Vec<StoredChunk>), NodeError> {
    let router = replica.router().ok_or_else(|| NodeError::unavailable("the replica is stopping"))?;
    let status = replica.group().status();
    let call = pack(&BackupCall::ExportReadable(key.stream, key.shard, from), &[]);

    for voter in &status.voters {
        let Some(node) = status.node_of(*voter).and_then(|node| router.node(node)) else { continue };
        let reply = call_within(replica.env(), REPLICA_TIMEOUT, node.backup(replica.id(), call.clone())).await;
        let Some(Ok((mut read, list))) = reply.map(|reply| unpack::<ReadablePage>(&reply?)) else { continue };
        let chunks = StoredChunk::read_list(&list).map_err(corrupt)?;
        if let Some(last) = chunks.last() {
            // A follower's position can be past imported records that it has not applied, so continue after its chunks.
            read.page.next = last.last().next();
            return Ok((read, chunks));
        }
        if !read.is_gap && *voter == status.replica {
            // This replica's unreadable range held only expired records.
            return Ok((read, chunks));
        }
    }

    // An export also reports a gap after a transient error. Only a read distinguishes that from corruption.
    let request = ReadRequest {
        group: replica.id(),
        shard: key,
        from,
        records_max: 1,
        bytes_max: 1,
        wait_max: Duration::ZERO,
        subscription: None,
        attempt: Attempt::First,
        confirmation: None,
    };
    match crate::read::read_any_copy(replica, request, Duration::ZERO).await {
        Err(NodeError::CorruptRecords { next, .. }) => {
            let page = ChunkPage { next, tip: next, visible_from: Timestamp::EPOCH };
            Ok((ReadablePage { page, is_gap: true }, Vec::new()))
        }
        Err(error) => Err(error),
        Ok(_) => Err(corrupt(reason)),
    }
}
