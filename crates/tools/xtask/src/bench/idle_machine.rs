//! Waits until nothing else runs on the machine, because another process would distort every figure.

use anyhow::{Context, ensure};
use std::fs;
use std::time::{Duration, Instant};

/// The share of all CPU time that an idle machine may use.
const BUSY_SHARE_MAX: f64 = 0.1;
/// Longer than the pauses between the steps of a build.
const SAMPLE: Duration = Duration::from_secs(2);
/// Long enough for the load average to decay after a build.
const TIMEOUT: Duration = Duration::from_secs(300);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// Waits until the CPUs are idle.
pub fn wait_for_cpus() -> anyhow::Result<()> {
    wait(f64::INFINITY)
}

/// Also waits for the load average of the last minute, which counts the processes that wait for the disk.
pub fn wait_for_cpus_and_load_average() -> anyhow::Result<()> {
    wait(std::thread::available_parallelism()?.get() as f64 / 2.0)
}

fn wait(load_max: f64) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut next_progress = started;
    loop {
        let share = busy_share()?;
        let load = load_average()?;
        let reason = if share > BUSY_SHARE_MAX {
            format!("{:.0} % of its CPU time is in use (limit {:.0} %)", share * 100.0, BUSY_SHARE_MAX * 100.0)
        } else if load > load_max {
            format!("its load average is {load} (limit {load_max})")
        } else {
            return Ok(());
        };
        ensure!(
            started.elapsed() < TIMEOUT,
            "the machine is still busy after {TIMEOUT:?}: {reason}; stop the other processes, or use --trial"
        );
        if Instant::now() >= next_progress {
            eprintln!("   waiting for an idle machine: {reason}");
            next_progress += PROGRESS_INTERVAL;
        }
    }
}

/// The share of all CPU time that is in use during the next [`SAMPLE`].
pub fn busy_share() -> anyhow::Result<f64> {
    let read = || fs::read_to_string("/proc/stat").context("read /proc/stat");
    let before = read()?;
    std::thread::sleep(SAMPLE);
    busy_share_between(&before, &read()?).context("/proc/stat does not count CPU time; use --trial")
}

/// Source: proc_stat(5). The fourth number is idle time. Those after the eighth are part of the first two.
fn busy_share_between(before: &str, after: &str) -> Option<f64> {
    let idle_and_all = |stat: &str| {
        let ticks: Vec<u64> = stat.split_whitespace().skip(1).take(8).map_while(|word| word.parse().ok()).collect();
        Some((*ticks.get(3)?, ticks.iter().sum::<u64>()))
    };
    let before = idle_and_all(before)?;
    let after = idle_and_all(after)?;
    let idle = after.0.saturating_sub(before.0);
    let all = after.1.saturating_sub(before.1);
    (all > 0).then(|| all.saturating_sub(idle) as f64 / all as f64)
}

fn load_average() -> anyhow::Result<f64> {
    let text = fs::read_to_string("/proc/loadavg").context("read /proc/loadavg")?;
    text.split(' ').next().unwrap_or_default().parse().context("parse /proc/loadavg")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_time_but_idle_time_is_in_use() {
        let before = "cpu  100 0 100 1000 10 0 0 0 50 0\ncpu0 1 2 3 4";
        let after = "cpu  140 0 120 1300 30 0 10 10 90 0\ncpu0 5 6 7 8";
        assert_eq!(busy_share_between(before, after), Some(0.25));
        assert_eq!(busy_share_between(before, before), None);
        assert_eq!(busy_share_between("", after), None);
    }
}
