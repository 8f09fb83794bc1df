//! Probes the machine's load and disk, which give measurements their context.

use anyhow::Context;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

/// The number of synced writes in the latency probe.
const SYNCS: usize = 64;

pub fn print(folder: &Path) -> anyhow::Result<()> {
    eprintln!("   machine: {}", text(folder)?);
    Ok(())
}

/// The core count, the load average and the latency of a synced 4 KiB write in `folder`.
fn text(folder: &Path) -> anyhow::Result<String> {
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

/// The median latency of a synced 4 KiB write in `folder`.
pub fn sync_ms(folder: &Path) -> anyhow::Result<f64> {
    Ok(millis(syncs(folder).context("fsync probe")?[SYNCS / 2]))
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

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
