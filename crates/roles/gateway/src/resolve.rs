//! Resolves the streams and shards that requests name, and maps node errors to API errors.

use crate::gateway::Gateway;
use anabranch_catalog::{Shard, StreamMap, StreamStatus};
use anabranch_cluster::{Cause, NodeError};
use anabranch_service::{ApiError, ErrorCode, RequestContext, StreamSelector, messages};
use anabranch_types::{Counter, Reason, SequenceNumber, ShardId, StreamName, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// A failed charge evicts stalled clients. Their memory is normally free after this time.
const EVICTION_TIME: Duration = Duration::from_millis(100);

/// The stream name in `selector`.
///
/// # Errors
/// `InvalidArgument` if name and ARN are both missing or disagree. `ResourceNotFound` for an ARN of another account.
pub(crate) fn stream_name(context: &RequestContext, selector: &StreamSelector) -> Result<StreamName, ApiError> {
    let name = match (&selector.name, &selector.arn) {
        (None, None) => return Err(messages::no_stream_named()),
        (Some(name), None) => return Ok(name.clone()),
        (None, Some(arn)) => arn.name.clone(),
        (Some(name), Some(arn)) if *name == arn.name => name.clone(),
        (Some(name), Some(arn)) => return Err(messages::stream_name_and_arn_differ(name, arn)),
    };
    match &selector.arn {
        Some(arn) if context.account_of(arn.account) != context.account => {
            Err(messages::stream_not_found(&name, arn.account))
        }
        _ => Ok(name),
    }
}

/// Parses a shard id. AWS does this before it looks up the stream.
///
/// # Errors
/// `ResourceNotFound` if `text` is not a shard id.
pub(crate) fn shard_id(context: &RequestContext, stream: &StreamName, text: &str) -> Result<ShardId, ApiError> {
    ShardId::parse(text).map_err(|_| messages::shard_not_found(text, stream, context.account))
}

/// Finds a stream in any status, and refreshes the view on a miss.
///
/// # Errors
/// Those of [`stream_name`]. `ResourceNotFound` if there is no such stream.
pub(crate) async fn stream(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
) -> Result<Arc<StreamMap>, ApiError> {
    find(gateway, context, selector, |_| true).await
}

/// Like [`stream`], but refreshes the view first. A command names a stream by uid, so it must not use a stale view in
/// which the name still belongs to a deleted stream.
///
/// # Errors
/// Those of [`stream`] and [`Gateway::refresh`].
pub(crate) async fn latest_stream(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
) -> Result<Arc<StreamMap>, ApiError> {
    gateway.refresh().await?;
    stream(gateway, context, selector).await
}

/// Finds a stream, and refreshes the view if it is missing or not as `wanted`.
async fn find(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
    wanted: impl Fn(&StreamMap) -> bool,
) -> Result<Arc<StreamMap>, ApiError> {
    let name = stream_name(context, selector)?;
    let look = || gateway.view.load().map.stream_named(context.account, &name).cloned();
    let is_same = |map: &StreamMap| context.stream_uid.is_none_or(|uid| uid == map.stream.uid);
    if let Some(map) = look().filter(|map| is_same(map) && wanted(map)) {
        return Ok(map);
    }
    gateway.refresh().await?;
    let map = look().ok_or_else(|| messages::stream_not_found(&name, context.account))?;
    if is_same(&map) { Ok(map) } else { Err(messages::stream_replaced(&name, context.account)) }
}

/// Finds a stream that accepts reads and writes.
///
/// # Errors
/// Those of [`stream`]. A stream that is being created or deleted is also `ResourceNotFound`, because reads and writes
/// have no `ResourceInUse`. Source: AWS API model, the errors of PutRecord, PutRecords and GetShardIterator.
pub(crate) async fn served_stream(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
) -> Result<Arc<StreamMap>, ApiError> {
    let map = find(gateway, context, selector, |map| map.stream.status != StreamStatus::Creating).await?;
    match map.stream.status {
        StreamStatus::Active | StreamStatus::Updating => Ok(map),
        StreamStatus::Creating | StreamStatus::Deleting => {
            Err(messages::stream_not_found(&map.stream.name, context.account))
        }
    }
}

/// Refreshes `map` if it lacks `shard`. Other nodes may learn of a child shard first.
///
/// # Errors
/// Those of [`Gateway::refresh`].
pub(crate) async fn with_shard(
    gateway: &Gateway,
    map: Arc<StreamMap>,
    shard: ShardId,
) -> Result<Arc<StreamMap>, ApiError> {
    if map.shard(shard).is_some() {
        return Ok(map);
    }
    gateway.refresh().await?;
    Ok(gateway.view.load().map.stream(map.stream.uid).cloned().unwrap_or(map))
}

/// Maps an internal failure to an API error, and logs it if it is unexpected.
pub(crate) fn node_failed(error: &NodeError) -> ApiError {
    match error {
        NodeError::Unavailable(Cause::Full(cause)) => messages::not_yet(cause).about(Reason::DiskFull),
        NodeError::Unavailable(reason) => messages::not_yet(reason),
        NodeError::Moved { .. } => messages::not_yet(error),
        // The call had no effect, except that a stream may be recorded whose shards are yet to be created.
        NodeError::NotLeader { group, .. } => {
            tracing::warn!(%error, "no leader was found for a call");
            messages::not_yet(format!("group {group} has no leader"))
        }
        NodeError::Unknown { .. } | NodeError::Corrupt { .. } | NodeError::CorruptRecords { .. } => {
            tracing::warn!(%error, "call failed inside the cluster");
            ApiError::new(ErrorCode::InternalFailure, messages::INTERNAL_FAILURE)
        }
        NodeError::NoSuchShard { .. }
        | NodeError::Throttled { .. }
        | NodeError::SubscriptionInUse { .. }
        | NodeError::SubscriptionTakenOver => {
            tracing::error!(%error, "call failed with an unexpected internal error");
            ApiError::new(ErrorCode::InternalFailure, messages::INTERNAL_FAILURE)
        }
    }
}

/// Like [`node_failed`], for a call that changes nothing and so can be retried after a timeout (D16).
pub(crate) fn read_failed(error: &NodeError) -> ApiError {
    match error {
        NodeError::Unknown { .. } => {
            tracing::warn!(%error, "read got no response inside the cluster");
            messages::not_yet("no node responded")
        }
        NodeError::Unavailable(Cause::NoMemory) => node_failed(error).with_retry_after(EVICTION_TIME),
        _ => node_failed(error),
    }
}

/// Like [`read_failed`], for a read of `shard` at `from`. An error about corruption names the records.
pub(crate) fn shard_read_failed(error: &NodeError, stream: &StreamName, shard: &Shard, from: Counter) -> ApiError {
    let number = |counter| SequenceNumber::of_record(shard.epoch(), counter, Timestamp::EPOCH);
    let id = shard.id;
    let first = number(from);

    match error {
        NodeError::CorruptRecords { next, reason } => {
            // A read at this number starts after it too. KCL continues at its checkpoint, not after it.
            let last = number(next.previous()).just_after();
            tracing::error!(%stream, shard = %id, %first, %last, reason, "no replica can read a range of records");
            let message = format!(
                "The records of {id} in stream {stream} from sequence number {first} to {last} are corrupt on every \
                 replica. To skip them, continue after sequence number {last}. For a consumer group, run `anabranch \
                 consumer skip {stream} GROUP --through {last}`."
            );
            ApiError::new(ErrorCode::CorruptRecords, message)
        }
        NodeError::Corrupt { reason } => {
            tracing::warn!(%stream, shard = %id, %first, reason, "no available replica can read the next records");
            let message = format!(
                "The records of {id} in stream {stream} from sequence number {first} cannot be read now, because a \
                 replica is corrupt or its disk fails. A good copy may still exist. Check `anabranch status`, start \
                 the nodes that are down, and retry."
            );
            ApiError::new(ErrorCode::InternalFailure, message)
        }
        error => read_failed(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_that_lacks_memory_is_unavailable_with_a_hint() {
        let hint = |cause| read_failed(&NodeError::Unavailable(cause)).retry_after;
        assert_eq!((hint(Cause::NoMemory), hint(Cause::Fetching)), (Some(EVICTION_TIME), None));
    }
}
