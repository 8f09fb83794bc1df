//! Bounds the CPU time of one match.
//!
//! The backtrack limit of `fancy-regex` does not: a repeated look-ahead scans the rest of the line at each character
//! and never backtracks. The engine has no other way to be cancelled, but it calls [`Input::as_bytes`] before each read.
//! That call therefore checks the time, and unwinds when none is left.

use super::Abandoned;
use fancy_regex::Input;
use rustix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

const BUDGET_MIN: Duration = Duration::from_millis(100);
const BUDGET_MICROS_PER_BYTE: u64 = 1;
/// A read can scan the whole text. The clock is checked when the reads since the last check can have scanned this much.
const BYTES_BETWEEN_CHECKS: usize = 16 << 20;

/// A text that can be read only for a limited time.
pub(super) struct Metered<'text> {
    text: &'text str,
    unchecked_bytes: Cell<usize>,
    /// Set at the first check, so that an ordinary match never reads the clock.
    deadline: Cell<Option<Duration>>,
}

/// Runs `search`, which returns `None` if the engine reaches a limit of its own.
pub(super) fn run<T>(text: &str, search: impl FnOnce(&Metered<'_>) -> Option<T>) -> Result<T, Abandoned> {
    let metered = Metered { text, unchecked_bytes: Cell::new(0), deadline: Cell::new(None) };
    // The engines reset their state before each search. This also keeps a panic in them from stopping the agent.
    let outcome = catch_unwind(AssertUnwindSafe(|| search(&metered))).ok().flatten();
    outcome.ok_or(Abandoned).inspect_err(|_| crate::metrics::matches_abandoned().increment(1))
}

impl Metered<'_> {
    fn check_time(&self) {
        // Elapsed time would skip valid records on an overloaded or paused machine.
        let now = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        let budget = BUDGET_MIN + Duration::from_micros(BUDGET_MICROS_PER_BYTE * self.text.len() as u64);
        match self.deadline.get() {
            None => self.deadline.set(Some(now + budget)),
            // Unlike a panic, this does not call the panic hook.
            Some(deadline) if now > deadline => resume_unwind(Box::new(Abandoned)),
            Some(_) => {}
        }
    }
}

impl Input for Metered<'_> {
    type Match<'text>
        = Range<usize>
    where
        Self: 'text;

    fn as_bytes(&self) -> &[u8] {
        let unchecked_bytes = self.unchecked_bytes.take() + self.text.len();
        if unchecked_bytes < BYTES_BETWEEN_CHECKS {
            self.unchecked_bytes.set(unchecked_bytes);
        } else {
            self.check_time();
        }
        self.text.as_bytes()
    }

    fn len(&self) -> usize {
        self.text.len()
    }

    fn is_char_boundary(&self, at: usize) -> bool {
        self.text.is_char_boundary(at)
    }

    fn is_ascii(&self) -> bool {
        self.as_bytes().is_ascii()
    }

    fn prev_codepoint_ix(&self, at: usize) -> usize {
        Input::prev_codepoint_ix(self.text, at)
    }

    fn make_match(&self, start: usize, end: usize) -> Range<usize> {
        start..end
    }

    fn advance_position(&self, at: usize) -> usize {
        Input::advance_position(self.text, at)
    }
}
