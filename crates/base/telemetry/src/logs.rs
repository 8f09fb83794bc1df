//! Logs one event per line to stderr. Stdout is reserved for command output.
//!
//! A dedicated thread writes the lines, so a slow reader blocks no other thread.

use crate::deferred_spans::{EnterSpans, WithDeferredSpans};
use crate::escaping::{EscapedFields, EscapedJson};
use crate::rate_limit::{self, RATE_LIMIT};
use crate::trace_ids::WithTraceId;
use crate::{InvalidLogFilter, LogFormat, TelemetryOptions, false_alarms};
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use std::convert::Infallible;
use std::io::{IsTerminal, Write};
use std::sync::mpsc;
use std::time::Duration;
use tracing::Subscriber;
use tracing_appender::non_blocking::{ErrorCounter, NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{FilterExt, LevelFilter, filter_fn};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::registry::LookupSpan;

/// The size of the line queue, about 4 MiB at a few hundred bytes per line. Further lines are dropped.
const QUEUED_LINES_MAX: usize = 8_192;
/// How long to wait on exit for stderr to become writable.
const WRITABLE_TIMEOUT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// How long to wait on exit for the last lines to be written.
const LAST_LINES_TIMEOUT: Duration = Duration::from_millis(1_500);

static WRITER: Mutex<Option<LogWriter>> = Mutex::new(None);

/// The thread that writes lines. Dropping it waits up to about a second for the queue to drain.
pub(crate) struct LogWriter {
    thread: WorkerGuard,
    dropped: ErrorCounter,
}

impl LogWriter {
    /// Starts the thread. Lines sent to the returned writer go to `output`.
    pub(crate) fn start(output: impl Write + Send + 'static) -> (NonBlocking, Self) {
        let queue = NonBlockingBuilder::default().lossy(true).buffered_lines_limit(QUEUED_LINES_MAX);
        let (lines, thread) = queue.thread_name("stderr").finish(output);
        let dropped = lines.error_counter();
        (lines, LogWriter { thread, dropped })
    }

    /// Makes this the process's writer, which [`end_logs`] stops.
    pub(crate) fn install(self) {
        *WRITER.lock() = Some(self);
    }
}

/// Flushes the log for up to about two seconds. Later events are lost. Dropping [`crate::Telemetry`] calls this, so it
/// is needed only on other exit paths.
pub fn end_logs() {
    RATE_LIMIT.flush();
    // Hold the lock throughout, so that a concurrent exit also waits for the flush.
    let mut writer = WRITER.lock();
    let Some(LogWriter { thread, .. }) = writer.take() else { return };
    if stderr_is_writable() {
        // Drop the guard on another thread. If the queue is full, it prints to stdout, which may be blocked or closed.
        let (ending, ended) = mpsc::channel::<Infallible>();
        let end = move || {
            drop(thread);
            drop(ending);
        };
        if std::thread::Builder::new().name("last lines".to_owned()).spawn(end).is_ok() {
            let _late = ended.recv_timeout(LAST_LINES_TIMEOUT);
        }
    } else {
        // Dropping the guard would print to stdout, which may be blocked too.
        std::mem::forget(thread);
    }
}

/// Whether stderr becomes writable within a second. If not, a write may block forever.
pub fn stderr_is_writable() -> bool {
    let stderr = std::io::stderr();
    let mut waiting = [PollFd::new(&stderr, PollFlags::OUT)];
    retry_on_intr(|| poll(&mut waiting, Some(&WRITABLE_TIMEOUT))) != Ok(0)
}

/// The number of log lines dropped so far.
pub(crate) fn lines_dropped() -> u64 {
    WRITER.lock().as_ref().map_or(0, |writer| writer.dropped.dropped_lines() as u64)
}

/// The layer that writes log events.
///
/// # Errors
/// None in practice, because the filter was validated when it was parsed.
pub(crate) fn layer<S>(
    options: &TelemetryOptions,
    lines: NonBlocking,
) -> Result<Box<dyn Layer<S> + Send + Sync>, InvalidLogFilter>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    // If either filter lacks a level hint, the combination has none, and `tracing` cannot skip call sites by level.
    let false_alarms = filter_fn(false_alarms::is_logged).with_max_level_hint(LevelFilter::TRACE);
    // A summary stands for lines that passed the user's filter, so it passes too, whatever targets that filter names.
    let summaries = format!("{}=info", rate_limit::TARGET).parse().expect("a module path is a valid target");
    let filter = options.log_filter.to_directives()?.add_directive(summaries).and(false_alarms).and(RATE_LIMIT.clone());
    let formatter = formatter(options.log_format, stderr_takes_colour(), options.enter_deferred_spans, lines);
    Ok(formatter.with_filter(filter).boxed())
}

/// Writes each event as exactly one line, whatever its fields contain.
fn formatter<S, W>(format: LogFormat, has_colour: bool, enter: EnterSpans, lines: W) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    W: for<'writer> MakeWriter<'writer> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer().with_writer(lines);
    match format {
        LogFormat::Text => {
            let lines = lines.with_ansi(has_colour).fmt_fields(EscapedFields);
            // A line with a trace id is formatted into a buffer, which does not know about colour.
            let lines = lines.map_event_format(|text| WithDeferredSpans { format: text.with_ansi(has_colour), enter });
            lines.map_event_format(|text| WithTraceId(text, format)).boxed()
        }
        LogFormat::Json => {
            let lines = lines.json().map_event_format(|json| WithDeferredSpans { format: json, enter });
            lines.map_event_format(|json| EscapedJson(WithTraceId(json, format))).boxed()
        }
    }
}

/// Use colour only on a terminal, and only if `NO_COLOR` is not set. Source: no-color.org.
fn stderr_takes_colour() -> bool {
    let declined = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    std::io::stderr().is_terminal() && !declined
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::mpsc::Receiver;
    use tracing_subscriber::layer::SubscriberExt;

    #[derive(Clone, Default)]
    struct Captured(Arc<Mutex<Vec<u8>>>);

    impl Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// Logs one event that contains `text` five times: in each place that a log statement can put it.
    fn logged(format: LogFormat, text: &str) -> String {
        let captured = Captured::default();
        let output = captured.clone();
        let subscriber =
            tracing_subscriber::registry().with(formatter(format, false, Vec::new, move || output.clone()));
        tracing::subscriber::with_default(subscriber, || {
            let span = tracing::info_span!("call", early = %text, late = tracing::field::Empty).entered();
            span.record("late", tracing::field::display(text));
            let error = std::io::Error::other(text);
            tracing::warn!(key = %text, error = &error as &dyn std::error::Error, "no key {text}");
        });
        String::from_utf8(captured.0.lock().clone()).expect("logs are UTF-8")
    }

    #[test]
    fn a_callers_text_cannot_start_a_line_or_control_a_terminal() {
        for format in [LogFormat::Text, LogFormat::Json] {
            for c in ('\0'..' ').chain('\x7f'..='\u{9f}').chain(['\u{2028}', '\u{2029}', '\u{202e}']) {
                let log = logged(format, &format!("a{c}ERROR forged"));
                let line = log.strip_suffix('\n').expect("an event ends with a newline");
                assert!(!line.contains(c), "{line:?}");
            }
        }
    }

    #[test]
    fn escaped_text_stays_readable() {
        let text = logged(LogFormat::Text, "ä\nb\u{2028}");
        assert_eq!(text.matches(r"ä\nb\u{2028}").count(), 5, "{text}");
        let json = logged(LogFormat::Json, "ä\nb\u{2028}");
        assert!(json.contains(r#""key":"ä\nb\u2028""#), "{json}");
    }

    /// Blocks every write until the sender is dropped.
    struct StalledWriter(Receiver<()>);

    impl Write for StalledWriter {
        fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
            let _resumed = self.0.recv();
            Ok(line.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn logging_does_not_block_on_a_stalled_reader_and_counts_dropped_lines() {
        let (resume, stalled) = mpsc::channel();
        let (lines, writer) = LogWriter::start(StalledWriter(stalled));
        let subscriber = tracing_subscriber::fmt().with_writer(lines).finish();
        tracing::subscriber::with_default(subscriber, || {
            // One line is being written and the queue holds the next ones, so the last is dropped.
            (0..QUEUED_LINES_MAX + 2).for_each(|number| tracing::info!(number, "a line"));
        });
        assert!(writer.dropped.dropped_lines() > 0);
        drop(resume);
    }
}
