//! GetRecords: decrypts the iterator, reads from its position and issues the next iterator.
//!
//! The read continues in `shard_calls.rs`, and then in `read.rs` of `anabranch-storage` on the group's leader.
//! `Router::read` may take the records from a nearby follower. The leader still passes the barrier and admits the read.

use super::get_shard_iterator::known_shard;
use super::resume;
use crate::consumers::{memory_of, read_granted};
use crate::encryption;
use crate::gateway::{Gateway, token_keys};
use crate::monitoring::record_read;
use crate::resolve;
use crate::tokens::cipher::{KeyExpired, TokenError};
use crate::tokens::iterator::Position;
use anabranch_catalog::{Shard, StreamMap, StreamStatus};
use anabranch_cluster::{Attempt, NodeError, ReadReply, ReadRequest, ShardKey};
use anabranch_limiter::Bucket;
use anabranch_memory::{Grant, PAGE_BYTES_MIN};
use anabranch_service::{
    ApiError, ChildShard, GetRecords, GetRecordsOutput, ReadRecords, RequestContext, ShardIterator, TrimGap, messages,
};
use anabranch_types::{Chunks, Counter, GroupId, Holder, ShardId, StreamArn, limits};
use std::sync::Arc;
use std::time::Duration;

/// The API that a read serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// Sees a shard's end only on a page without records, because Telegraf discards a page that has no next iterator.
    Aws,
    Grpc,
}

pub(crate) async fn get_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: GetRecords,
) -> Result<GetRecordsOutput, ApiError> {
    let output = read(gateway, context, &request, decrypt_iterator(gateway, &request.iterator)?, Caller::Aws).await?;
    output.unpack()
}

/// Checks that the iterator is valid, and that its shard still exists.
pub(crate) async fn check(gateway: &Gateway, context: &RequestContext, request: &GetRecords) -> Result<(), ApiError> {
    let position = decrypt_iterator(gateway, &request.iterator)?;
    let map = stream_of(gateway, context, request.stream_arn.as_ref(), &position).await?;
    known_shard(gateway, context, map, position.shard).await.map(drop)
}

/// The stream and the shard of a decrypted iterator, and the first counter to read.
pub(crate) async fn locate(
    gateway: &Gateway,
    context: &RequestContext,
    stream_arn: Option<&StreamArn>,
    position: &Position,
) -> Result<(Arc<StreamMap>, Shard, Counter), ApiError> {
    let map = stream_of(gateway, context, stream_arn, position).await?;
    let map = resolve::with_shard(gateway, map, position.shard).await?;
    let absent = || messages::shard_absent(position.shard, &position.name, context.account);
    let shard = *map.shard(position.shard).ok_or_else(absent)?;
    let next = resume::from_iterator(gateway, context, &map, &shard, position).await?;
    Ok((map, shard, next))
}

/// Reads from `position`, the decrypted iterator of `request`.
pub(crate) async fn read(
    gateway: &Gateway,
    context: &RequestContext,
    request: &GetRecords,
    position: Position,
    caller: Caller,
) -> Result<GetRecordsOutput<ReadRecords>, ApiError> {
    let (map, shard, next) = locate(gateway, context, request.stream_arn.as_ref(), &position).await?;
    let position = Position { next, ..position };

    let started = gateway.env.clock.monotonic();
    let read = read_shard(gateway, context, request, &position, shard.group).await;
    record_read(gateway, &map, position.shard, read.as_ref().map(|(reply, _)| reply), Some(started));
    let (mut reply, grant) = read.map_err(|error| match error {
        NodeError::NoSuchShard { .. } => messages::shard_absent(position.shard, &position.name, context.account),
        NodeError::Throttled { bucket: Bucket::DiskReads, retry_after } => {
            messages::disk_busy(position.shard, &position.name, retry_after)
        }
        NodeError::Throttled { bucket, retry_after } => {
            messages::rate_exceeded(position.shard, &position.name, context.account, bucket, retry_after)
        }
        error => resolve::shard_read_failed(&error, &position.name, &shard, position.next),
    })?;

    let records = encryption::decrypt_records(gateway, position.stream, &shard, None, &mut reply).await?;
    let may_end = records.is_empty() || caller == Caller::Grpc;
    let is_over = reply.ended && may_end && is_closed(gateway, &position);
    if reply.ended && !is_over && caller == Caller::Aws {
        // Report a lag, because a client that stops at a lag of 0 would never see the children.
        reply.millis_behind_latest = reply.millis_behind_latest.max(1);
    }
    if let Some((grant, outflow)) = grant.as_ref().zip(context.outflow.as_ref()) {
        grant.await_client(outflow);
    }
    Ok(GetRecordsOutput { grant, ..output(gateway, &map, &shard, position, reply, records, is_over)? })
}

/// Requests the records from `group`, within the limits of a call. The reply is empty and reports a lag if there is no
/// memory for it in half of the call's time.
async fn read_shard(
    gateway: &Gateway,
    context: &RequestContext,
    request: &GetRecords,
    position: &Position,
    group: GroupId,
) -> Result<(ReadReply, Option<Grant>), NodeError> {
    let bytes_max = request.bytes_max.unwrap_or(limits::GET_RECORDS_BYTES_MAX).min(limits::GET_RECORDS_BYTES_MAX);
    let read = ReadRequest {
        group,
        shard: ShardKey { stream: position.stream, shard: position.shard },
        from: position.next,
        records_max: request.limit.unwrap_or(limits::GET_RECORDS_COUNT_MAX).min(limits::GET_RECORDS_COUNT_MAX),
        bytes_max,
        wait_max: Duration::ZERO,
        subscription: None,
        attempt: Attempt::First,
        confirmation: None,
    };

    let deadline = gateway.deadline(context, gateway.options.read_timeout);
    let wait = gateway.time_left(deadline) / 2;
    let memory = memory_of(gateway, context, Holder::Stream(position.stream));
    if let Some((reply, grant)) =
        read_granted(gateway, &memory, read, PAGE_BYTES_MIN, deadline.minus(wait), deadline).await?
    {
        return Ok((reply, Some(grant)));
    }
    memory.note_short_page();
    let millis_behind_latest = (wait.as_millis() as u64).max(1);
    Ok((
        ReadReply { records: Chunks::default(), next: read.from, millis_behind_latest, ended: false, trimmed: None },
        None,
    ))
}

/// A shard is sealed before its children open, and until then it reads like an idle open shard.
fn is_closed(gateway: &Gateway, position: &Position) -> bool {
    let view = gateway.view.load();
    !view.map.stream(position.stream).and_then(|map| map.shard(position.shard)).is_some_and(Shard::is_open)
}

/// Decrypts the iterator and checks that it has not expired.
pub(crate) fn decrypt_iterator(gateway: &Gateway, iterator: &ShardIterator) -> Result<Position, ApiError> {
    let view = gateway.view.load();
    let now = gateway.now();
    let position = Position::decrypt(&iterator.0, token_keys(&view)?, now).map_err(|error| match error {
        TokenError::InvalidToken(_) => messages::invalid_iterator(),
        TokenError::KeyExpired(KeyExpired { issued_until }) => {
            messages::iterator_expired_long_ago(issued_until, now, limits::ITERATOR_VALID)
        }
    })?;
    if now > position.issued.plus(limits::ITERATOR_VALID) {
        return Err(messages::iterator_expired(position.issued, now, limits::ITERATOR_VALID));
    }
    Ok(position)
}

/// Finds the iterator's stream by uid, and checks it against the request's ARN.
async fn stream_of(
    gateway: &Gateway,
    context: &RequestContext,
    stream_arn: Option<&StreamArn>,
    position: &Position,
) -> Result<Arc<StreamMap>, ApiError> {
    let gone = || messages::stream_not_found(&position.name, context.account);
    let is_other = |arn: &StreamArn| arn.name != position.name || context.account_of(arn.account) != context.account;
    if stream_arn.is_some_and(is_other) {
        return Err(messages::invalid_iterator());
    }

    let look = || gateway.view.load().map.stream(position.stream).cloned();
    let map = match look() {
        Some(map) => map,
        None => {
            gateway.refresh().await?;
            look().ok_or_else(gone)?
        }
    };

    if map.stream.account != context.account || map.stream.status == StreamStatus::Deleting {
        return Err(gone());
    }
    Ok(map)
}

fn output(
    gateway: &Gateway,
    map: &StreamMap,
    shard: &Shard,
    position: Position,
    reply: ReadReply,
    records: ReadRecords,
    is_over: bool,
) -> Result<GetRecordsOutput<ReadRecords>, ApiError> {
    assert!(reply.next >= position.next, "I5: an iterator went back from {:?} to {:?}", position.next, reply.next);
    // Reload the view: keys may have rotated and children may have opened while the read waited.
    let view = gateway.view.load();
    let now = gateway.now();
    let (next, child_shards) = if is_over {
        let map = view.map.stream(position.stream).map_or(map, |map| &**map);
        (None, children(map, shard.id))
    } else {
        let following = Position { next: reply.next, issued: now, ..position };
        (Some(ShardIterator(following.encrypt(token_keys(&view)?.issuing_key(now), &*gateway.env.random))), Vec::new())
    };

    let trimmed = reply.trimmed.map(|last| TrimGap::new(shard.epoch(), last));
    let millis_behind_latest = reply.millis_behind_latest;
    Ok(GetRecordsOutput { records, next, millis_behind_latest, child_shards, trimmed, grant: None })
}

/// The shards that a reader continues with at the end of `shard`.
pub(crate) fn children(map: &StreamMap, shard: ShardId) -> Vec<ChildShard> {
    map.children(shard).map(child).collect()
}

fn child(shard: &Shard) -> ChildShard {
    let parents = shard.parents.parent().into_iter().chain(shard.parents.adjacent()).collect();
    ChildShard { id: shard.id, parents, range: shard.range }
}
