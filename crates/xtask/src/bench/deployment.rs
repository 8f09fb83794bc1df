//! The server or cluster that a load runs against.

use super::usage::{self, Usage};
use std::time::{Duration, Instant};

/// A deployment is idle when its processes together use less than this share of a core.
const IDLE_CORES: f64 = 0.3;
/// The period over which idleness is measured.
const IDLE_SAMPLE: Duration = Duration::from_millis(500);
/// The longest wait for idleness.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// A running server or cluster.
pub trait Deployment {
    /// Its API addresses, separated by commas.
    fn addresses(&self) -> String;

    /// Shards of its stream.
    fn shards(&self) -> u32;

    /// Its process ids.
    fn pids(&self) -> Vec<u32>;

    /// The total resource use of its processes so far. Fails if one has exited.
    fn usage(&self) -> anyhow::Result<Usage> {
        self.pids().into_iter().map(Usage::of).sum()
    }

    /// The total resident memory of its processes. Shared pages count once per process.
    fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.pids().into_iter().map(usage::resident_bytes).sum()
    }

    /// The total number of log syncs, if it reports them.
    fn syncs(&self) -> anyhow::Result<Option<u64>>;
}

/// Waits for flushes and compactions from the previous load. The wait is bounded, because work that outlasts it is part
/// of the normal cost.
pub fn wait_for_idle(deployment: &dyn Deployment) -> anyhow::Result<()> {
    wait_for_idle_within(deployment, IDLE_TIMEOUT)
}

/// Like [`wait_for_idle`], with a custom timeout.
pub fn wait_for_idle_within(deployment: &dyn Deployment, timeout: Duration) -> anyhow::Result<()> {
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        let before = deployment.usage()?;
        std::thread::sleep(IDLE_SAMPLE);
        let used = deployment.usage()? - before;
        if used.cpu_seconds < IDLE_CORES * IDLE_SAMPLE.as_secs_f64() {
            return Ok(());
        }
    }
    eprintln!("   the servers were still busy after {timeout:?}");
    Ok(())
}
