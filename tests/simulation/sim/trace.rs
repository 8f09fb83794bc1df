//! The trace of a run: one line per event, with the simulated time, the node and the message.
//!
//! It contains our log events and turmoil's network events. It uses no real time, so two runs of a seed give the same
//! trace.

use crate::coverage::Coverage;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// The lines kept for a failure report.
const KEPT_LINES: usize = 400;

/// The trace of this process. Clones share it.
#[derive(Clone)]
pub struct Trace(Arc<Inner>);

struct Inner {
    elapsed_us: AtomicU64,
    spans: AtomicU64,
    state: Mutex<State>,
}

struct State {
    out: Option<Box<dyn Write + Send>>,
    last: VecDeque<String>,
    coverage: Coverage,
    /// The node that is running. turmoil enters a span with its name on each tick.
    node: String,
    entered: Vec<(u64, String)>,
}

/// Installs the global tracing subscriber. It writes all events to `out`, and keeps the latest INFO events in memory.
///
/// # Panics
/// If a subscriber is already installed.
pub fn install(out: Option<Box<dyn Write + Send>>) -> Trace {
    let state =
        State { out, last: VecDeque::new(), coverage: Coverage::default(), node: String::new(), entered: Vec::new() };
    let inner = Inner { elapsed_us: AtomicU64::new(0), spans: AtomicU64::new(1), state: Mutex::new(state) };
    let trace = Trace(Arc::new(inner));
    tracing::subscriber::set_global_default(Listener(trace.clone())).expect("no subscriber is installed yet");
    trace
}

impl Trace {
    /// Sets the simulated time for later events.
    pub fn at(&self, elapsed: Duration) {
        self.0.elapsed_us.store(elapsed.as_micros() as u64, Ordering::Relaxed);
    }

    pub fn last_lines(&self) -> Vec<String> {
        self.0.state.lock().last.iter().cloned().collect()
    }

    /// How often the run has taken each counted path.
    pub fn coverage(&self) -> Coverage {
        self.0.state.lock().coverage
    }

    pub fn flush(&self) {
        if let Some(out) = &mut self.0.state.lock().out {
            // A failure shows as a truncated trace.
            drop(out.flush());
        }
    }
}

/// Whether an event comes from the broker or the simulator.
fn is_ours(target: &str) -> bool {
    target.starts_with("anabranch") || target.starts_with(env!("CARGO_CRATE_NAME"))
}

/// Whether one of our events is kept and counted without a full trace. Merging is too frequent to log above DEBUG.
fn is_kept(metadata: &Metadata<'_>) -> bool {
    *metadata.level() <= Level::INFO || metadata.target().ends_with("::merging")
}

/// The tracing subscriber that writes a [`Trace`].
struct Listener(Trace);

impl Listener {
    fn inner(&self) -> &Inner {
        &self.0.0
    }
}

impl Subscriber for Listener {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let (target, level) = (metadata.target(), *metadata.level());
        if metadata.is_span() {
            return target.starts_with("turmoil");
        }
        let is_full = self.inner().state.lock().out.is_some();
        if is_ours(target) {
            return is_kept(metadata) || (is_full && level <= Level::DEBUG);
        }
        target.starts_with("turmoil") && is_full
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let id = self.inner().spans.fetch_add(1, Ordering::Relaxed);
        let mut line = Line::default();
        span.record(&mut line);
        let name = line.node.unwrap_or_default();
        self.inner().state.lock().entered.push((id, name));
        Id::from_u64(id)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line::default();
        event.record(&mut line);
        let elapsed_us = self.inner().elapsed_us.load(Ordering::Relaxed);
        let mut state = self.inner().state.lock();
        let (seconds, millis) = (elapsed_us / 1_000_000, elapsed_us / 1_000 % 1_000);
        let node = if state.node.is_empty() { "-" } else { &state.node };
        let target = event.metadata().target();
        let text = format!("{seconds:>3}.{millis:03} {node} {target}{}", line.text);
        if let Some(out) = &mut state.out {
            drop(writeln!(out, "{text}"));
        }
        if is_ours(target) && is_kept(event.metadata()) {
            state.coverage.count(&text);
            if state.last.len() == KEPT_LINES {
                state.last.pop_front();
            }
            state.last.push_back(text);
        }
    }

    fn enter(&self, span: &Id) {
        let mut state = self.inner().state.lock();
        let id = span.into_u64();
        if let Some((_, name)) = state.entered.iter().find(|(known, _)| *known == id) {
            state.node = name.clone();
        }
    }

    fn exit(&self, _: &Id) {
        let mut state = self.inner().state.lock();
        state.node.clear();
        state.entered.clear();
    }
}

/// The formatted fields of an event, and the node name if it has one.
#[derive(Default)]
struct Line {
    text: String,
    node: Option<String>,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string does not fail.
        let _written = match field.name() {
            "message" => write!(self.text, " {value:?}"),
            name => write!(self.text, " {name}={value:?}"),
        };
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "name" {
            self.node = Some(value.to_owned());
        }
        self.record_debug(field, &value);
    }
}
