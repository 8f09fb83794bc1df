//! The trace that the running code belongs to: how a request enters it, and how a call to another node continues it.
//!
//! While traces are off, each function only reads one flag.

use crate::fields::SPAN_KIND;
use crate::propagators::{self, Propagators};
use http::HeaderMap;
use opentelemetry::Context;
use opentelemetry::trace::{TraceContextExt, TraceId};
use opentelemetry_sdk::trace::SdkTracer;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The spans that one request may add to its trace on one node. A put needs up to five for each group.
const REQUEST_SPANS_MAX: usize = 1_000;
/// The same for a call that streams records to its client, and so may read for days.
const READER_SPANS_MAX: usize = 16;

static TRACING: OnceLock<Tracing> = OnceLock::new();

struct Tracing {
    tracer: SdkTracer,
    propagators: Propagators,
}

pub(crate) fn enable(tracer: SdkTracer, propagators: Propagators) {
    TRACING.get_or_init(|| Tracing { tracer, propagators });
}

pub(crate) fn is_enabled() -> bool {
    TRACING.get().is_some()
}

pub(crate) fn tracer() -> Option<&'static SdkTracer> {
    TRACING.get().map(|tracing| &tracing.tracer)
}

/// Decides whether a request may start a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// An application's own call. It starts a trace if its caller has none.
    Application,
    /// A call that clients repeat by themselves, such as a health check. It only joins a sampled trace.
    Routine,
    /// A call from another node. It only joins a sampled trace, whatever `OTEL_PROPAGATORS` selects for clients.
    Peer,
}

/// The state that a request's span shares with all its descendants on this node.
#[derive(Debug)]
pub(crate) struct RequestTrace {
    /// Whether the caller named a trace, sampled or not.
    pub has_caller: bool,
    pub has_stream: AtomicBool,
    spans_left: AtomicUsize,
}

impl RequestTrace {
    /// The parent context for the span of a request from `caller`.
    pub fn under(caller: &Context) -> Context {
        caller.with_value(RequestTrace {
            has_caller: caller.has_active_span(),
            has_stream: AtomicBool::new(false),
            spans_left: AtomicUsize::new(REQUEST_SPANS_MAX),
        })
    }

    /// Counts a span. Returns `false` if the request has reached its limit.
    pub fn take_span(&self) -> bool {
        let mut left = self.spans_left.load(Ordering::Relaxed);
        while left > 0 {
            match self.spans_left.compare_exchange(left, left - 1, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return true,
                Err(now) => left = now,
            }
        }
        false
    }
}

/// Whether a span that begins now is exported.
pub fn is_in_trace() -> bool {
    is_enabled() && accepts_spans()
}

pub(crate) fn accepts_spans() -> bool {
    Context::map_current(|context| {
        context.span().span_context().is_sampled()
            && context.get::<RequestTrace>().is_none_or(|request| request.spans_left.load(Ordering::Relaxed) > 0)
    })
}

/// The id of the current trace, if it is sampled.
pub(crate) fn sampled_trace_id() -> Option<TraceId> {
    if !is_enabled() {
        return None;
    }
    Context::map_current(|context| {
        let span = context.span();
        span.span_context().is_sampled().then(|| span.span_context().trace_id())
    })
}

/// Whether traces are on and the `headers` of another node name a trace.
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
pub fn continue_trace(span: &Span, headers: &HeaderMap, traffic: Traffic) {
    let Some(tracing) = TRACING.get() else { return };
    span.record(SPAN_KIND, "server");

    let caller = match traffic {
        Traffic::Application | Traffic::Routine => tracing.propagators.extract(headers),
        Traffic::Peer => propagators::extract_w3c(headers),
    };
    let parent = if traffic == Traffic::Application || caller.span().span_context().is_sampled() {
        RequestTrace::under(&caller)
    } else {
        Context::new().with_telemetry_suppressed()
    };
    if let Err(error) = span.set_parent(parent) {
        tracing::debug!(%error, "cannot continue the caller's trace");
    }
}

/// Lets the current request's trace show only its next few reads.
pub fn trace_only_first_reads() {
    if is_enabled() {
        Context::map_current(|context| {
            if let Some(request) = context.get::<RequestTrace>() {
                request.spans_left.fetch_min(READER_SPANS_MAX, Ordering::Relaxed);
            }
        });
    }
}

/// Adds the current span to the `headers` of a call to another node, if it is sampled.
pub fn propagate_trace(headers: &mut HeaderMap) {
    if sampled_trace_id().is_some() {
        Context::map_current(|context| propagators::inject_w3c(context, headers));
    }
}
