//! Names and attributes of exported spans. Logs do not show them, and only a sampled span pays for them.
//!
//! Source: OpenTelemetry, semantic conventions for RPC spans, messaging spans and "Recording errors".

use crate::trace_context::{RequestTrace, is_enabled};
use opentelemetry::trace::{SpanRef, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The conventions' value for a method or an error outside the known ones.
pub const OTHER: &str = "_OTHER";

/// The protocol of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RpcSystem {
    Aws,
    Grpc,
}

fn if_sampled(span: &Span, describe: impl FnOnce(&SpanRef<'_>)) {
    if is_enabled() {
        let context = span.context();
        let exported = context.span();
        if exported.is_recording() {
            describe(&exported);
        }
    }
}

/// Names `span` after its method, which has the form `SERVICE/METHOD`, or is `None` if unknown.
///
/// Call it once, and after [`crate::continue_trace`].
pub fn record_rpc(span: &Span, system: RpcSystem, method: impl FnOnce() -> Option<String>, client: Option<IpAddr>) {
    if_sampled(span, |exported| {
        let system = match system {
            RpcSystem::Aws => "aws-api",
            RpcSystem::Grpc => "grpc",
        };
        let method = method();
        exported.update_name(method.clone().unwrap_or_else(|| system.to_owned()));

        if let Some(method) = &method
            && let Some((_, operation)) = method.rsplit_once('/')
            && !method.starts_with("anabranch.peer.")
            && let Some(kind) = messaging_type(operation)
        {
            exported.set_attributes(messaging_operation(operation, kind));
        }
        exported.set_attribute(KeyValue::new("rpc.system.name", system));
        exported.set_attribute(KeyValue::new("rpc.method", method.unwrap_or_else(|| OTHER.to_owned())));
        exported.set_attributes(client.map(|address| KeyValue::new("client.address", address.to_string())));
    });
}

/// What an operation of either API does with records.
fn messaging_type(operation: &str) -> Option<&'static str> {
    match operation {
        "PutRecord" | "PutRecords" | "Produce" => Some("send"),
        "GetRecords" | "SubscribeToShard" | "Follow" | "Consume" => Some("receive"),
        "ReceiveQueueRecords" | "ReceiveDeadLetterQueueRecords" => Some("receive"),
        "Checkpoint" | "AcknowledgeQueueRecords" | "AcknowledgeDeadLetterQueueRecords" => Some("settle"),
        _ => None,
    }
}

pub(crate) fn messaging_operation(name: &str, kind: &'static str) -> [KeyValue; 2] {
    [KeyValue::new("messaging.operation.name", name.to_owned()), KeyValue::new("messaging.operation.type", kind)]
}

/// Names the stream of the current request, and the number of records if it writes a batch.
///
/// Only a request's first call counts, and it must be made directly in the request's span.
pub fn record_stream(stream: &impl Display, batch_records: Option<usize>) {
    if !is_enabled() {
        return;
    }
    Context::map_current(|context| {
        let exported = context.span();
        let is_first = |request: &RequestTrace| !request.has_stream.swap(true, Ordering::Relaxed);
        if exported.span_context().is_sampled() && context.get().is_some_and(is_first) {
            let records = batch_records.and_then(|records| i64::try_from(records).ok());
            exported.set_attribute(KeyValue::new("messaging.system", "anabranch"));
            exported.set_attribute(KeyValue::new("messaging.destination.name", stream.to_string()));
            exported.set_attributes(records.map(|records| KeyValue::new("messaging.batch.message_count", records)));
        }
    });
}

/// Records the `code` of a response. The span fails only if the server is at fault.
pub fn record_response(span: &Span, code: &'static str, is_server_error: bool) {
    if_sampled(span, |exported| exported.set_attribute(KeyValue::new("rpc.status_code", code)));
    if is_server_error {
        record_failure(span, code, code);
    }
}

/// Marks `span` as failed. `kind` is an error code or [`OTHER`].
pub fn record_failure(span: &Span, kind: &'static str, description: impl Display) {
    if_sampled(span, |exported| {
        exported.set_attribute(KeyValue::new("error.type", kind));
        exported.set_status(Status::error(description.to_string()));
    });
}
