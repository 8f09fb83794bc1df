//! The methods of `anabranch.v1.Streams` about a stream's records in object storage.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::update_local_retention_request::Setting;
use anabranch_proto::v1::{
    GiveUpTierRangeRequest, GiveUpTierRangeResponse, TierRange, UpdateLocalRetentionRequest,
    UpdateLocalRetentionResponse, VerifyTierRequest, VerifyTierResponse,
};
use anabranch_service::{GiveUpTierRange, UpdateLocalRetention, VerifyTier};
use anabranch_types::{Counter, SequenceNumber, ShardId};
use std::time::Duration;

pub(super) async fn update_local_retention(
    call: &Call,
    request: UpdateLocalRetentionRequest,
) -> Result<UpdateLocalRetentionResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let local_retention = match request.setting {
        Some(Setting::LocalRetention(span)) => {
            let seconds = u32::try_from(span.seconds).ok().filter(|_| span.nanos == 0);
            let seconds =
                seconds.ok_or_else(|| CallError::field("local_retention", "must be whole seconds, up to 365 days"))?;
            Some(Duration::from_secs(seconds.into()))
        }
        Some(Setting::Stop(true)) => None,
        Some(Setting::Stop(false)) | None => {
            return Err(CallError::field("setting", "must be a local retention, or stop"));
        }
    };
    call.service.update_local_retention(&call.context(), UpdateLocalRetention { stream, local_retention }).await?;
    Ok(UpdateLocalRetentionResponse {})
}

pub(super) async fn verify_tier(call: &Call, request: VerifyTierRequest) -> Result<VerifyTierResponse, CallError> {
    let input = VerifyTier {
        stream: wire::stream_in(request.stream)?,
        shard: ShardId::parse(&request.shard_id).map_err(|_| CallError::field("shard_id", "must be a shard id"))?,
        from: Counter::from_bits(request.position)
            .ok_or_else(|| CallError::field("position", "must be 0 or the value of a response"))?,
    };
    let verified = call.service.verify_tier(&call.context(), input).await?;
    Ok(VerifyTierResponse {
        verified_bytes: verified.bytes,
        repaired_bytes: verified.repaired_bytes,
        next_position: verified.next.map(Counter::bits),
        unreadable: verified.unreadable.map(range_out),
        unused_objects: verified.unused_objects,
    })
}

pub(super) async fn give_up_tier_range(
    call: &Call,
    request: GiveUpTierRangeRequest,
) -> Result<GiveUpTierRangeResponse, CallError> {
    let invalid = |_| CallError::field("last_sequence_number", "must be a sequence number of this server");
    let input = GiveUpTierRange {
        stream: wire::stream_in(request.stream)?,
        through: SequenceNumber::parse(&request.last_sequence_number).map_err(invalid)?,
    };
    let range = call.service.give_up_tier_range(&call.context(), input).await?;
    Ok(GiveUpTierRangeResponse { range: Some(range_out(range)) })
}

fn range_out(range: anabranch_service::TierRange) -> TierRange {
    TierRange {
        first_sequence_number: range.first.to_string(),
        last_sequence_number: range.last.to_string(),
        reason: range.reason,
        is_given_up: range.is_given_up,
    }
}
