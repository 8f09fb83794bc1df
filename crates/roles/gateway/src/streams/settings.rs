//! The operations that change a stream's capacity mode, warm throughput, record distribution, limits and protection.

use super::reshard;
use crate::gateway::Gateway;
use crate::{convert, resolve};
use anabranch_catalog::{
    Command, Recorded, SetDistribution, SetDistributionError, SetStreamCap, SetStreamLimits, SetStreamLimitsError,
    SetStreamProtection, UpdateStreamMode as ModeCommand, UpdateStreamModeError as ModeError, UpdateWarmThroughput,
    UpdateWarmThroughputError as WarmError,
};
use anabranch_service::{
    ApiError, RequestContext, StreamSelector, UpdateStreamCap, UpdateStreamLimits, UpdateStreamMode,
    UpdateStreamProtection, UpdateStreamRecordDistributionStrategy, UpdateStreamWarmThroughput,
    UpdateStreamWarmThroughputOutput, messages,
};
use anabranch_types::{StreamMode, StreamUid};

pub(crate) async fn update_stream_mode(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamMode,
) -> Result<(), ApiError> {
    let UpdateStreamMode { stream, mode, warm_throughput_mibps } = request;
    if mode == StreamMode::Provisioned && warm_throughput_mibps.is_some() {
        return Err(messages::warm_throughput_of_provisioned());
    }

    gateway.refresh().await?;
    if warm_throughput_mibps.is_some() {
        gateway.check_committed(context.account)?;
    }
    let map = resolve::stream(gateway, context, &stream).await?;

    let command = ModeCommand {
        uid: map.stream.uid,
        mode,
        warm_mibps: warm_throughput_mibps,
        now: gateway.now(),
        stream_limit: gateway.options.on_demand_streams_max,
        changes_per_day: gateway.options.mode_changes_per_day,
        request: context.request_id,
    };
    let outcome = gateway.propose(&command).await?;

    let name = &map.stream.name;
    let account = context.account;
    let recorded = outcome.map_err(|rejection| match rejection {
        ModeError::NotBootstrapped | ModeError::FeatureLevel { .. } => messages::not_yet(rejection),
        ModeError::NoStream { .. } => messages::stream_not_found(name, account),
        ModeError::Status { status } => reshard::not_active(context, &map, status),
        ModeError::StreamLimit { current, limit } => {
            messages::on_demand_stream_limit(account, &context.region, current, limit)
        }
        ModeError::Auto { .. } => messages::auto_needs_on_demand(),
        ModeError::WarmThroughput { max } => messages::warm_throughput_too_high(max),
        ModeError::Attached { name: attached } => messages::stream_has_attachment(name, account, &attached),
        ModeError::TooOften { .. } => messages::stream_limit(name, account, &rejection.to_string()),
    })?;

    gateway.wait_for_version(recorded.version).await;
    Ok(())
}

pub(crate) async fn update_stream_warm_throughput(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamWarmThroughput,
) -> Result<UpdateStreamWarmThroughputOutput, ApiError> {
    gateway.refresh().await?;
    // Like AWS, check this before looking up the stream.
    gateway.check_committed(context.account)?;
    let map = resolve::stream(gateway, context, &request.stream).await?;

    let warm_mibps = request.warm_throughput_mibps;
    let command = UpdateWarmThroughput { uid: map.stream.uid, warm_mibps, request: context.request_id };
    let outcome = gateway.propose(&command).await?;
    let recorded = outcome.map_err(|rejection| match rejection {
        WarmError::NotBootstrapped | WarmError::FeatureLevel { .. } => messages::not_yet(rejection),
        WarmError::NoStream { .. } => messages::stream_not_found(&map.stream.name, context.account),
        WarmError::Status { status } => reshard::not_active(context, &map, status),
        WarmError::Mode { .. } => messages::warm_throughput_of_provisioned(),
        WarmError::WarmThroughput { max } => messages::warm_throughput_too_high(max),
    })?;

    gateway.wait_for_version(recorded.version).await;
    let warm_throughput = convert::warm_throughput(warm_mibps, &map);
    Ok(UpdateStreamWarmThroughputOutput { arn: convert::arn(context, &map), warm_throughput })
}

pub(crate) async fn update_stream_record_distribution_strategy(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamRecordDistributionStrategy,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;

    let command = SetDistribution {
        uid: map.stream.uid,
        strategy: request.distribution,
        now: gateway.now(),
        request: context.request_id,
    };
    let recorded = gateway.propose(&command).await?.map_err(|rejection| match rejection {
        SetDistributionError::NoStream { .. } => messages::stream_not_found(&map.stream.name, context.account),
        SetDistributionError::Status { status } => reshard::not_active(context, &map, status),
        SetDistributionError::Provisioned { .. } => messages::auto_needs_on_demand(),
        SetDistributionError::NotBootstrapped | SetDistributionError::FeatureLevel { .. } => {
            messages::not_yet(rejection)
        }
    })?;

    gateway.wait_for_version(recorded.version).await;
    Ok(())
}

pub(crate) async fn update_stream_limits(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamLimits,
) -> Result<(), ApiError> {
    let command = |uid| SetStreamLimits { uid, limits: request.limits, request: context.request_id };
    set(gateway, context, &request.stream, command).await
}

pub(crate) async fn update_stream_cap(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamCap,
) -> Result<(), ApiError> {
    let command = |uid| SetStreamCap { uid, cap: request.cap, request: context.request_id };
    set(gateway, context, &request.stream, command).await
}

pub(crate) async fn update_stream_protection(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamProtection,
) -> Result<(), ApiError> {
    let command = |uid| SetStreamProtection { uid, is_protected: request.is_protected, request: context.request_id };
    set(gateway, context, &request.stream, command).await
}

async fn set<C: Command<Output = Recorded, Error = SetStreamLimitsError>>(
    gateway: &Gateway,
    context: &RequestContext,
    stream: &StreamSelector,
    command: impl FnOnce(StreamUid) -> C,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, stream).await?;
    let command = command(map.stream.uid);
    let recorded = gateway.propose(&command).await?.map_err(|rejection| match rejection {
        SetStreamLimitsError::NoStream { .. } => messages::stream_not_found(&map.stream.name, context.account),
        SetStreamLimitsError::Status { status } => reshard::not_active(context, &map, status),
        SetStreamLimitsError::NotBootstrapped | SetStreamLimitsError::FeatureLevel { .. } => {
            messages::not_yet(rejection)
        }
    })?;
    gateway.wait_for_version(recorded.version).await;
    Ok(())
}
