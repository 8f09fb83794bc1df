//! What all commands share: the repository and progress reports.

use crate::repository::Repository;
use anabranch_runtime::Env;
use anabranch_types::Monotonic;
use std::cell::Cell;
use std::time::Duration;

/// The shortest time between two progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// One run of a backup command.
pub struct Job<'a> {
    pub(crate) repository: &'a Repository,
    pub(crate) env: &'a Env,
    pub(crate) report: &'a dyn Fn(&str),
    /// The size of a full segment.
    pub(crate) segment_bytes: u64,
    /// Names the objects of the lock that this job holds or is acquiring.
    pub(crate) lock_token: Cell<Option<u128>>,
    next_report: Cell<Monotonic>,
}

impl<'a> Job<'a> {
    /// Creates a job that passes lines of progress to `report`.
    pub fn new(repository: &'a Repository, env: &'a Env, report: &'a dyn Fn(&str)) -> Self {
        let next_report = Cell::new(env.clock.monotonic() + REPORT_INTERVAL);
        Job { repository, env, report, segment_bytes: 16 << 20, lock_token: Cell::default(), next_report }
    }

    /// Reports a line, unless another was reported recently.
    pub(crate) fn progress(&self, line: impl FnOnce() -> String) {
        if self.env.clock.monotonic() >= self.next_report.get() {
            self.postpone_progress();
            (self.report)(&line());
        }
    }

    pub(crate) fn postpone_progress(&self) {
        self.next_report.set(self.env.clock.monotonic() + REPORT_INTERVAL);
    }

    pub(crate) fn warn(&self, line: impl std::fmt::Display) {
        (self.report)(&format!("WARNING: {line}"));
    }
}

/// A size for progress reports.
pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}
