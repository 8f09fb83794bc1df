//! SplitShard and MergeShards, and the lookups and error mapping that they share with UpdateShardCount.
//!
//! The gateway only records a reshard in the catalog. `controllers/reshard.rs` in `anabranch-metadata` executes it
//! (docs/internals/design/resharding.md).

use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_catalog::{BeginReshard, BeginReshardError, ReshardStep, Shard, StepsError, StreamMap, StreamStatus};
use anabranch_service::{ApiError, MergeShards, RequestContext, SplitShard, StreamSelector, messages};
use anabranch_types::{HashKey, MapVersion, ShardId, StreamMode};
use std::sync::Arc;
use std::time::Duration;

/// How long a call waits for its change to appear in this node's view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn split_shard(
    gateway: &Gateway,
    context: &RequestContext,
    request: SplitShard,
) -> Result<(), ApiError> {
    let name = resolve::stream_name(context, &request.stream)?;
    let parent = resolve::shard_id(context, &name, &request.shard)?;
    let map = current_stream(gateway, context, &request.stream).await?;
    check_shard(context, &map, parent)?;
    let out_of_range = |_| {
        let range = map.shard(parent).expect("found above").range;
        let ends = (range.start(), range.end());
        messages::split_hash_key(&request.at, parent, &map.stream.name, context.account, ends)
    };
    let at = HashKey::parse(&request.at).map_err(out_of_range)?;
    begin(gateway, context, &map, ReshardStep::Split { parent, at }).await
}

pub(crate) async fn merge_shards(
    gateway: &Gateway,
    context: &RequestContext,
    request: MergeShards,
) -> Result<(), ApiError> {
    let name = resolve::stream_name(context, &request.stream)?;
    let parent = resolve::shard_id(context, &name, &request.shard)?;
    let adjacent = resolve::shard_id(context, &name, &request.adjacent)?;
    let map = current_stream(gateway, context, &request.stream).await?;
    check_shard(context, &map, parent)?;
    check_shard(context, &map, adjacent)?;
    begin(gateway, context, &map, ReshardStep::Merge { parent, adjacent }).await
}

/// Finds a stream in a fresh view, since another node may just have resharded it.
///
/// # Errors
/// Those of [`resolve::latest_stream`]. `Validation` for an on-demand stream, which clients cannot reshard.
pub(crate) async fn current_stream(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
) -> Result<Arc<StreamMap>, ApiError> {
    let map = resolve::latest_stream(gateway, context, selector).await?;
    match map.mode() {
        StreamMode::Provisioned => Ok(map),
        StreamMode::OnDemand => Err(messages::shards_on_demand(&map.stream.name, context.account)),
    }
}

/// # Errors
/// `ResourceNotFound` if the stream has no such shard, open or closed.
fn check_shard(context: &RequestContext, map: &StreamMap, shard: ShardId) -> Result<(), ApiError> {
    match map.shard(shard) {
        Some(_) => Ok(()),
        None => Err(messages::shard_not_found(&shard.to_string(), &map.stream.name, context.account)),
    }
}

/// Rejects a reshard that would stall, because the controller could not seal one of the `parents`.
///
/// # Errors
/// `ServiceUnavailable` while an open one is in a group without a majority.
pub(crate) fn check_available<'a>(
    gateway: &Gateway,
    mut parents: impl Iterator<Item = &'a Shard>,
) -> Result<(), ApiError> {
    let view = gateway.view.load();
    match parents.find(|parent| parent.is_open() && !view.map.is_available(parent.group)) {
        Some(Shard { id, group, .. }) => Err(messages::not_yet(format!(
            "{id} is in group {group}, which has lost its majority: see `anabranch health`"
        ))),
        None => Ok(()),
    }
}

/// Starts a reshard of one step, and waits until this node's view shows that it has begun.
///
/// # Errors
/// The catalog's rejection as an API error, or the error of [`Gateway::propose`].
async fn begin(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    step: ReshardStep,
) -> Result<(), ApiError> {
    let parents = match step {
        ReshardStep::Split { parent, .. } => [parent, parent],
        ReshardStep::Merge { parent, adjacent } => [parent, adjacent],
    };
    check_available(gateway, parents.into_iter().filter_map(|parent| map.shard(parent)))?;
    let command = BeginReshard {
        uid: map.stream.uid,
        steps: vec![step],
        now: gateway.now(),
        shard_limit: gateway.options.shards_max,
        request: context.request_id,
    };
    match gateway.propose(&command).await? {
        Ok(begun) => {
            wait_for_version(gateway, begun.version).await;
            Ok(())
        }
        Err(rejection) => Err(to_api_error(context, map, &rejection)),
    }
}

/// Waits for this node's view to reach `version`, so that the client reads its own write.
pub(crate) async fn wait_for_version(gateway: &Gateway, version: MapVersion) {
    if gateway.view.wait_within(VIEW_TIMEOUT, |view| view.map.version() >= version).await.is_none() {
        tracing::warn!(%version, "this node's view of the catalog lags behind the leader's");
    }
}

fn to_api_error(context: &RequestContext, map: &StreamMap, rejection: &BeginReshardError) -> ApiError {
    match rejection {
        BeginReshardError::NotBootstrapped | BeginReshardError::FeatureLevel { .. } => messages::not_yet(rejection),
        BeginReshardError::NoStream { .. } => messages::stream_not_found(&map.stream.name, context.account),
        BeginReshardError::Status { status } => not_active(context, map, *status),
        BeginReshardError::ShardLimit { current, limit, requested } => {
            shard_limit(context, (*current).into(), (*limit).into(), (*requested).into())
        }
        BeginReshardError::Steps { reason } => step_error(context, map, reason),
    }
}

fn step_error(context: &RequestContext, map: &StreamMap, reason: &StepsError) -> ApiError {
    let name = &map.stream.name;
    let account = context.account;
    match *reason {
        StepsError::NoShard { shard } => messages::shard_not_found(&shard.to_string(), name, account),
        StepsError::Closed { shard } => messages::shard_closed(shard, name, account),
        StepsError::HashKey { shard, start, end, at } => {
            messages::split_hash_key(&at.to_string(), shard, name, account, (start, end))
        }
        StepsError::NotAdjacent { parent, adjacent } => messages::shards_not_adjacent(parent, adjacent, name, account),
        StepsError::StreamShardLimit { .. } | StepsError::KeptShardLimit { .. } | StepsError::ShardIds { .. } => {
            messages::stream_limit(name, account, &reason.to_string())
        }
        // These cannot occur for a single step unless a clock is centuries off.
        StepsError::NoSteps | StepsError::Repeated { .. } | StepsError::Time { .. } => messages::not_yet(reason),
    }
}

pub(crate) fn not_active(context: &RequestContext, map: &StreamMap, status: StreamStatus) -> ApiError {
    let state = crate::convert::status(status).as_str();
    messages::stream_not_active(&map.stream.name, context.account, state)
}

/// The error for exceeding the account's shard limit.
pub(crate) fn shard_limit(context: &RequestContext, current: u64, limit: u64, requested: u64) -> ApiError {
    messages::shard_limit(context.account, &context.region, current, limit, requested)
}
