//! What a load is put on: one contestant, or a cluster of ours.

use super::usage::{self, Usage};
use std::time::{Duration, Instant};

/// All processes together use less of a core than this once they have nothing left to do.
const IDLE_CORES: f64 = 0.3;
/// How long they are watched for that, again and again.
const IDLE_SAMPLE: Duration = Duration::from_millis(500);
/// How long they may go on with what came before.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// A running server, or several that are one.
pub trait Deployment {
    /// Where it takes requests: one address, or several with commas between them.
    fn addresses(&self) -> String;

    /// Shards of its stream.
    fn shards(&self) -> u32;

    /// Its processes.
    fn pids(&self) -> Vec<u32>;

    /// What all of its processes have used so far.
    ///
    /// # Errors
    /// When one of them ended.
    fn usage(&self) -> anyhow::Result<Usage> {
        self.pids().into_iter().map(Usage::of).sum()
    }

    /// Memory that they hold now, shared pages counted for each.
    ///
    /// # Errors
    /// When one of them ended.
    fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.pids().into_iter().map(usage::resident_bytes).sum()
    }

    /// How often its logs were synced; none where nobody counts.
    ///
    /// # Errors
    /// When it does not answer.
    fn syncs(&self) -> anyhow::Result<Option<u64>>;
}

/// Waits until the servers have flushed and merged what came before; for a while only, since what they
/// have left after that is theirs at any load.
///
/// # Errors
/// When one of them has ended.
pub fn wait_for_idle(deployment: &dyn Deployment) -> anyhow::Result<()> {
    wait_for_idle_within(deployment, IDLE_TIMEOUT)
}

/// The same, for at most so long.
///
/// # Errors
/// When one of them has ended.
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
    eprintln!("   the servers were still at work after {timeout:?}");
    Ok(())
}
