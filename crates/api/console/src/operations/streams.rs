//! ListStreams, GetLimits and ListShards. Each returns everything in one response.

use crate::input::OfStream;
use crate::service::ConsoleBackend;
use anabranch_service::{ApiError, RequestContext, ShardSpan, StreamOverview};
use anabranch_types::StreamLimits;
use serde::Serialize;
use serde_json::{Value, json};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StreamOut {
    name: String,
    status: &'static str,
    mode: &'static str,
    shards: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_tiered: bool,
    retention_hours: Option<u64>,
}

/// Times are milliseconds since the Unix epoch. Hash keys are strings, because they do not fit in JSON numbers.
#[derive(Serialize)]
pub(crate) struct ShardOut {
    id: u32,
    parents: Vec<u32>,
    start: String,
    end: String,
    group: u32,
    opened: u64,
    closed: Option<u64>,
}

pub(crate) async fn list(backend: &dyn ConsoleBackend, context: &RequestContext) -> Result<Vec<StreamOut>, ApiError> {
    let out = |StreamOverview { name, status, mode, details }| StreamOut {
        name: name.to_string(),
        status: status.as_str(),
        mode: mode.as_str(),
        shards: details.as_ref().map(|details| details.open_shards),
        is_tiered: details.as_ref().is_some_and(|details| details.is_tiered),
        retention_hours: details.map(|details| details.retention.as_secs() / 3600),
    };
    Ok(backend.streams(context, None).await?.into_iter().map(out).collect())
}

/// The rates are per shard and second.
pub(crate) async fn limits(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: OfStream,
) -> Result<Value, ApiError> {
    let details = backend.streams(context, Some(request.stream.0)).await?.pop().and_then(|stream| stream.details);
    Ok(match details.map(|details| details.limits).unwrap_or_default() {
        StreamLimits::Default => json!("default"),
        StreamLimits::Off => json!("off"),
        StreamLimits::Custom { rates } => json!({
            "writeBytes": rates.write_bytes_per_second,
            "writeRecords": rates.write_records_per_second,
            "readBytes": rates.read_bytes_per_second,
            "readCalls": rates.read_calls_per_second,
            "consumerReadBytes": rates.consumer_read_bytes_per_second,
        }),
    })
}

pub(crate) async fn shards(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: OfStream,
) -> Result<Vec<ShardOut>, ApiError> {
    let out = |shard: ShardSpan| ShardOut {
        id: shard.id.0,
        parents: shard.parents.iter().map(|parent| parent.0).collect(),
        start: shard.range.start().to_string(),
        end: shard.range.end().to_string(),
        group: shard.group.0,
        opened: shard.opened.as_millis(),
        closed: shard.closed.map(|closed| closed.as_millis()),
    };
    Ok(backend.shards(context, request.stream.0).await?.into_iter().map(out).collect())
}
