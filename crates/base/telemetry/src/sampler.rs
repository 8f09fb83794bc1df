//! Lets only a request start a trace.

use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId, TraceState};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Config, SamplingDecision, SamplingResult, ShouldSample};

/// Drops the spans of background work, each of which would be a trace of its own. It leaves the others to the sampler
/// that the `OTEL_` variables select.
#[derive(Debug, Clone)]
pub(crate) struct RequestSampler(Box<dyn ShouldSample>);

impl RequestSampler {
    pub(crate) fn from_environment() -> Self {
        RequestSampler(Config::default().sampler)
    }
}

impl ShouldSample for RequestSampler {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        // A sampler such as `always_on` would keep the children of a dropped span.
        if *kind == SpanKind::Server || parent.is_some_and(|parent| parent.span().span_context().is_sampled()) {
            return self.0.should_sample(parent, trace, name, kind, attributes, links);
        }
        SamplingResult { decision: SamplingDecision::Drop, attributes: Vec::new(), trace_state: TraceState::default() }
    }
}
