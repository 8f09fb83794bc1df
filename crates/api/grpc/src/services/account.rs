//! `anabranch.v1.Account`.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::*;
use anabranch_service::UpdateAccountSettings;

pub(super) async fn describe_limits(
    call: &Call,
    _: DescribeLimitsRequest,
) -> Result<DescribeLimitsResponse, CallError> {
    let limits = call.service.describe_limits(&call.context()).await?;
    Ok(DescribeLimitsResponse {
        open_shard_count: limits.open_shards,
        shard_limit: limits.shard_limit,
        on_demand_stream_count: limits.on_demand_streams,
        on_demand_stream_limit: limits.on_demand_stream_limit,
    })
}

pub(super) async fn verify_operator(
    call: &Call,
    _: VerifyOperatorRequest,
) -> Result<VerifyOperatorResponse, CallError> {
    call.service.verify_operator(&call.context()).await?;
    Ok(VerifyOperatorResponse {})
}

pub(super) async fn describe_account_settings(
    call: &Call,
    _: DescribeAccountSettingsRequest,
) -> Result<DescribeAccountSettingsResponse, CallError> {
    let settings = call.service.describe_account_settings(&call.context()).await?;
    Ok(DescribeAccountSettingsResponse { commitment: Some(wire::commitment_out(settings.commitment)) })
}

pub(super) async fn update_account_settings(
    call: &Call,
    request: UpdateAccountSettingsRequest,
) -> Result<UpdateAccountSettingsResponse, CallError> {
    let is_committed = wire::commitment_in(request.commitment())?;
    let settings =
        call.service.update_account_settings(&call.context(), UpdateAccountSettings { is_committed }).await?;
    Ok(UpdateAccountSettingsResponse { commitment: Some(wire::commitment_out(settings.commitment)) })
}
