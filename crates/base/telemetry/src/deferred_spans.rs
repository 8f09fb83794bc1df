//! Adds the spans that exist only while a line is formatted.

use std::fmt;
use tracing::span::EnteredSpan;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Creates and enters the spans of the code that logs a line.
pub type EnterSpans = fn() -> Vec<EnteredSpan>;

pub(crate) struct WithDeferredSpans<F> {
    pub format: F,
    pub enter: EnterSpans,
}

impl<S, N, F> FormatEvent<S, N> for WithDeferredSpans<F>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, output: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let _entered = (self.enter)();
        self.format.format_event(context, output, event)
    }
}
