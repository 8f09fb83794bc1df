//! GetShardIterator.

use super::arrival::is_genuine;
use super::resume;
use crate::gateway::{Gateway, token_keys};
use crate::resolve;
use crate::streams::shown_as_of;
use crate::tokens::iterator::Position;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{NodeError, ReadStart, ShardKey};
use anabranch_service::{
    ApiError, ErrorCode, GetShardIterator, IteratorStart, RequestContext, ShardIterator, messages,
};
use anabranch_types::limits::SIGNATURE_SKEW_MAX;
use anabranch_types::{Counter, SequenceNumber, ShardId};
use std::sync::Arc;

pub(crate) async fn get_shard_iterator(
    gateway: &Gateway,
    context: &RequestContext,
    request: GetShardIterator,
) -> Result<ShardIterator, ApiError> {
    let name = resolve::stream_name(context, &request.stream)?;
    let id = resolve::shard_id(context, &name, &request.shard)?;
    let map = resolve::served_stream(gateway, context, &request.stream).await.map_err(|error| match error.code {
        // AWS reports the shard as missing, not the stream.
        ErrorCode::ResourceNotFound => messages::shard_absent(id, &name, context.account),
        _ => error,
    })?;
    let (map, shard) = known_shard(gateway, context, map, id).await?;

    let now = gateway.now();
    let next = first_shown(gateway, context, &map, &shard, request.start).await?;

    let position =
        Position { stream: map.stream.uid, name: map.stream.name.clone(), shard: shard.id, next, issued: now };
    let view = gateway.view.load();
    Ok(ShardIterator(position.encrypt(token_keys(&view)?.issuing_key(now), &*gateway.env.random)))
}

/// Returns the shard and a map that contains it.
///
/// # Errors
/// `ResourceNotFound` if the stream has no such shard.
pub(crate) async fn known_shard(
    gateway: &Gateway,
    context: &RequestContext,
    map: Arc<StreamMap>,
    id: ShardId,
) -> Result<(Arc<StreamMap>, Shard), ApiError> {
    let map = resolve::with_shard(gateway, map, id).await?;
    let shard = map.shard(id).copied().ok_or_else(|| messages::shard_absent(id, &map.stream.name, context.account))?;
    Ok((map, shard))
}

/// Like [`first_counter`], but a development node skips the records that have expired while it was stopped. Its clock
/// may be wrong, so a reader that continues from a sequence number skips nothing. Never use it for a position that the
/// cluster stores.
pub(crate) async fn first_shown(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    start: IteratorStart,
) -> Result<Counter, ApiError> {
    let was_stopped = !gateway.env.wall.now_and_delay(&*gateway.env.clock).1.deletion.is_zero();
    let horizon = shown_as_of(gateway).minus(map.stream.max_retention());
    let horizon = Some(horizon).filter(|horizon| was_stopped && *horizon > map.stream.created);
    let start = match (start, horizon) {
        (IteratorStart::TrimHorizon, Some(horizon)) => IteratorStart::AtTimestamp(horizon),
        (IteratorStart::AtTimestamp(at), Some(horizon)) => IteratorStart::AtTimestamp(at.max(horizon)),
        _ => start,
    };
    first_counter(gateway, context, map, shard, start).await
}

/// The first counter to read for `start`.
///
/// # Errors
/// `InvalidArgument` if `start` is not a position in this shard.
pub(crate) async fn first_counter(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    start: IteratorStart,
) -> Result<Counter, ApiError> {
    let now = gateway.now();
    match start {
        IteratorStart::TrimHorizon => Ok(Counter::ZERO),
        IteratorStart::AtSequenceNumber(number) | IteratorStart::AfterSequenceNumber(number) => {
            let counter = checked(gateway, context, map, shard, number).await?.counter;
            let is_included = matches!(start, IteratorStart::AtSequenceNumber(_)) && !number.is_between_records();
            let next = if is_included { counter } else { counter.next() };
            resume::from_number(gateway, context, map, shard, number, next).await
        }
        IteratorStart::Latest => locate(gateway, context, map, shard, ReadStart::Latest).await,
        // Tolerate a client that passes its own current time.
        IteratorStart::AtTimestamp(at) if at > now.plus(SIGNATURE_SKEW_MAX) => {
            Err(messages::timestamp_in_future(at, now))
        }
        IteratorStart::AtTimestamp(at) => locate(gateway, context, map, shard, ReadStart::AtTimestamp(at)).await,
    }
}

/// Checks that `number` belongs to this shard.
async fn checked(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    number: SequenceNumber,
) -> Result<SequenceNumber, ApiError> {
    let text = number.to_string();
    let name = &map.stream.name;
    if number.epoch.shard != shard.id {
        return Err(messages::starting_number_of_other_shard(number.epoch.shard, shard.id));
    }
    if number.epoch != shard.epoch() {
        return Err(messages::starting_number_of_other_stream(&text, shard.id, name, context.account));
    }
    if !is_genuine(gateway, context, map, number).await? {
        return Err(messages::invalid_starting_sequence_number(&text, &shard.id.to_string(), name, context.account));
    }
    Ok(number)
}

pub(super) async fn locate(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    start: ReadStart,
) -> Result<Counter, ApiError> {
    let key = ShardKey { stream: map.stream.uid, shard: shard.id };
    let deadline = gateway.deadline(context, gateway.options.read_timeout);
    let in_group =
        |group| gateway.router.call(group, deadline, move |node| async move { node.locate(group, key, start).await });
    let located = gateway.view.follow_shard(&gateway.env, key, shard.group, deadline, in_group).await;
    located.map_err(|error| match error {
        NodeError::NoSuchShard { .. } => messages::shard_absent(shard.id, &map.stream.name, context.account),
        error => resolve::read_failed(&error),
    })
}
