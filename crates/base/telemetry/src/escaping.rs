//! Escapes control characters in log events, so that a client's text cannot forge a line or control a terminal.
//!
//! This covers messages, event fields and span fields. A log statement needs no escaping of its own.

use std::fmt::{self, Write};
use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Formats the fields of the text format. A newline becomes `\n`.
pub(crate) struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, output: Writer<'writer>, fields: R) -> fmt::Result {
        let mut escaping = Escaping { output, escape: |output, c| write!(output, "{}", c.escape_default()) };
        DefaultFields::new().format_fields(Writer::new(&mut escaping), fields)
    }
}

/// Wraps the JSON format. JSON escapes only ASCII control characters, but some readers also split lines at others.
pub(crate) struct EscapedJson<F>(pub F);

impl<S, N, F> FormatEvent<S, N> for EscapedJson<F>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, output: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut escaping = Escaping {
            output,
            // The only newline that is still unescaped ends the event.
            escape: |output, c| {
                if c == '\n' { output.write_char(c) } else { write!(output, "\\u{:04x}", u32::from(c)) }
            },
        };
        self.0.format_event(context, Writer::new(&mut escaping), event)
    }
}

/// Control characters, Unicode's line and paragraph separators, and the characters that reorder displayed text.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

struct Escaping<'writer> {
    output: Writer<'writer>,
    escape: fn(&mut Writer<'_>, char) -> fmt::Result,
}

impl Write for Escaping<'_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some((at, c)) = text.char_indices().find(|(_, c)| needs_escape(*c)) {
            self.output.write_str(&text[..at])?;
            (self.escape)(&mut self.output, c)?;
            text = &text[at + c.len_utf8()..];
        }
        self.output.write_str(text)
    }
}
