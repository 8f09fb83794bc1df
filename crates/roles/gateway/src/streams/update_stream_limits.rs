//! UpdateStreamLimits, which only the gRPC API has.

use super::reshard;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, RequestContext, UpdateStreamLimits, messages};
use anabranch_catalog::{CommandKind, SetStreamLimits, SetStreamLimitsError};

pub(crate) async fn update_stream_limits(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateStreamLimits,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    gateway.check_level(CommandKind::SetStreamLimits)?;
    let command = SetStreamLimits { uid: map.stream.uid, limits: request.limits, request: context.request_id };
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
