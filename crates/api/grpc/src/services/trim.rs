//! The methods of `anabranch.v1.Streams` that trim a stream.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::describe_trim_response::Node;
use anabranch_proto::v1::trim_stream_request::Before;
use anabranch_proto::v1::{DescribeTrimRequest, DescribeTrimResponse, TrimStreamRequest, TrimStreamResponse};
use anabranch_service::{DescribeTrim, ErasingNode, TrimPoint, TrimStream};
use anabranch_types::SequenceNumber;

pub(super) async fn trim_stream(call: &Call, request: TrimStreamRequest) -> Result<TrimStreamResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let invalid = |_| CallError::field("sequence_number", "must be a sequence number of this server");
    let before = match request.before {
        Some(Before::Time(time)) => TrimPoint::Time(wire::time_in(&time, "time")?),
        Some(Before::SequenceNumber(text)) => TrimPoint::SequenceNumber(SequenceNumber::parse(&text).map_err(invalid)?),
        None => return Err(CallError::field("before", "must specify a time or a sequence number")),
    };
    let trimmed = call.service.trim_stream(&call.context(), TrimStream { stream, before }).await?;
    Ok(TrimStreamResponse { trim: trimmed.trim, shard_count: trimmed.shards })
}

pub(super) async fn describe_trim(
    call: &Call,
    request: DescribeTrimRequest,
) -> Result<DescribeTrimResponse, CallError> {
    let input = DescribeTrim { stream: wire::stream_in(request.stream)?, trim: request.trim };
    let nodes = call.service.describe_trim(&call.context(), input).await?;
    let out = |ErasingNode { id, name, is_down, obstacle }| Node { id: id.0, name, is_down, obstacle };
    Ok(DescribeTrimResponse { nodes: nodes.into_iter().map(out).collect() })
}
