//! The methods of `anabranch.v1.Streams` about the data that a stream keeps.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::*;
use anabranch_service::{DescribeStreamStorage, SetShortRetention, UpdateStreamCap, UpdateStreamProtection};
use anabranch_types::StreamCap;
use std::num::NonZeroU64;

pub(super) async fn describe_stream_storage(
    call: &Call,
    request: DescribeStreamStorageRequest,
) -> Result<DescribeStreamStorageResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let request = DescribeStreamStorage { stream, is_consistent: request.consistent };
    let storage = call.service.describe_stream_storage(&call.context(), request).await?;
    let cap_mode = match storage.cap {
        StreamCap::Default => LimitsMode::Default,
        StreamCap::Custom { .. } => LimitsMode::Custom,
        StreamCap::Off => LimitsMode::Off,
    };
    Ok(DescribeStreamStorageResponse {
        stored_bytes: storage.stored_bytes,
        cap_mode: cap_mode.into(),
        cap_bytes: storage.cap_bytes.map(NonZeroU64::get),
        is_protected: storage.is_protected,
        expiry_delay: storage.expiry_delay.try_into().ok().filter(|_| !storage.expiry_delay.is_zero()),
        tier: storage.tier.map(|tier| StreamTier {
            local_retention: tier.local_retention.and_then(|span| span.try_into().ok()),
            tiered_bytes: tier.tiered_bytes,
            backlog_bytes: tier.backlog_bytes,
            has_borrowed_objects: tier.has_borrowed_objects,
        }),
    })
}

pub(super) async fn update_stream_cap(
    call: &Call,
    request: UpdateStreamCapRequest,
) -> Result<UpdateStreamCapResponse, CallError> {
    let cap = match (request.mode(), NonZeroU64::new(request.cap_bytes)) {
        (LimitsMode::Default, None) => StreamCap::Default,
        (LimitsMode::Custom, Some(bytes)) => StreamCap::Custom { bytes },
        (LimitsMode::Off, None) => StreamCap::Off,
        (LimitsMode::Unspecified, _) => return Err(CallError::field("mode", "must be DEFAULT, CUSTOM or OFF")),
        _ => return Err(CallError::field("cap_bytes", "must be at least 1 in the mode CUSTOM, and otherwise 0")),
    };
    let stream = wire::stream_in(request.stream)?;
    call.service.update_stream_cap(&call.context(), UpdateStreamCap { stream, cap }).await?;
    Ok(UpdateStreamCapResponse {})
}

pub(super) async fn update_stream_protection(
    call: &Call,
    request: UpdateStreamProtectionRequest,
) -> Result<UpdateStreamProtectionResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let is_protected = request.is_protected.ok_or_else(|| CallError::field("is_protected", "must be set"))?;
    call.service.update_stream_protection(&call.context(), UpdateStreamProtection { stream, is_protected }).await?;
    Ok(UpdateStreamProtectionResponse {})
}

pub(super) async fn set_short_retention(
    call: &Call,
    request: SetShortRetentionRequest,
) -> Result<SetShortRetentionResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let hours = wire::hours_in(request.retention)?;
    call.service.set_short_retention(&call.context(), SetShortRetention { stream, hours }).await?;
    Ok(SetShortRetentionResponse {})
}
