//! UpdateMaxRecordSize, and the maximum record size of CreateStream.
//!
//! CreateStream sets the size with a second command, as it does tags. `tags/tag_new_stream.rs` explains why.

use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use crate::tags::tag_new_stream;
use anabranch_api::{ApiError, CreateStream, RequestContext, UpdateMaxRecordSize, messages};
use anabranch_catalog::{CommandKind, StreamStatus, UpdateMaxRecordSize as Command, UpdateMaxRecordSizeRefused};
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
    let recorded = outcome.map_err(|told| refused(context, &map.stream.name, request.max_record_kib, &told))?;
    // The next put through this node goes by it.
    gateway.show(recorded.version).await;
    Ok(())
}

/// What the refusal of a size for `stream` means to the client.
fn refused(
    context: &RequestContext,
    stream: &StreamName,
    max_record_kib: u32,
    refused: &UpdateMaxRecordSizeRefused,
) -> ApiError {
    let account = context.account;
    match refused {
        UpdateMaxRecordSizeRefused::NoStream { .. } => messages::stream_not_found(stream, account),
        UpdateMaxRecordSizeRefused::Status { status } => {
            messages::stream_not_active(stream, account, convert::status(*status).as_str())
        }
        UpdateMaxRecordSizeRefused::Bounds { least, most } => {
            messages::record_size_out_of_bounds(max_record_kib, least >> 10, most >> 10)
        }
        UpdateMaxRecordSizeRefused::NotBootstrapped | UpdateMaxRecordSizeRefused::FeatureLevel { .. } => {
            messages::not_yet(refused)
        }
    }
}

/// Whether the size can be set once the stream is made.
///
/// # Errors
/// `ServiceUnavailable` while some node does not know the command.
pub(super) fn check_for_new_stream(gateway: &Gateway, max_record_kib: u32) -> Result<(), ApiError> {
    if max_record_kib == CreateStream::MAX_RECORD_KIB_DEFAULT {
        return Ok(());
    }
    gateway.check_level(CommandKind::UpdateMaxRecordSize)
}

/// Sets it on the stream that this call has made. One that was deleted meanwhile needs none.
///
/// # Errors
/// As the catalog fails or refuses.
pub(super) async fn set_for_new_stream(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    max_record_kib: u32,
) -> Result<(), ApiError> {
    if max_record_kib == CreateStream::MAX_RECORD_KIB_DEFAULT {
        return Ok(());
    }
    let Some(uid) = tag_new_stream::made(gateway, context, name).await? else { return Ok(()) };
    let max_record_bytes = u64::from(max_record_kib) << 10;
    let command = Command { uid, max_record_bytes, request: context.request_id };
    match gateway.propose(&command).await? {
        // The next put through this node goes by it.
        Ok(recorded) => {
            gateway.show(recorded.version).await;
            Ok(())
        }
        Err(
            UpdateMaxRecordSizeRefused::NoStream { .. }
            | UpdateMaxRecordSizeRefused::Status { status: StreamStatus::Deleting },
        ) => Ok(()),
        Err(other) => Err(refused(context, name, max_record_kib, &other)),
    }
}
