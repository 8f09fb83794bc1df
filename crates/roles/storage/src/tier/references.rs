//! Serves the calls of backups that refer to the tier, and of their restores.

use super::TierReplica;
use super::lookup::unreachable_error;
use super::verify::confirmed_tier;
use crate::backup::PAGE_BYTES;
use crate::error::corrupt;
use anabranch_cluster::{NodeError, ShardKey, TierRead, pack, unpack};
use anabranch_shard::{GroupState, HEADER_BYTES_MAX, ImportRow, TierRow, TierStep};
use anabranch_types::{Counter, RecordMark, ShardId, Timestamp};
use bytes::Bytes;

fn decode(row: &[u8]) -> Result<TierRow, NodeError> {
    TierRow::decode(row).map_err(corrupt)
}

/// The reply of [`anabranch_cluster::BackupCall::ExportTier`]. `None` if there is no such shard.
pub(crate) fn export(state: &GroupState, key: ShardKey) -> Option<Bytes> {
    let shard = state.shard(key.stream, key.shard)?;
    Some(pack(&state.visible_from(shard), &shard.tier.as_ref().map(|row| row.encode()).unwrap_or_default()))
}

pub(crate) async fn check(replica: TierReplica<'_>, shard: ShardId, row: &[u8]) -> Result<Bytes, NodeError> {
    let surviving = confirmed_tier(replica).await?.objects.surviving(shard, decode(row)?).await;
    Ok(surviving.map_err(|cause| unreachable_error(&cause))?.encode().into())
}

pub(crate) async fn read(
    replica: TierReplica<'_>,
    shard: ShardId,
    read: TierRead,
    row: &[u8],
) -> Result<Bytes, NodeError> {
    let tier = confirmed_tier(replica).await?;
    let headers_bytes = TierRead::HEADERS_AT_ONCE * HEADER_BYTES_MAX as usize;
    let _charge =
        tier.memory.charge(if matches!(read, TierRead::Pages { .. }) { PAGE_BYTES } else { headers_bytes })?;
    tier.objects.read_referenced(shard, &decode(row)?, read).await.map_err(|cause| unreachable_error(&cause))
}

pub(crate) async fn import(replica: TierReplica<'_>, key: ShardKey, payload: &Bytes) -> Result<Bytes, NodeError> {
    let ((visible_from, cut), row) = unpack::<(Timestamp, Option<(Counter, Timestamp)>)>(payload)?;
    let row = decode(&row)?;
    let next = row.next;
    let cut = cut.map(|(counter, arrival)| RecordMark { counter, arrival });
    let import = ImportRow { stream: key.stream, shard: key.shard, row, visible_from, cut };
    replica.propose(vec![TierStep::Import(Box::new(import))]).await?;
    let shared = replica.shared();
    let state = shared.state.read();
    let shard = state.shard(key.stream, key.shard).ok_or(NodeError::NoSuchShard { group: replica.id() })?;
    if shard.tier.as_ref().is_some_and(|own| own.next >= next) {
        return Ok(Bytes::new());
    }
    let reason = format!("{} has other records: start over after `anabranch backup cancel-restore`", key.shard);
    Err(NodeError::Corrupt { reason })
}

pub(crate) async fn adopt(replica: TierReplica<'_>) -> Result<Bytes, NodeError> {
    let tier = confirmed_tier(replica).await?;
    let map = replica.view().map(|view| view.load().map.clone()).unwrap_or_default();
    Ok(pack(&tier.adopt(&map).await.map_err(|cause| unreachable_error(&cause))?, &[]))
}
