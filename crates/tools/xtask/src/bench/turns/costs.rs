//! What the turns of one cluster cost, and how two clusters compare.

use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// The costs of one row on one cluster.
#[derive(Default)]
pub struct Costs {
    pub records: f64,
    /// The servers' CPU time in each turn.
    pub turns_us: Vec<f64>,
    /// Their sum, plus the background work between turns.
    pub server_us: f64,
    pub client_us: f64,
    pub peer_bytes: Option<u64>,
    pub latencies_us: Vec<f64>,
    /// The bytes in one replica's files per record byte.
    pub stored_share: Option<f64>,
}

impl Costs {
    pub fn latency_ms(&self, percentile: usize) -> Option<f64> {
        let mut sorted = self.latencies_us.clone();
        sorted.sort_by(f64::total_cmp);
        Some(sorted.get(sorted.len() * percentile / 100)? / 1e3)
    }
}

/// The second cluster's CPU time divided by the first one's, in neighbouring turns.
#[derive(Debug, Clone, Copy)]
pub struct Ratio {
    /// The geometric mean of the middle half. It omits the turns that a rare flush has hit.
    pub typical: f64,
    /// Two standard errors.
    pub error: f64,
}

impl Ratio {
    /// Needs at least two turns.
    pub fn of([first, second]: &[Costs; 2]) -> Ratio {
        let mut logs: Vec<f64> = first.turns_us.iter().zip(&second.turns_us).map(|(a, b)| (b / a).ln()).collect();
        logs.sort_by(f64::total_cmp);
        let middle = &logs[logs.len() / 4..logs.len() - logs.len() / 4];
        let typical = mean(middle).exp();

        // The standard error of a trimmed mean comes from the winsorised values.
        let clamped: Vec<f64> = logs.iter().map(|log| log.clamp(middle[0], middle[middle.len() - 1])).collect();
        let centre = mean(&clamped);
        let squares: f64 = clamped.iter().map(|log| (log - centre).powi(2)).sum();
        let standard_error = (squares / (middle.len() * (middle.len() - 1)) as f64).sqrt();
        Ratio { typical, error: 2.0 * standard_error * typical }
    }
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// The nanoseconds of CPU time of each thread. A process's own total has ticks of 10 ms, too coarse for a turn.
pub struct ThreadTimes(BTreeMap<PathBuf, u64>);

impl ThreadTimes {
    pub fn of(pids: &[u32]) -> anyhow::Result<ThreadTimes> {
        let mut times = BTreeMap::new();
        for pid in pids {
            let threads = fs::read_dir(format!("/proc/{pid}/task")).context("list a process's threads")?;
            // A thread can end meanwhile.
            times.extend(threads.flatten().filter_map(|thread| {
                let figures = fs::read_to_string(thread.path().join("schedstat")).ok()?;
                Some((thread.path(), figures.split(' ').next()?.parse::<u64>().ok()?))
            }));
        }
        ensure!(times.values().any(|time| *time > 0), "no CPU time in /proc: use a kernel with CONFIG_SCHED_INFO");
        Ok(ThreadTimes(times))
    }

    pub fn micros_since(&self, before: &ThreadTimes) -> f64 {
        let growth = |(thread, time): (&PathBuf, &u64)| time.saturating_sub(before.0.get(thread).copied().unwrap_or(0));
        self.0.iter().map(growth).sum::<u64>() as f64 / 1e3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ratio(first: &[f64], second: &[f64]) -> String {
        let ratio = Ratio::of(&[first, second].map(|turns| Costs { turns_us: turns.to_vec(), ..Costs::default() }));
        format!("{:.2} ± {:.2}", ratio.typical, ratio.error)
    }

    #[test]
    fn neither_a_slowing_machine_nor_a_flush_changes_the_ratio() {
        assert_eq!(ratio(&[10.0, 20.0, 900.0, 80.0], &[700.0, 10.0, 20.0, 40.0]), "0.50 ± 0.00");
    }

    #[test]
    fn more_turns_narrow_the_error() {
        assert_eq!(ratio(&[10.0; 2], &[8.0, 12.5]), "1.00 ± 0.45");
        assert_eq!(ratio(&[10.0; 200], &[8.0, 12.5].repeat(100)), "1.00 ± 0.06");
    }

    #[test]
    fn a_thread_that_has_ended_subtracts_nothing() {
        let times = |threads: [(&str, u64); 2]| ThreadTimes(threads.map(|(id, time)| (id.into(), time)).into());
        assert_eq!(times([("1", 3_000), ("3", 4_000)]).micros_since(&times([("1", 1_000), ("2", 9_000)])), 6.0);
    }
}
