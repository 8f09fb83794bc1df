//! Measures the cost of idle shards.

use crate::bench::Harness;
use crate::bench::contestant::Contestant;
use crate::bench::deployment::{self, Deployment};
use crate::bench::server::Server;
use std::time::Duration;

const DURATION: Duration = Duration::from_secs(10);
const TRIAL_DURATION: Duration = Duration::from_secs(2);

/// The resource use of one node with an idle stream.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Idle {
    /// The stream's shard count.
    pub shards: u32,
    /// The node's memory.
    pub resident_bytes: u64,
    /// Share of one core.
    pub cores: f64,
}

/// Starts a node with one stream, waits until it is idle and measures it.
pub fn measure(harness: &Harness, shards: u32) -> anyhow::Result<Idle> {
    let server = Server::start(harness, Contestant::Anabranch, shards)?;
    deployment::wait_for_idle(&server)?;
    let duration = if harness.options.trial { TRIAL_DURATION } else { DURATION };
    let before = server.usage()?;
    std::thread::sleep(duration);
    let used = server.usage()? - before;
    let idle =
        Idle { shards, resident_bytes: server.resident_bytes()?, cores: used.cpu_seconds / duration.as_secs_f64() };
    eprintln!("   {shards} idle shards: {} MiB, {:.1} % of a core", idle.resident_bytes >> 20, idle.cores * 100.0);
    Ok(idle)
}

impl Idle {
    /// The memory and CPU share per additional shard compared with `fewer`, if this has more shards.
    pub fn per_shard_beyond(&self, fewer: &Idle) -> Option<(f64, f64)> {
        let more = self.shards.checked_sub(fewer.shards).filter(|more| *more > 0)?;
        let bytes = self.resident_bytes as f64 - fewer.resident_bytes as f64;
        Some((bytes / f64::from(more), (self.cores - fewer.cores) / f64::from(more)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_per_shard_is_the_marginal_cost() {
        let one = Idle { shards: 1, resident_bytes: 1_000, cores: 0.01 };
        let many = Idle { shards: 1_001, resident_bytes: 11_000, cores: 0.03 };
        let (bytes, cores) = many.per_shard_beyond(&one).expect("a thousand more");
        assert!((bytes - 10.0).abs() < 1e-9 && (cores - 0.00002).abs() < 1e-12);
        assert_eq!(one.per_shard_beyond(&many), None);
    }
}
