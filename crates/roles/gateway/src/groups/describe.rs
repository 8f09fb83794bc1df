//! The owner, checkpoint, lag and backlog of each shard in a group.

use super::Resolved;
use super::backlog::{CONCURRENT_READS, count, share_of_bytes, unmetered_read};
use super::gaps::{Unread, gaps};
use super::reader::next_counter;
use super::time_left::delayed_time_left;
use crate::coordination::unexpected_reply;
use crate::gateway::Gateway;
use anabranch_catalog::{BACKLOG_LEVEL, Shard, StreamMap};
use anabranch_cluster::{ReadGrant, ReadReply, ShardBacklog, lineage};
use anabranch_coordination::{Query, Reply};
use anabranch_lease::Position;
use anabranch_service::{
    ApiError, Backlog, GroupDescription, GroupDetail, GroupSelector, RequestContext, ShardProgress,
};
use anabranch_types::{Counter, SequenceNumber, ShardId};
use futures::StreamExt;
use std::sync::Arc;
use std::time::Duration;

/// A shard without its lag, and the position to measure that from, if it is known.
pub(super) type Unmeasured = (ShardProgress, Option<Position>);

pub(crate) async fn describe(
    gateway: &Gateway,
    context: &RequestContext,
    group: &GroupSelector,
    detail: GroupDetail,
) -> Result<GroupDescription, ApiError> {
    let (described, map, unread) = describe_lags(gateway, context, group, detail).await?;
    let delayed_time_left = delayed_time_left(gateway, context, &map, &described.shards).await;
    Ok(GroupDescription { delayed_time_left, gaps: gaps(gateway, context, &map, unread).await, ..described })
}

/// The description without its gaps, and the input for finding those.
pub(super) async fn describe_lags(
    gateway: &Gateway,
    context: &RequestContext,
    group: &GroupSelector,
    detail: GroupDetail,
) -> Result<(GroupDescription, Arc<StreamMap>, Vec<Unread>), ApiError> {
    let resolved = Resolved::of(gateway, context, group).await?;
    let query = Query::DescribeGroup(resolved.key.clone());
    let Reply::Group(group, leases) = resolved.query(gateway, context, query).await? else {
        return Err(unexpected_reply());
    };

    let checkpoints = leases.iter().filter_map(|(_, lease)| lease.position.checkpoint());
    let checkpoints = Vec::from_iter(checkpoints.map(|checkpoint| checkpoint.sequence_number));
    let group = group.with_leases(leases);

    // An older catalog would show a finished parent as an open shard.
    gateway.refresh().await?;
    let map = gateway.view.load().map.stream(resolved.key.stream).cloned().unwrap_or(resolved.map);
    let unfinished = group.unfinished(&lineage(&map));
    let positions = Vec::from_iter(unfinished.iter().map(|shard| (*shard, group.lease(*shard).position)));
    let unread = Unread::of_group(&checkpoints, &positions);

    let progress = unfinished.into_iter().map(|shard| {
        let lease = group.lease(shard);
        let owner = lease.owner.and_then(|owner| group.workers.get(&owner).cloned());
        let checkpoint = lease.position.checkpoint();
        (
            ShardProgress { shard, owner, epoch: lease.epoch.0, checkpoint, lag: None, backlog: None },
            Some(lease.position),
        )
    });
    let shards = with_lag(gateway, context, &map, progress.collect(), detail).await;

    let workers = group.workers.into_values().collect();
    let retention = map.stream.retention;
    let described = GroupDescription {
        generation: group.generation,
        lease_time: Some(group.lease_time),
        retention,
        delayed_time_left: None,
        workers,
        shards,
        gaps: Vec::new(),
    };
    Ok((described, map, unread))
}

pub(super) async fn with_lag(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shards: Vec<Unmeasured>,
    detail: GroupDetail,
) -> Vec<ShardProgress> {
    let measured = futures::stream::iter(shards).map(|(progress, position)| async move {
        (ShardProgress { lag: lag(gateway, context, map, progress.shard, position).await, ..progress }, position)
    });
    let shards: Vec<_> = measured.buffered(CONCURRENT_READS).collect().await;

    let counts = detail == GroupDetail::Backlog && gateway.view.load().feature_level >= BACKLOG_LEVEL;
    let bytes_max = share_of_bytes(shards.iter().filter(|(progress, _)| progress.lag > Some(Duration::ZERO)).count());
    let counted = futures::stream::iter(shards).map(|(progress, position)| async move {
        // A shard without a leader has used up its time already.
        let position = position.filter(|_| counts && progress.lag.is_some());
        ShardProgress { backlog: backlog(gateway, context, map, progress.shard, position, bytes_max).await, ..progress }
    });
    counted.buffered(CONCURRENT_READS).collect().await
}

async fn backlog(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: ShardId,
    position: Option<Position>,
    bytes_max: u64,
) -> Option<Backlog> {
    let shard = map.shard(shard)?;
    let from = unprocessed_from(gateway, context, map, shard, position?).await?;
    let ShardBacklog { records, bytes, is_estimate, newest } =
        count(gateway, context, map, shard, from, bytes_max).await.ok()?;
    let epoch = shard.epoch();
    let newest = newest.map(|(counter, arrival)| SequenceNumber { epoch, counter, arrival_s: arrival.as_secs() });
    Some(Backlog { records, bytes, is_estimate, newest })
}

async fn unprocessed_from(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    position: Position,
) -> Option<Counter> {
    // Only the client knows whether a sub-sequence number is a record's last, and KCL stores one for every record.
    let position = match position {
        Position::Checkpoint(checkpoint) => Position::Counter(checkpoint.sequence_number.counter.next()),
        other => other,
    };
    next_counter(gateway, context, map, shard, position).await.ok()
}

/// Reads the first unprocessed record and returns its age.
pub(super) async fn lag(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: ShardId,
    position: Option<Position>,
) -> Option<Duration> {
    let shard = map.shard(shard)?;
    let from = unprocessed_from(gateway, context, map, shard, position?).await?;
    let reply = first_record(gateway, context, map, shard, from).await?;
    let age = reply
        .records
        .first()
        .map_or(reply.millis_behind_latest, |record| gateway.now().millis_since(record.arrival).max(1));
    Some(Duration::from_millis(age))
}

/// Reads one record. `None` if the shard cannot be read now.
pub(super) async fn first_record(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    from: Counter,
) -> Option<ReadReply> {
    gateway
        .read_on_leader(unmetered_read(map, shard, from), gateway.deadline(context, gateway.options.read_timeout))
        .await
        .ok()
}

/// Describes a shard from `from` on. `None` if it cannot be read now.
pub(super) async fn probe(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    from: Counter,
) -> Option<ReadGrant> {
    let deadline = gateway.deadline(context, gateway.options.read_timeout);
    let read = unmetered_read(map, shard, from);
    gateway.call_shard(read, deadline, |node, read| async move { node.grant_read(read).await }).await.ok()?
}
