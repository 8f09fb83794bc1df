//! Gives each write of a long call a trace of its own, so that every trace is bounded and is sampled by itself.

use crate::conventions::messaging_operation;
use crate::trace_context::{RequestTrace, tracer};
use opentelemetry::Context;
use opentelemetry::trace::{SpanBuilder, SpanKind, TraceContextExt};
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;

/// These stay in the trace of the call's client, which then shows a short call completely.
const WRITES_IN_CALLERS_TRACE: usize = 4;

/// The traces of one Produce call's writes.
#[derive(Debug, Default)]
pub struct WriteTraces {
    writes: usize,
}

/// The root span of a write, unless the write stays in the trace of its call.
#[derive(Debug)]
pub struct WriteTrace(Option<Context>);

impl WriteTraces {
    /// Begins the trace of the next write to `stream`. Call it in the span of the call, to which the trace links.
    pub fn begin(&mut self, stream: Option<&impl Display>) -> WriteTrace {
        let Some(tracer) = tracer() else { return WriteTrace(None) };
        let call = Context::current();
        self.writes = self.writes.saturating_add(1);
        if self.writes <= WRITES_IN_CALLERS_TRACE && call.get::<RequestTrace>().is_some_and(|call| call.has_caller) {
            return WriteTrace(None);
        }

        let parent = RequestTrace::under(&Context::new());
        let root = SpanBuilder::from_name("send").with_kind(SpanKind::Server).start_with_context(tracer, &parent);
        let write = parent.with_span(root);
        if write.span().is_recording() {
            let root = write.span();
            if let Some(stream) = stream {
                root.update_name(format!("send {stream}"));
            }
            root.set_attributes(messaging_operation("send", "send"));
            if call.span().span_context().is_sampled() {
                root.add_link(call.span().span_context().clone(), Vec::new());
            }
        }
        WriteTrace(Some(write))
    }
}

impl WriteTrace {
    /// Creates and runs a write in this trace, and then ends its root span.
    pub async fn run<F: Future>(self, create: impl FnOnce() -> F) -> F::Output {
        let mut write = pin!(async move { create().await });
        poll_fn(|task| {
            let _current = self.0.clone().map(Context::attach);
            write.as_mut().poll(task)
        })
        .await
    }
}
