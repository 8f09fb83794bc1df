//! The warm-up and the measured period of a load.

use crate::args::Args;
use anyhow::ensure;
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long to wait for a response after the end of the run.
pub const GRACE: Duration = Duration::from_secs(1);

/// The time limit of a `--total-bytes` run.
const TOTAL_BYTES_TIMEOUT: Duration = Duration::from_secs(600);

/// The timing of one run, shared by its connections. `begins_at <= counts_from <= ends_at`.
#[derive(Debug, Clone)]
pub struct Window {
    begins_at: Instant,
    counts_from: Instant,
    ends_at: Instant,
    /// Record bytes after which the run ends, and those acknowledged so far.
    bytes_max: Option<u64>,
    bytes: Rc<Cell<u64>>,
}

impl Window {
    /// A run of `--seconds` after `--warm-up-seconds`, or of `--total-bytes`.
    pub fn open(args: &Args) -> anyhow::Result<Window> {
        let seconds: f64 = args.value_or("seconds", 0.0)?;
        let warm_up: f64 = args.value_or("warm-up-seconds", 0.0)?;
        let bytes: u64 = args.value_or("total-bytes", 0)?;
        ensure!((seconds > 0.0) != (bytes > 0), "specify either --seconds or --total-bytes");
        let length = if bytes > 0 { TOTAL_BYTES_TIMEOUT } else { Duration::from_secs_f64(seconds) };
        let begins_at = Instant::now();
        let counts_from = begins_at + Duration::from_secs_f64(warm_up);
        let bytes_max = (bytes > 0).then_some(bytes);
        Ok(Window { begins_at, counts_from, ends_at: counts_from + length, bytes_max, bytes: Rc::default() })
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
        self.ends_at
    }

    /// Whether another request may be sent.
    pub fn is_open(&self) -> bool {
        Instant::now() < self.ends_at && self.bytes_max.is_none_or(|max| self.bytes.get() < max)
    }

    /// Whether a response that arrives now is counted.
    pub fn counts(&self) -> bool {
        let now = Instant::now();
        now >= self.counts_from && (now < self.ends_at || self.bytes_max.is_some())
    }

    /// When to abandon a request, so that a slow server cannot stall the benchmark.
    pub fn deadline(&self) -> tokio::time::Instant {
        (self.ends_at + GRACE).into()
    }

    /// Adds acknowledged record bytes.
    pub fn add_bytes(&self, bytes: u64) {
        self.bytes.set(self.bytes.get() + bytes);
    }

    /// The length of the measured period, once the run has ended.
    pub fn measured(&self) -> Duration {
        let end = if self.bytes_max.is_some() { Instant::now() } else { self.ends_at.min(Instant::now()) };
        end.saturating_duration_since(self.counts_from)
    }
}
