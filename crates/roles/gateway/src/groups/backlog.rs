//! Measures shards without using the read limits of their consumers.

use super::reader::read_budget;
use crate::gateway::Gateway;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{Attempt, NodeError, ReadRequest, ShardBacklog, ShardKey};
use anabranch_service::RequestContext;
use anabranch_types::Counter;
use std::time::Duration;

/// Shards that one call measures at the same time.
pub(crate) const CONCURRENT_READS: usize = 8;
/// What one call reads of all its shards together, unless that leaves a shard less than [`SHARD_BYTES_MIN`].
const CALL_BYTES: u64 = 32 << 20;
/// Four of the largest chunks.
const SHARD_BYTES_MIN: u64 = 256 << 10;

/// What a call may read of each of so many `shards`.
pub(crate) fn share_of_bytes(shards: usize) -> u64 {
    (CALL_BYTES / shards.max(1) as u64).max(SHARD_BYTES_MIN)
}

/// Counts about `bytes_max` of the records from `from` on, and estimates the rest.
pub(crate) async fn count(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    from: Counter,
    bytes_max: u64,
) -> Result<ShardBacklog, NodeError> {
    let read = ReadRequest { bytes_max, ..unmetered_read(map, shard, from) };
    let deadline = gateway.deadline(context, gateway.options.read_timeout);
    gateway.call_shard(read, deadline, |node, read| async move { node.backlog(read).await }).await
}

/// A read of one record.
pub(crate) fn unmetered_read(map: &StreamMap, shard: &Shard, from: Counter) -> ReadRequest {
    ReadRequest {
        group: shard.group,
        shard: ShardKey { stream: map.stream.uid, shard: shard.id },
        from,
        records_max: 1,
        // See `ReadRequest::is_for_lag`.
        bytes_max: 0,
        wait_max: Duration::ZERO,
        // No group has id 0, and a repeated read is never throttled. So measuring takes nothing from consumers.
        subscription: Some(read_budget(0, 0)),
        attempt: Attempt::Retry,
        confirmation: None,
    }
}
