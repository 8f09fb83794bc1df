//! Bounds a load by the free space, evicts files from the page cache, and measures the disk alone.

use anyhow::{anyhow, ensure};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

/// A client ends its load once this file exists in its working directory.
pub const STOP_FILE: &str = "stop";
pub const MIB: f64 = (1 << 20) as f64;
/// A node that found its disk full accepts puts again at this much free space. It mirrors the server's threshold.
const RESERVE_PERCENT: u64 = 6;
/// For the records in flight and the flushes that follow the end of a load.
const MARGIN_BYTES: u64 = 1 << 30;
/// Three uncompressed replicas of a backlog, with their logs.
const RUN_BYTES_MIN: u64 = 12 << 30;
const TRIAL_BYTES: u64 = 2 << 30;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The disk alone gets a writer for each node, which syncs as much at once as a node's log does.
const WRITERS: usize = 3;
const SYNC_BYTES: usize = 4 << 20;

/// The space that a load may fill.
pub struct Space {
    folder: PathBuf,
    /// The most that one load may add, even if more is free.
    bytes_max: i64,
}

impl Space {
    /// Fails if the disk is too full for a run.
    pub fn check(folder: &Path, is_trial: bool) -> anyhow::Result<Space> {
        let space =
            Space { folder: folder.to_owned(), bytes_max: if is_trial { TRIAL_BYTES as i64 } else { i64::MAX } };
        let needed = if is_trial { TRIAL_BYTES } else { RUN_BYTES_MIN };
        let missing_mib = (needed as i64 - space.left()?) >> 20;
        ensure!(
            missing_mib <= 0,
            "nodes would reject puts: free {missing_mib} MiB on the disk of {}",
            folder.display()
        );
        Ok(space)
    }

    /// Runs `load`, and creates [`STOP_FILE`] when the space is used up.
    pub fn bound<T>(&self, load: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let stop_file = self.folder.join(STOP_FILE);
        if stop_file.exists() {
            fs::remove_file(&stop_file)?;
        }
        let left_min = self.left()?.saturating_sub(self.bytes_max).max(0);
        thread::scope(|scope| {
            let (running_tx, running_rx) = mpsc::channel::<()>();
            let watcher = scope.spawn(move || {
                while running_rx.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if self.left()? <= left_min {
                        return fs::write(stop_file, "");
                    }
                }
                Ok(())
            });
            let result = load();
            drop(running_tx);
            watcher.join().map_err(|_| anyhow!("the watcher of the free space panicked"))??;
            result
        })
    }

    /// The rate of synced sequential writes to new files in `data`, in MiB/s. Call it within [`Space::bound`].
    pub fn write_rate(&self, data: &Path, length: Duration) -> anyhow::Result<f64> {
        let mut block = vec![0; SYNC_BYTES];
        File::open("/dev/urandom")?.read_exact(&mut block)?;
        let started = Instant::now();
        let write = |index: usize| -> io::Result<u64> {
            let mut file = File::create(data.join(index.to_string()))?;
            while started.elapsed() < length && !self.folder.join(STOP_FILE).exists() {
                file.write_all(&block)?;
                file.sync_data()?;
                // Fresh pages can cost more than the disk does.
                drop_pages(&file)?;
            }
            Ok(file.metadata()?.len())
        };
        thread::scope(|scope| {
            let writers: Vec<_> = (0..WRITERS).map(|index| scope.spawn(move || write(index))).collect();
            let mut bytes = 0;
            for writer in writers {
                bytes += writer.join().map_err(|_| anyhow!("a writer panicked"))??;
            }
            Ok(bytes as f64 / MIB / started.elapsed().as_secs_f64())
        })
    }

    fn left(&self) -> io::Result<i64> {
        let disk = rustix::fs::statvfs(&self.folder)?;
        Ok(left_of(disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize))
    }
}

fn left_of(size: u64, available: u64) -> i64 {
    available as i64 - (size / 100 * RESERVE_PERCENT + MARGIN_BYTES) as i64
}

/// Drops the files under `path` from the page cache, and no others.
pub fn evict(path: &Path) -> io::Result<()> {
    let evicted = if path.is_dir() {
        path.read_dir().and_then(|mut entries| entries.try_for_each(|entry| evict(&entry?.path())))
    } else if path.is_file() {
        File::open(path).and_then(|file| drop_pages(&file))
    } else {
        Ok(())
    };
    // The server may have deleted it meanwhile.
    evicted.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(target_os = "linux")]
fn drop_pages(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
}

#[cfg(not(target_os = "linux"))]
fn drop_pages(_file: &File) -> io::Result<()> {
    Err(io::Error::other("cannot evict a file from the page cache: run the benchmarks on Linux"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_without_space_is_stopped() {
        let folder = std::env::temp_dir().join(format!("bench-space-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let space = Space { folder: folder.clone(), bytes_max: i64::MIN };
        let is_stopped = |_| {
            thread::sleep(POLL_INTERVAL);
            folder.join(STOP_FILE).exists()
        };
        assert!(space.bound(|| Ok((0..600).any(is_stopped))).unwrap());
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_load_leaves_the_nodes_reserve_and_a_margin_free() {
        assert_eq!(left_of(100 << 30, 22 << 30), 15 << 30);
        assert_eq!(left_of(100 << 30, 5 << 30), -2 << 30);
    }
}
