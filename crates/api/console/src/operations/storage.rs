//! The data that a stream keeps: its size, cap, protection, short retention and trims.

use crate::input::{OfStream, Stream, invalid};
use crate::service::ConsoleBackend;
use anabranch_service::{
    ApiError, DescribeStreamStorage, DescribeTrim, RequestContext, SetShortRetention, StreamSelector, TrimPoint,
    TrimStream, UpdateStreamCap, UpdateStreamProtection,
};
use anabranch_types::{SequenceNumber, StreamCap, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};
use std::num::NonZeroU64;

/// A request with one parameter.
#[derive(Deserialize)]
pub(crate) struct With<T> {
    stream: Stream,
    value: T,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Cap {
    Default,
    Custom(NonZeroU64),
    Off,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Before {
    /// Milliseconds since the Unix epoch.
    Time(u64),
    SequenceNumber(String),
}

pub(crate) async fn describe(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: OfStream,
) -> Result<Value, ApiError> {
    let stream = StreamSelector::by_name(request.stream.0);
    let storage =
        backend.describe_stream_storage(context, DescribeStreamStorage { stream, is_consistent: false }).await?;
    let cap_mode = match storage.cap {
        StreamCap::Default => "default",
        StreamCap::Custom { .. } => "custom",
        StreamCap::Off => "off",
    };
    Ok(json!({
        "storedBytes": storage.stored_bytes,
        "capMode": cap_mode,
        "capBytes": storage.cap_bytes,
        "isProtected": storage.is_protected,
        "tier": storage.tier.map(|tier| json!({
            "localRetentionSeconds": tier.local_retention.map(|span| span.as_secs()),
            "tieredBytes": tier.tiered_bytes,
            "backlogBytes": tier.backlog_bytes,
        })),
    }))
}

pub(crate) async fn set_cap(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: With<Cap>,
) -> Result<bool, ApiError> {
    let stream = StreamSelector::by_name(request.stream.0);
    let cap = match request.value {
        Cap::Default => StreamCap::Default,
        Cap::Custom(bytes) => StreamCap::Custom { bytes },
        Cap::Off => StreamCap::Off,
    };
    backend.update_stream_cap(context, UpdateStreamCap { stream, cap }).await?;
    Ok(true)
}

pub(crate) async fn set_protection(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: With<bool>,
) -> Result<bool, ApiError> {
    let stream = StreamSelector::by_name(request.stream.0);
    backend.update_stream_protection(context, UpdateStreamProtection { stream, is_protected: request.value }).await?;
    Ok(true)
}

pub(crate) async fn set_retention(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: With<i64>,
) -> Result<bool, ApiError> {
    let stream = StreamSelector::by_name(request.stream.0);
    backend.set_short_retention(context, SetShortRetention { stream, hours: request.value }).await?;
    Ok(true)
}

pub(crate) async fn trim(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: With<Before>,
) -> Result<Value, ApiError> {
    let stream = StreamSelector::by_name(request.stream.0);
    let before = match request.value {
        Before::Time(millis) => TrimPoint::Time(Timestamp::from_millis(millis)),
        Before::SequenceNumber(text) => TrimPoint::SequenceNumber(SequenceNumber::parse(&text).map_err(invalid)?),
    };
    let trimmed = backend.trim_stream(context, TrimStream { stream, before }).await?;
    Ok(json!({ "trim": trimmed.trim, "shards": trimmed.shards }))
}

/// The nodes that may still hold the records of a trim.
pub(crate) async fn erasing_nodes(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: With<u64>,
) -> Result<Vec<Value>, ApiError> {
    let stream = StreamSelector::by_name(request.stream.0);
    let nodes = backend.describe_trim(context, DescribeTrim { stream, trim: request.value }).await?;
    Ok(nodes.iter().map(|node| json!({ "id": node.id.0, "isDown": node.is_down, "obstacle": node.obstacle })).collect())
}
