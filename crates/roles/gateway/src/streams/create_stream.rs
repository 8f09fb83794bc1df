//! CreateStream.

use super::create_on_demand_stream;
use crate::gateway::Gateway;
use crate::resolve::node_failed;
use crate::tags;
use anabranch_catalog::{
    CreateOnDemandStream, CreateStreamWithSettings, CreateStreamWithSettingsError as Rejection, InitialMode,
};
use anabranch_cluster::CreateStreamReply;
use anabranch_service::{ApiError, CreateStream, ErrorCode, RequestContext, messages};
use anabranch_types::{RecordDistribution, StreamMode, StreamName};
use std::num::NonZeroU32;

pub(crate) async fn create_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: CreateStream,
) -> Result<(), ApiError> {
    tags::change::check(context, &request.name, &request.tags)?;
    if request.mode == StreamMode::Provisioned {
        if request.distribution == RecordDistribution::Auto {
            return Err(messages::auto_needs_on_demand());
        }
        if request.warm_throughput_mibps.is_some() {
            return Err(messages::warm_throughput_of_provisioned());
        }
    }

    let has_settings = !request.tags.is_empty() || request.max_record_kib != CreateStream::MAX_RECORD_KIB_DEFAULT;
    if has_settings {
        return create_with_settings(gateway, context, request).await;
    }

    let CreateStream { name, shard_count, mode, warm_throughput_mibps, distribution, .. } = request;
    match mode {
        StreamMode::Provisioned => create_provisioned(gateway, context, &name, shard_count).await,
        StreamMode::OnDemand => {
            create_on_demand_stream::create(gateway, context, &name, warm_throughput_mibps, distribution).await
        }
    }
}

async fn create_with_settings(
    gateway: &Gateway,
    context: &RequestContext,
    request: CreateStream,
) -> Result<(), ApiError> {
    let CreateStream { name, shard_count, mode, warm_throughput_mibps, max_record_kib, tags, distribution } = request;
    let (stream, mode) = match mode {
        StreamMode::Provisioned => (new_stream(gateway, context, &name, shard_count), InitialMode::Provisioned),
        StreamMode::OnDemand => {
            let CreateOnDemandStream { stream, warm_mibps, stream_limit } =
                create_on_demand_stream::command(gateway, context, &name, warm_throughput_mibps).await?;
            (stream, InitialMode::OnDemand { warm_mibps, stream_limit, strategy: distribution })
        }
    };

    check_name_free(gateway, context, &name).await?;
    let command = CreateStreamWithSettings { stream, mode, max_record_bytes: u64::from(max_record_kib) << 10, tags };
    gateway.propose(&command).await?.map_err(|rejection| match &rejection {
        Rejection::Stream { reason } => create_on_demand_stream::to_api_error(context, &name, reason),
        Rejection::RecordSize { min, max } => messages::record_size_out_of_bounds(max_record_kib, min >> 10, max >> 10),
        Rejection::TagLimit { .. } => ApiError::new(ErrorCode::InvalidArgument, rejection.to_string()),
        Rejection::NotBootstrapped | Rejection::FeatureLevel { .. } => messages::not_yet(&rejection),
    })?;

    show_new_stream(gateway, &name).await;
    Ok(())
}

/// Reports an existing name even while a full disk blocks the command. Applications create their streams at each start.
async fn check_name_free(gateway: &Gateway, context: &RequestContext, name: &StreamName) -> Result<(), ApiError> {
    let is_taken = || {
        let view = gateway.view.load();
        view.map.stream_named(context.account, name).is_some()
            && view.map.created_by(context.account, name, context.request_id).is_none()
    };
    if !is_taken() {
        return Ok(());
    }
    gateway.refresh().await?;
    if is_taken() { Err(messages::stream_exists(name, context.account)) } else { Ok(()) }
}

/// The part that all commands of a creation share.
pub(super) fn new_stream(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    shard_count: NonZeroU32,
) -> anabranch_catalog::CreateStream {
    anabranch_catalog::CreateStream {
        account: context.account,
        name: name.clone(),
        shard_count,
        now: gateway.now(),
        shard_limit: gateway.options.shards_max,
        request: context.request_id,
    }
}

/// Refreshes this node's view. The stream exists, so a failure does not fail the call.
pub(super) async fn show_new_stream(gateway: &Gateway, name: &StreamName) {
    if let Err(error) = gateway.refresh().await {
        tracing::warn!(stream = %name, %error, "view refresh failed: this node may not see the new stream yet");
    }
}

async fn create_provisioned(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    shard_count: NonZeroU32,
) -> Result<(), ApiError> {
    let account = context.account;
    let reply = gateway.metadata.create_stream(context.request_id, account, name.clone(), shard_count).await;
    match reply.map_err(|error| node_failed(&error))? {
        CreateStreamReply::Created => Ok(()),
        CreateStreamReply::Exists => Err(messages::stream_exists(name, account)),
        CreateStreamReply::ShardLimit { current, limit } => {
            let requested = u64::from(shard_count.get());
            Err(messages::shard_limit(account, &context.region, current, limit, requested))
        }
    }
}
