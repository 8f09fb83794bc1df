//! CreateStream in on-demand mode.
//!
//! This is a separate command, because the CreateStream command has the layout of feature level 1, which has no mode.
//! The catalog's leader creates the shards. If it fails first, the controllers do.

use super::create_stream::{new_stream, show_new_stream};
use crate::gateway::Gateway;
use anabranch_catalog::{
    CreateAutoStream, CreateOnDemandStream, CreateOnDemandStreamError, CreateStreamError, StreamStatus,
};
use anabranch_service::{ApiError, RequestContext, messages};
use anabranch_types::limits::{ON_DEMAND_SHARDS_INITIAL, ON_DEMAND_SHARDS_MAX};
use anabranch_types::{RecordDistribution, StreamName};
use std::num::NonZeroU32;

/// A shard provides 1 MiB/s of warm throughput.
fn initial_shards(warm_mibps: u32) -> NonZeroU32 {
    let count = warm_mibps.clamp(ON_DEMAND_SHARDS_INITIAL, ON_DEMAND_SHARDS_MAX);
    NonZeroU32::new(count).expect("the minimum shard count is not zero")
}

/// The command that creates the stream.
///
/// # Errors
/// `ServiceUnavailable` until every node supports on-demand streams. `Validation` for warm throughput without a
/// commitment.
pub(super) async fn command(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    warm_mibps: Option<u32>,
) -> Result<CreateOnDemandStream, ApiError> {
    if warm_mibps.is_some() {
        gateway.refresh().await?;
        gateway.check_committed(context.account)?;
    }
    let warm_mibps = warm_mibps.unwrap_or(0);
    let stream = new_stream(gateway, context, name, initial_shards(warm_mibps));
    Ok(CreateOnDemandStream { stream, warm_mibps, stream_limit: gateway.options.on_demand_streams_max })
}

/// Creates the stream and waits until it accepts writes.
///
/// # Errors
/// The catalog's error, and those of [`command`].
pub(super) async fn create(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    warm_mibps: Option<u32>,
    distribution: RecordDistribution,
) -> Result<(), ApiError> {
    let command = command(gateway, context, name, warm_mibps).await?;
    let outcome = match distribution {
        RecordDistribution::UserPartitionKey => gateway.propose(&command).await?,
        RecordDistribution::Auto => gateway.propose(&CreateAutoStream { stream: command }).await?,
    };
    if let Err(rejection) = outcome {
        // An earlier attempt of this call created the stream, so the call succeeded even though the stream is now being
        // deleted (I12).
        let is_own = is_deleting(&rejection) && has_created(gateway, context, name).await?;
        return if is_own { Ok(()) } else { Err(to_api_error(context, name, &rejection)) };
    }
    show_new_stream(gateway, name).await;
    Ok(())
}

/// Whether this call created the stream that has the name.
async fn has_created(gateway: &Gateway, context: &RequestContext, name: &StreamName) -> Result<bool, ApiError> {
    gateway.refresh().await?;
    let view = gateway.view.load();
    Ok(view.map.stream_named(context.account, name).is_some_and(|map| map.stream.request == context.request_id))
}

/// Whether the name belongs to a stream that is being deleted.
fn is_deleting(rejection: &CreateOnDemandStreamError) -> bool {
    let deleting = CreateStreamError::Exists { status: StreamStatus::Deleting };
    matches!(rejection, CreateOnDemandStreamError::Stream { reason } if *reason == deleting)
}

pub(super) fn to_api_error(
    context: &RequestContext,
    name: &StreamName,
    rejection: &CreateOnDemandStreamError,
) -> ApiError {
    let account = context.account;
    let region = &context.region;
    let reason = match rejection {
        CreateOnDemandStreamError::NotBootstrapped | CreateOnDemandStreamError::FeatureLevel { .. } => {
            return messages::not_yet(rejection);
        }
        CreateOnDemandStreamError::StreamLimit { current, limit } => {
            return messages::on_demand_stream_limit(account, region, *current, *limit);
        }
        CreateOnDemandStreamError::WarmThroughput { max } => return messages::warm_throughput_too_high(*max),
        CreateOnDemandStreamError::Stream { reason } => reason,
    };

    match reason {
        CreateStreamError::Exists { .. } => messages::stream_exists(name, account),
        CreateStreamError::ShardLimit { current, limit, requested } => {
            messages::shard_limit(account, region, (*current).into(), (*limit).into(), (*requested).into())
        }
        CreateStreamError::StreamShardLimit { requested, limit } => {
            messages::shard_limit(account, region, 0, (*limit).into(), (*requested).into())
        }
        CreateStreamError::NotBootstrapped
        | CreateStreamError::Time { .. }
        | CreateStreamError::Restoring
        | CreateStreamError::NoGroup => messages::not_yet(reason),
    }
}
