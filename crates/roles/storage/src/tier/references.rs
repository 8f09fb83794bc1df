//! Serves the calls of backups that refer to the tier, and of their restores.

use super::TierReplica;
use super::lookup::unreachable_error;
use super::verify::confirmed_tier;
use crate::backup::PAGE_BYTES;
use crate::error::corrupt;
use anabranch_cluster::{Adoption, NodeError, ShardKey, TierRead, TierSpan, pack, unpack};
use anabranch_s3::StoreError;
use anabranch_shard::{GroupState, HEADER_BYTES_MAX, ImportRow, TierRow, TierStep};
use anabranch_types::{ClusterId, Counter, RecordMark, ShardId, Timestamp};
use bytes::Bytes;

fn decode(row: &[u8]) -> Result<TierRow, NodeError> {
    TierRow::decode(row).map_err(corrupt)
}

fn store_error(error: StoreError) -> NodeError {
    unreachable_error(&String::from(error))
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
    if matches!(read, TierRead::Headers { count: 0, .. }) {
        return loan(replica, &decode(row)?).await;
    }
    let tier = confirmed_tier(replica).await?;
    let headers_bytes = TierRead::HEADERS_AT_ONCE * HEADER_BYTES_MAX as usize;
    let _charge =
        tier.memory.charge(if matches!(read, TierRead::Pages { .. }) { PAGE_BYTES } else { headers_bytes })?;
    tier.objects.read_referenced(shard, &decode(row)?, read).await.map_err(|cause| unreachable_error(&cause))
}

/// The reply to a read of no headers. If `row` has borrowed objects, its payload is the time from which their owner may
/// delete them. It needs no working store.
async fn loan(replica: TierReplica<'_>, row: &TierRow) -> Result<Bytes, NodeError> {
    let map = replica.view().map(|view| view.load().map.clone()).unwrap_or_default();
    let tier = replica.tier().ok_or_else(|| corrupt("the node has no tier"))?;
    let until = tier.borrowed_until(&map, row).await.map(|time| pack(&time, &[]));
    Ok(pack(&Vec::<TierSpan>::new(), &until.unwrap_or_default()))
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

pub(crate) async fn reserve(replica: TierReplica<'_>) -> Result<Bytes, NodeError> {
    let tier = confirmed_tier(replica).await?;
    let map = replica.view().map(|view| view.load().map.clone()).unwrap_or_default();
    let reserved = match tier.lost_folder(&map).await.map_err(store_error)? {
        Some((_, reason)) => Err(reason),
        None => Ok(tier.reserve(&map).await.map_err(store_error)?),
    };
    Ok(pack(&reserved, &[]))
}

/// Once all adoptions are done, the payload of the reply lists the abandoned folders. If this cluster has a successor, it
/// lists the reason instead.
pub(crate) async fn adopt(replica: TierReplica<'_>) -> Result<Bytes, NodeError> {
    let tier = confirmed_tier(replica).await?;
    let map = replica.view().map(|view| view.load().map.clone()).unwrap_or_default();
    if let Some((folder, reason)) = tier.lost_folder(&map).await.map_err(store_error)? {
        return Ok(pack(&vec![(folder.0, Adoption::InUse)], &pack(&vec![reason], &[])));
    }
    let states = tier.adopt(&map).await.map_err(|cause| unreachable_error(&cause))?;

    let mut abandoned = Vec::new();
    if states.iter().all(|(_, state)| *state == Adoption::Done) {
        for (cluster, _) in &states {
            let folders = tier.abandoned_folders(&map, ClusterId(*cluster)).await;
            abandoned.extend(folders.map_err(store_error)?);
        }
    }
    Ok(pack(&states, &pack(&abandoned, &[])))
}
