//! The warm-up and the measured period of a load.

use crate::args::Args;
use anyhow::ensure;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How long to wait for a response after the end of the run.
pub const GRACE: Duration = Duration::from_secs(1);

/// The timing of one run, shared by its connections. `begins_at <= counts_from < ends_at`.
#[derive(Debug, Clone)]
pub struct Window {
    begins_at: Instant,
    counts_from: Instant,
    ends_at: Instant,
    /// An earlier end.
    closed_at: Arc<OnceLock<Instant>>,
}

impl Window {
    /// A run of `--seconds` after `--warm-up-seconds`.
    pub fn open(args: &Args) -> anyhow::Result<Window> {
        let (seconds, warm_up): (f64, f64) = (args.value("seconds")?, args.value_or("warm-up-seconds", 0.0)?);
        ensure!(seconds > 0.0 && warm_up >= 0.0, "--seconds must be above 0, and --warm-up-seconds at least 0");
        let begins_at = Instant::now();
        let counts_from = begins_at + Duration::try_from_secs_f64(warm_up)?;
        let ends_at = counts_from + Duration::try_from_secs_f64(seconds)?;
        Ok(Window { begins_at, counts_from, ends_at, closed_at: Arc::default() })
    }

    /// Ends the run now, for all connections.
    pub fn close(&self) {
        self.closed_at.get_or_init(|| self.ends_at.min(Instant::now()));
    }

    /// When the warm-up begins.
    pub fn begins_at(&self) -> Instant {
        self.begins_at
    }

    /// When the measured period begins.
    pub fn counts_from(&self) -> Instant {
        self.counts_from
    }

    /// When sending stops.
    pub fn ends_at(&self) -> Instant {
        self.closed_at.get().copied().unwrap_or(self.ends_at)
    }

    /// Whether another request may be sent.
    pub fn is_open(&self) -> bool {
        Instant::now() < self.ends_at()
    }

    /// Whether a response that arrives now is counted.
    pub fn counts(&self) -> bool {
        (self.counts_from..self.ends_at()).contains(&Instant::now())
    }

    /// When to abandon a request, so that a slow server cannot stall the benchmark.
    pub fn deadline(&self) -> tokio::time::Instant {
        (self.ends_at() + GRACE).into()
    }

    /// The length of the measured period.
    pub fn measured(&self) -> Duration {
        self.ends_at() - self.counts_from
    }
}

/// Blocks the thread until `at`.
pub fn sleep_until(at: Instant) {
    std::thread::sleep(at.saturating_duration_since(Instant::now()));
}
