//! UpdateMaxRecordSize.

use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_catalog::{UpdateMaxRecordSize as Command, UpdateMaxRecordSizeError};
use anabranch_service::{ApiError, RequestContext, UpdateMaxRecordSize, messages};
use anabranch_types::StreamName;

pub(crate) async fn update_max_record_size(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateMaxRecordSize,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let max_record_bytes = u64::from(request.max_record_kib) << 10;
    let command = Command { uid: map.stream.uid, max_record_bytes, request: context.request_id };
    let outcome = gateway.propose(&command).await?;
    let recorded =
        outcome.map_err(|rejection| to_api_error(context, &map.stream.name, request.max_record_kib, &rejection))?;
    // The next put through this node must use the new limit.
    gateway.wait_for_version(recorded.version).await;
    Ok(())
}

fn to_api_error(
    context: &RequestContext,
    stream: &StreamName,
    max_record_kib: u32,
    rejection: &UpdateMaxRecordSizeError,
) -> ApiError {
    let account = context.account;
    match rejection {
        UpdateMaxRecordSizeError::NoStream { .. } => messages::stream_not_found(stream, account),
        UpdateMaxRecordSizeError::Status { status } => convert::not_active(stream, account, *status),
        UpdateMaxRecordSizeError::Bounds { min, max } => {
            messages::record_size_out_of_bounds(max_record_kib, min >> 10, max >> 10)
        }
        UpdateMaxRecordSizeError::NotBootstrapped | UpdateMaxRecordSizeError::FeatureLevel { .. } => {
            messages::not_yet(rejection)
        }
    }
}
