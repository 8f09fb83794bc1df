//! Finds where a new queue, channel or consumer group starts in each shard.

use crate::gateway::Gateway;
use crate::records::get_shard_iterator::first_counter;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_service::{ApiError, ErrorCode, IteratorStart, RequestContext};
use anabranch_types::{Counter, ShardId};
use futures::future::try_join_all;
use std::collections::BTreeMap;

/// Searches in flight for one call.
const SEARCHES_MAX: usize = 64;

/// The value of [`anabranch_catalog::Attachment::starts`].
pub(super) async fn starts(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    start: IteratorStart,
) -> Result<BTreeMap<ShardId, Counter>, ApiError> {
    match start {
        IteratorStart::TrimHorizon => Ok(BTreeMap::new()),
        // The stream's creation and its records are dated by different clocks.
        IteratorStart::AtTimestamp(at) if at <= map.stream.created => Ok(BTreeMap::new()),
        _ => first_counters(gateway, context, map, map.shards(), start).await,
    }
}

/// Queries each shard separately. Shards cannot share their group's tip, because a split may have moved some of them to
/// another group.
pub(crate) async fn first_counters(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shards: &[Shard],
    start: IteratorStart,
) -> Result<BTreeMap<ShardId, Counter>, ApiError> {
    let mut starts = BTreeMap::new();
    for shards in shards.chunks(SEARCHES_MAX) {
        let searches: Vec<_> = shards.iter().map(|shard| search(gateway, context, map, shard, start)).collect();
        starts.extend(try_join_all(searches).await?);
    }
    Ok(starts)
}

async fn search(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    start: IteratorStart,
) -> Result<(ShardId, Counter), ApiError> {
    match first_counter(gateway, context, map, shard, start).await {
        // The shard has expired, or its stream is being created or deleted. It has no records to skip.
        Err(error) if error.code == ErrorCode::ResourceNotFound => Ok((shard.id, Counter::ZERO)),
        found => Ok((shard.id, found?)),
    }
}
