//! Adds the field `trace_id` to the log lines of a sampled trace.
//!
//! It is a field of the line and not of a span, because a filter such as `warn` hides the spans.

use crate::LogFormat;
use crate::trace_context::sampled_trace_id;
use std::fmt;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

pub(crate) struct WithTraceId<F>(pub F, pub LogFormat);

impl<S, N, F> FormatEvent<S, N> for WithTraceId<F>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut output: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let Some(id) = sampled_trace_id() else { return self.0.format_event(context, output, event) };

        let mut line = String::new();
        self.0.format_event(context, Writer::new(&mut line), event)?;
        match self.1 {
            LogFormat::Text => writeln!(output, "{} trace_id={id}", line.trim_end_matches('\n')),
            LogFormat::Json => {
                let fields = line.strip_suffix("}\n").ok_or(fmt::Error)?;
                writeln!(output, r#"{fields},"trace_id":"{id}"}}"#)
            }
        }
    }
}
