//! Limits how often each log statement writes, so that no input can flood the log and no call site needs its own limit.
//!
//! The lines of a statement have the same subject if their message and their [`SUBJECT_FIELDS`] are equal. A burst with
//! one line per group or per configuration key therefore passes, while a repeated warning does not.

use crate::fields;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt::{self, Write};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tracing::callsite::Identifier;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata};
use tracing_subscriber::layer::{Context, Filter};

/// The period of both limits and of the summaries.
const INTERVAL: Duration = Duration::from_secs(60);
/// The warnings, errors or audited rejections that one statement writes about one subject in an interval.
const SUBJECT_LINES_MAX: usize = 20;
/// The lines that one statement writes in an interval. It exceeds the largest number of groups.
const STATEMENT_LINES_MAX: usize = 2_000;
const EXAMPLE_CHARS_MAX: usize = 500;
const SUBJECT_FIELDS: [&str; 6] = ["message", fields::GROUP, fields::NODE, fields::STREAM, fields::SHARD, "file"];
/// One caller's denials must not hide those of another.
const AUDIT_SUBJECT_FIELDS: [&str; 3] = ["caller", "address", "action"];
/// The target of the summaries.
pub(crate) const TARGET: &str = module_path!();
/// `processor` relays the log of a user's program, which must stay complete.
const UNLIMITED_TARGETS: [&str; 2] = [TARGET, "processor"];

/// The limit of this process's log.
pub(crate) static RATE_LIMIT: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);

/// A filter for events at INFO and above. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct RateLimit(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    statements: HashMap<Identifier, Statement>,
    suppressed_total: u64,
}

#[derive(Default)]
struct Statement {
    /// The lines written in this interval.
    written: usize,
    subjects: HashMap<u64, Subject>,
    unreported: Option<Summary>,
}

#[derive(Default)]
struct Subject {
    written: usize,
    /// Whether it exceeded its limit in this interval.
    is_flooding: bool,
}

struct Summary {
    statement: &'static Metadata<'static>,
    lines: usize,
    example: String,
}

impl RateLimit {
    /// Starts the thread that ends each interval.
    pub fn start(&'static self) -> std::io::Result<()> {
        #[allow(
            clippy::disallowed_methods,
            reason = "the simulator has its own log, and this thread has no other work"
        )]
        let run = move || {
            loop {
                std::thread::sleep(INTERVAL);
                self.end_interval();
            }
        };
        std::thread::Builder::new().name("log summaries".to_owned()).spawn(run).map(drop)
    }

    /// The number of lines suppressed so far.
    pub fn suppressed_total(&self) -> u64 {
        self.0.lock().suppressed_total
    }

    /// Reports every suppressed line that no summary has covered.
    pub fn flush(&self) {
        self.report(|statement| statement.unreported.take());
    }

    fn end_interval(&self) {
        self.report(Statement::end_interval);
    }

    fn report(&self, summary: impl FnMut(&mut Statement) -> Option<Summary>) {
        let summaries: Vec<_> = self.0.lock().statements.values_mut().filter_map(summary).collect();
        for Summary { statement, lines, example } in summaries {
            let source = statement.target();
            match *statement.level() {
                _ if source == fields::AUDIT_TARGET => {
                    tracing::info!(name: fields::AUDIT_CHANGE, target: fields::AUDIT_TARGET, lines, example, "suppressed similar log lines");
                }
                Level::ERROR => tracing::error!(lines, source, example, "suppressed similar log lines"),
                Level::WARN => tracing::warn!(lines, source, example, "suppressed similar log lines"),
                _ => tracing::info!(lines, source, example, "suppressed similar log lines"),
            }
        }
    }
}

impl Statement {
    fn admit(&mut self, subject: u64, statement: &Metadata<'_>) -> bool {
        let is_full = self.subjects.len() >= STATEMENT_LINES_MAX && !self.subjects.contains_key(&subject);
        if self.written >= STATEMENT_LINES_MAX || is_full {
            return false;
        }
        if *statement.level() != Level::INFO || statement.target() == fields::AUDIT_TARGET {
            let subject = self.subjects.entry(subject).or_default();
            if subject.written >= SUBJECT_LINES_MAX {
                subject.is_flooding = true;
                return false;
            }
            subject.written += 1;
        }
        self.written += 1;
        true
    }

    /// An agent may follow its own log, where each summary causes another warning. That loop ends for two reasons: a
    /// flooding subject stays silent in the next interval, and a few suppressed lines alone cause no summary.
    fn end_interval(&mut self) -> Option<Summary> {
        let has_written = std::mem::take(&mut self.written) > 0;
        let summary = self.unreported.take_if(|summary| has_written || summary.lines > SUBJECT_LINES_MAX);
        self.subjects.retain(|_, subject| std::mem::take(&mut subject.is_flooding) && summary.is_some());
        summary
    }
}

impl<S> Filter<S> for RateLimit {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn callsite_enabled(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::always()
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::TRACE)
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let is_unlimited = UNLIMITED_TARGETS.contains(&metadata.target()) || metadata.name() == fields::AUDIT_CHANGE;
        if *metadata.level() > Level::INFO || is_unlimited {
            return true;
        }
        // Format before locking, because a field's `Debug` may log or panic.
        let (subject, text) = describe(event);
        let State { statements, suppressed_total } = &mut *self.0.lock();
        let statement = statements.entry(metadata.callsite()).or_default();
        let is_admitted = statement.admit(subject, metadata);
        if !is_admitted {
            *suppressed_total += 1;
            let first = || {
                let example = text.trim_end().chars().take(EXAMPLE_CHARS_MAX).collect();
                Summary { statement: metadata, lines: 0, example }
            };
            statement.unreported.get_or_insert_with(first).lines += 1;
        }
        is_admitted
    }
}

/// Returns the hash of the event's subject, and its fields as text.
fn describe(event: &Event<'_>) -> (u64, String) {
    let mut subject = DefaultHasher::new();
    let mut text = String::new();
    let is_audit = event.metadata().target() == fields::AUDIT_TARGET;
    let subject_fields: &[&str] = if is_audit { &AUDIT_SUBJECT_FIELDS } else { &SUBJECT_FIELDS };
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        let start = text.len();
        let _incomplete = match field.name() {
            "message" => write!(text, "{value:?} "),
            name => write!(text, "{name}={value:?} "),
        };
        if subject_fields.contains(&field.name()) {
            text[start..].hash(&mut subject);
        }
    });
    (subject.finish(), text)
}

#[cfg(test)]
mod tests;
