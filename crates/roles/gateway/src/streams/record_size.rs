//! UpdateMaxRecordSize, and the maximum record size of CreateStream.
//!
//! Below feature level 18, CreateStream sets the size with a second command, as in `tags/tag_new_stream.rs`.

use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use crate::tags::tag_new_stream;
use anabranch_api::{ApiError, CreateStream, RequestContext, UpdateMaxRecordSize, messages};
use anabranch_catalog::{CommandKind, StreamStatus, UpdateMaxRecordSize as Command, UpdateMaxRecordSizeError};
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

/// Checks that the size can be set, before the stream is created.
///
/// # Errors
/// `ServiceUnavailable` until every node supports the command.
pub(super) fn check_for_new_stream(gateway: &Gateway, max_record_kib: u32) -> Result<(), ApiError> {
    if max_record_kib == CreateStream::MAX_RECORD_KIB_DEFAULT {
        return Ok(());
    }
    gateway.check_level(CommandKind::UpdateMaxRecordSize)
}

/// Sets the size of the stream that this call created, unless it has been deleted since.
///
/// # Errors
/// The catalog's error, or a failure to reach it.
pub(super) async fn set_for_new_stream(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    max_record_kib: u32,
) -> Result<(), ApiError> {
    if max_record_kib == CreateStream::MAX_RECORD_KIB_DEFAULT {
        return Ok(());
    }
    let Some(uid) = tag_new_stream::created_stream(gateway, context, name).await? else { return Ok(()) };
    let max_record_bytes = u64::from(max_record_kib) << 10;
    let command = Command { uid, max_record_bytes, request: context.request_id };
    match gateway.propose(&command).await? {
        // The next put through this node must use the new limit.
        Ok(recorded) => {
            gateway.wait_for_version(recorded.version).await;
            Ok(())
        }
        Err(
            UpdateMaxRecordSizeError::NoStream { .. }
            | UpdateMaxRecordSizeError::Status { status: StreamStatus::Deleting },
        ) => Ok(()),
        Err(other) => Err(to_api_error(context, name, max_record_kib, &other)),
    }
}
