//! Measures the CPU time of the servers and of the load generator during the measured period.

use crate::args::Args;
use crate::window::{Window, sleep_until};
use anyhow::{Context, anyhow};
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The clock ticks per second in /proc. Source: proc(5), `sysconf(_SC_CLK_TCK)`.
const TICKS_PER_SECOND: f64 = 100.0;
const STOP_FILE_INTERVAL: Duration = Duration::from_millis(100);

/// User and system time of all threads.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cpu {
    /// The sum over the processes in `--pids`.
    pub server_seconds: f64,
    /// This process.
    pub client_seconds: f64,
}

impl Cpu {
    /// The time since the processes started.
    pub fn so_far(pids: &str) -> anyhow::Result<Cpu> {
        Ok(Cpu { server_seconds: seconds(pids)?, client_seconds: seconds("self")? })
    }

    pub fn since(self, before: Cpu) -> Cpu {
        Cpu {
            server_seconds: self.server_seconds - before.server_seconds,
            client_seconds: self.client_seconds - before.client_seconds,
        }
    }
}

/// A thread that reads the counters at both ends of the measured period. It ends the period if `--stop-file` appears.
pub struct CpuMeter(JoinHandle<anyhow::Result<Cpu>>);

impl CpuMeter {
    /// Starts the thread.
    pub fn start(args: &Args, window: &Window) -> anyhow::Result<CpuMeter> {
        let pids = args.value_or("pids", String::new())?;
        let stop_file = args.value_or("stop-file", PathBuf::new())?;
        let window = window.clone();
        let measure = move || -> anyhow::Result<Cpu> {
            sleep_until(window.counts_from());
            let before = Cpu::so_far(&pids)?;
            while window.is_open() && !stop_file.exists() {
                sleep_until(window.ends_at().min(Instant::now() + STOP_FILE_INTERVAL));
            }
            window.close();
            Ok(Cpu::so_far(&pids)?.since(before))
        };
        Ok(CpuMeter(std::thread::Builder::new().name("cpu".to_owned()).spawn(measure)?))
    }

    /// Waits for the end of the measured period.
    pub fn finish(self) -> anyhow::Result<Cpu> {
        self.0.join().map_err(|_| anyhow!("the CPU meter panicked"))?
    }
}

/// The CPU time so far of the comma-separated processes.
fn seconds(pids: &str) -> anyhow::Result<f64> {
    let mut sum = 0;
    for pid in pids.split_terminator(',') {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"));
        sum += ticks(&stat.with_context(|| format!("read the CPU time of process {pid}"))?);
    }
    Ok(sum as f64 / TICKS_PER_SECOND)
}

/// Source: proc(5), stat, fields 14 and 15.
fn ticks(stat: &str) -> u64 {
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    after_name.split_whitespace().skip(11).take(2).filter_map(|word| word.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        assert_eq!(ticks("7 (a) b) S 1 7 7 0 -1 4194304 100 0 0 0 150 50 9 9 20 0 1 0 5 6 7"), 200);
    }
}
