//! Carries a trace across processes in the W3C headers `traceparent` and `tracestate`.
//!
//! While traces are off, each function only reads one flag.

use crate::fields::SPAN_KIND;
use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::Context;
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::{Status, TraceContextExt};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// A longer header is ignored, so that a client cannot push a forwarded call over its header limit. Source: W3C Trace
/// Context, "tracestate Limits".
const HEADER_BYTES_MAX: usize = 512;

static ENABLED: AtomicBool = AtomicBool::new(false);

pub(crate) fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

fn is_enabled() -> bool {
    ENABLED.load(Ordering::Relaxed)
}

/// Whether the current code runs in a trace.
pub fn is_in_trace() -> bool {
    is_enabled() && Context::map_current(|context| context.has_active_span())
}

/// Whether traces are on and `headers` name a trace.
pub fn carries_trace(headers: &HeaderMap) -> bool {
    is_enabled() && headers.contains_key("traceparent")
}

/// A handle that keeps `span` open for work that outlives it. Empty while traces are off.
pub fn keep_if_traced(span: impl FnOnce() -> Span) -> Span {
    if is_enabled() { span() } else { Span::none() }
}

/// Makes `span` a server span, and a child of the caller's span if `headers` name a valid one.
///
/// `span` must declare [`SPAN_KIND`] and must not have been entered yet.
pub fn continue_trace(span: &Span, headers: &HeaderMap) {
    if !is_enabled() {
        return;
    }
    span.record(SPAN_KIND, "server");
    let caller = TraceContextPropagator::new().extract_with_context(&Context::new(), &Incoming(headers));
    if let Err(error) = span.set_parent(caller) {
        tracing::debug!(%error, "cannot continue the caller's trace");
    }
}

/// Adds the current span to the `headers` of an outgoing call.
pub fn propagate_trace(headers: &mut HeaderMap) {
    if is_enabled() {
        Context::map_current(|context| TraceContextPropagator::new().inject_context(context, &mut Outgoing(headers)));
    }
}

/// Sets the status of `span` to an error with the description `error`.
pub fn record_failure(span: &Span, error: impl Display) {
    if is_enabled() {
        span.set_status(Status::error(error.to_string()));
    }
}

struct Incoming<'a>(&'a HeaderMap);

impl Extractor for Incoming<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).filter(|value| value.len() <= HEADER_BYTES_MAX)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}

struct Outgoing<'a>(&'a mut HeaderMap);

impl Injector for Outgoing<'_> {
    fn set(&mut self, name: &str, value: String) {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value))
            && !value.is_empty()
        {
            self.0.insert(name, value);
        }
    }
}
