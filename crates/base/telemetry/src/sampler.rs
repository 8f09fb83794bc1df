//! Lets only a request start a trace, and bounds the spans of each request.

use crate::trace_context::RequestTrace;
use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingDecision, SamplingResult, ShouldSample};

/// Leaves requests to the sampler that the `OTEL_` variables select. Every other span follows its parent, so the spans
/// of background work are dropped.
#[derive(Debug, Clone)]
pub(crate) struct RequestSampler(pub Sampler);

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
        if *kind == SpanKind::Server {
            return self.0.should_sample(parent, trace, name, kind, attributes, links);
        }

        let parent = parent.filter(|parent| {
            parent.span().span_context().is_sampled() && parent.get().is_none_or(RequestTrace::take_span)
        });
        SamplingResult {
            decision: if parent.is_some() { SamplingDecision::RecordAndSample } else { SamplingDecision::Drop },
            attributes: Vec::new(),
            trace_state: parent.map(|parent| parent.span().span_context().trace_state().clone()).unwrap_or_default(),
        }
    }
}
