//! Probes the machine's load and disk, which give measurements their context.

use anyhow::{Context, ensure};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

/// The number of synced writes in the latency probe.
const SYNCS: usize = 64;
/// The size of the throughput probe.
const DISK_MEBIBYTES: usize = 256;
/// A node that found its disk full accepts puts again at this much free space. It mirrors the server's threshold.
const FREE_PERCENT_MIN: u64 = 6;
/// A rough upper bound on the data that a benchmark writes.
const RUN_BYTES: u64 = 16 << 30;

pub fn print(folder: &Path) -> anyhow::Result<()> {
    eprintln!("   machine: {}", text(folder)?);
    Ok(())
}

/// The core count, the load average and the latency of a synced 4 KiB write in `folder`.
pub fn text(folder: &Path) -> anyhow::Result<String> {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_else(|_| "unknown".to_owned());
    let load: Vec<&str> = load.split_whitespace().take(3).collect();
    let times = syncs(folder).context("fsync probe")?;
    Ok(format!(
        "{cores} cores, load average {}; fdatasync of 4 KiB, {SYNCS} times: median {:.2} ms, worst {:.2} ms",
        load.join(" "),
        millis(times[SYNCS / 2]),
        millis(times[SYNCS - 1])
    ))
}

/// Fails if the disk could fill during a run, which would then measure rejected puts.
pub fn ensure_free_space(folder: &Path) -> anyhow::Result<()> {
    let disk = rustix::fs::statvfs(folder)?;
    let available = disk.f_bavail.saturating_mul(disk.f_frsize);
    let missing = missing_bytes(disk.f_blocks.saturating_mul(disk.f_frsize), available);
    ensure!(
        missing == 0,
        "{} has {:.1} GiB left: nodes would reject puts during the run; free {:.1} GiB",
        folder.display(),
        gibibytes(available),
        gibibytes(missing)
    );
    Ok(())
}

fn missing_bytes(all: u64, available: u64) -> u64 {
    (all / 100 * FREE_PERCENT_MIN + RUN_BYTES).saturating_sub(available)
}

/// The sequential write throughput in `folder`, with a sync after each MiB.
pub fn disk_bytes_per_second(folder: &Path) -> anyhow::Result<f64> {
    let path = folder.join("disk-probe");
    let mut file = File::create(&path)?;
    let block = incompressible(1 << 20);
    let started = Instant::now();
    for _ in 0..DISK_MEBIBYTES {
        file.write_all(&block)?;
        file.sync_data()?;
    }
    let elapsed = started.elapsed();
    fs::remove_file(&path)?;
    Ok((DISK_MEBIBYTES << 20) as f64 / elapsed.as_secs_f64())
}

/// The sorted latencies of synced writes.
fn syncs(folder: &Path) -> anyhow::Result<Vec<Duration>> {
    fs::create_dir_all(folder)?;
    let path = folder.join("fsync-probe");
    let mut file = File::create(&path)?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let started = Instant::now();
        file.write_all(&[0x5a; 4096])?;
        file.sync_data()?;
        times.push(started.elapsed());
    }
    fs::remove_file(&path)?;
    times.sort();
    Ok(times)
}

/// Incompressible bytes from a xorshift generator (Marsaglia, 2003).
fn incompressible(length: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let words = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    });
    words.flatten().take(length).collect()
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn gibibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 30)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_needs_free_space_above_the_full_disk_threshold() {
        let gibibyte = 1 << 30;
        assert_eq!(missing_bytes(100 * gibibyte, 22 * gibibyte), 0);
        assert_eq!(missing_bytes(100 * gibibyte, 20 * gibibyte), 2 * gibibyte);
        assert_eq!(missing_bytes(100 * gibibyte, 0), 22 * gibibyte);
    }
}
