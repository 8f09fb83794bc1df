//! PutRecord.

use super::arrival::is_genuine;
use super::put_records::put;
use crate::gateway::Gateway;
use crate::monitoring::{PutMeter, record_rejected_put};
use crate::resolve;
use anabranch_catalog::StreamMap;
use anabranch_service::{ApiError, Operation, PutRecord, PutRecordOutput, RequestContext, messages};
use std::sync::Arc;

pub(crate) async fn put_record(
    gateway: &Gateway,
    context: &RequestContext,
    request: PutRecord,
) -> Result<PutRecordOutput, ApiError> {
    let map = resolve::served_stream(gateway, context, &request.stream).await?;
    check(gateway, context, &map, &request).await.inspect_err(|_| record_rejected_put(gateway, &map))?;

    let mut meter = PutMeter::start(gateway, 1);
    let results = put(gateway, context, &map, Operation::PutRecord, vec![request.entry], &mut meter).await;
    meter.finish(gateway, &map, Operation::PutRecord);
    results?.pop().expect("one result per entry")
}

/// Checks the request against its stream.
pub(crate) async fn check(
    gateway: &Gateway,
    context: &RequestContext,
    map: &Arc<StreamMap>,
    request: &PutRecord,
) -> Result<(), ApiError> {
    let limit = map.stream.max_record_bytes;
    if !request.entry.fits(limit) {
        return Err(messages::record_too_large("data", limit));
    }
    // Sequence numbers increase from a shard to its children, and from a stream to its successor of the same name.
    // Every issued number is thus below all future ones, and the ordering needs no further work.
    if let Some(above) = request.above
        && !is_genuine(gateway, context, map, above).await?
    {
        return Err(messages::invalid_minimum_sequence_number(&above.to_string(), &map.stream.name, context.account));
    }
    Ok(())
}
