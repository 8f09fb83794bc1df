//! PutRecord.

use super::arrival::has_arrived;
use super::put_records::{entry_bytes, put};
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, PutRecord, PutRecordOutput, RequestContext, messages};

pub(crate) async fn put_record(
    gateway: &Gateway,
    context: &RequestContext,
    request: PutRecord,
) -> Result<PutRecordOutput, ApiError> {
    let map = resolve::served_stream(gateway, context, &request.stream).await?;
    let limit = map.stream.max_record_bytes;
    if entry_bytes(&request.entry) > limit {
        return Err(messages::record_too_large("data", limit));
    }
    // Sequence numbers increase from a shard to its children, and from a stream to its successor of the same name.
    // Every issued number is thus below all future ones, and the ordering needs no further work.
    if let Some(above) = request.above
        && !has_arrived(above, gateway.now())
    {
        return Err(messages::invalid_minimum_sequence_number(&above.to_string(), &map.stream.name, context.account));
    }
    let mut results = put(gateway, context, &map, vec![request.entry]).await?;
    results.pop().expect("one result per entry")
}
