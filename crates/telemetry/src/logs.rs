//! Logs: one event per line on stderr. Stdout belongs to what the user asked for.
//!
//! One thread writes the lines, so that nobody else waits for whoever reads them.

use crate::{InvalidLogFilter, LogFormat, TelemetryOptions};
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
use tracing_subscriber::registry::LookupSpan;

/// Lines that wait to be written; more are dropped. With a few hundred bytes each, they take some 4 MiB.
const QUEUED_LINES_MAX: usize = 8_192;
/// How long whoever reads stderr may stand still before the process ends without him.
const WRITABLE_TIMEOUT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// How long the last lines may take.
const LAST_LINES_TIMEOUT: Duration = Duration::from_millis(1_500);

/// What writes the log of this process, from its start to its end.
static WRITER: Mutex<Option<LogWriter>> = Mutex::new(None);

/// The thread that writes lines. Dropping it waits for the last ones, for about a second at the most.
pub(crate) struct LogWriter {
    thread: WorkerGuard,
    dropped: ErrorCounter,
}

impl LogWriter {
    /// Starts to write to `output` whatever comes by the other half.
    pub(crate) fn start(output: impl Write + Send + 'static) -> (NonBlocking, Self) {
        let queue = NonBlockingBuilder::default().lossy(true).buffered_lines_limit(QUEUED_LINES_MAX);
        let (lines, thread) = queue.thread_name("stderr").finish(output);
        let dropped = lines.error_counter();
        (lines, LogWriter { thread, dropped })
    }

    /// Makes it the process's own, which [`end_logs`] ends.
    pub(crate) fn install(self) {
        *WRITER.lock() = Some(self);
    }
}

/// Writes the last lines of the log, for two seconds or so at the most; what is logged later is lost. Dropping
/// telemetry does it, so this is for who ends the process otherwise.
pub fn end_logs() {
    // Held to the end: whoever else ends the process meanwhile waits as well.
    let mut writer = WRITER.lock();
    let Some(LogWriter { thread, .. }) = writer.take() else { return };
    if stderr_is_writable() {
        // On a thread of its own: when lines fill the queue once more, it complains on stdout, which may stand still
        // or be closed.
        let (ending, ended) = mpsc::channel::<Infallible>();
        let end = move || {
            drop(thread);
            drop(ending);
        };
        if std::thread::Builder::new().name("last lines".to_owned()).spawn(end).is_ok() {
            let _late = ended.recv_timeout(LAST_LINES_TIMEOUT);
        }
    } else {
        // Dropped, it would complain of its full queue on stdout, which may stand still too.
        std::mem::forget(thread);
    }
}

/// Whether stderr takes more, or does so within a second. Where it does not, a write might never return.
pub fn stderr_is_writable() -> bool {
    let stderr = std::io::stderr();
    let mut waiting = [PollFd::new(&stderr, PollFlags::OUT)];
    retry_on_intr(|| poll(&mut waiting, Some(&WRITABLE_TIMEOUT))) != Ok(0)
}

/// How many lines of the log were dropped so far.
pub(crate) fn lines_dropped() -> u64 {
    WRITER.lock().as_ref().map_or(0, |writer| writer.dropped.dropped_lines() as u64)
}

/// The layer that writes log events.
///
/// # Errors
/// None for a filter that was read before.
pub(crate) fn layer<S>(
    options: &TelemetryOptions,
    lines: NonBlocking,
) -> Result<Box<dyn Layer<S> + Send + Sync>, InvalidLogFilter>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    let filter = options.log_filter.to_directives()?;
    let lines = tracing_subscriber::fmt::layer().with_writer(lines);
    Ok(match options.log_format {
        LogFormat::Text => lines.with_ansi(stderr_takes_colour()).with_filter(filter).boxed(),
        LogFormat::Json => lines.json().with_filter(filter).boxed(),
    })
}

/// Colour is for terminals, and only for people who did not decline it. Source: no-color.org.
fn stderr_takes_colour() -> bool {
    let declined = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    std::io::stderr().is_terminal() && !declined
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::Receiver;

    /// Takes nothing until the other end is dropped.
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
    fn who_logs_does_not_wait_for_who_reads_and_lines_that_are_lost_are_counted() {
        let (resume, stalled) = mpsc::channel();
        let (lines, writer) = LogWriter::start(StalledWriter(stalled));
        let subscriber = tracing_subscriber::fmt().with_writer(lines).finish();
        tracing::subscriber::with_default(subscriber, || {
            // One is being written, the others wait, and the last one finds no place.
            (0..QUEUED_LINES_MAX + 2).for_each(|number| tracing::info!(number, "a line"));
        });
        assert!(writer.dropped.dropped_lines() > 0);
        drop(resume);
    }
}
