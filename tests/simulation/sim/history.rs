//! Records what clients observe, in order, and feeds it to the checker.

use anabranch_checker::{Checker, Event, FORMAT, Report};
use parking_lot::Mutex;
use std::io::Write;
use std::sync::Arc;

/// The client history. Clones share it.
#[derive(Clone)]
pub struct History(Arc<Mutex<State>>);

struct State {
    checker: Checker,
    /// An optional copy of the history, as JSON lines.
    out: Option<Box<dyn Write + Send>>,
    last_op: u64,
}

impl History {
    /// Creates an empty history that is also written to `out`.
    pub fn new(out: Option<Box<dyn Write + Send>>) -> Self {
        let history = History(Arc::new(Mutex::new(State { checker: Checker::default(), out, last_op: 0 })));
        history.record(Event::Begin { format: FORMAT });
        history
    }

    /// Returns a unique number for a put or a read.
    pub fn next_op(&self) -> u64 {
        let mut state = self.0.lock();
        state.last_op += 1;
        state.last_op
    }

    pub fn record(&self, event: Event) {
        let mut state = self.0.lock();
        if let Some(out) = &mut state.out {
            let line = serde_json::to_string(&event).expect("events always serialize");
            writeln!(out, "{line}").expect("the history can be written");
        }
        state.checker.record(event);
    }

    /// Returns the violations found so far.
    pub fn findings(&self) -> Vec<String> {
        self.0.lock().checker.findings().violations.iter().map(ToString::to_string).collect()
    }

    /// Runs the final checks. No event may be recorded afterwards.
    pub fn finish(&self) -> Report {
        let mut state = self.0.lock();
        if let Some(out) = &mut state.out {
            out.flush().expect("the history can be written");
        }
        std::mem::take(&mut state.checker).finish()
    }
}

/// Hashes a record's data for the checker.
pub fn digest(text: &[u8]) -> u64 {
    // FNV-1a.
    text.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
