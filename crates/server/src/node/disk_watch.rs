//! Refuses writes while the disk is nearly full, and takes them again when there is room; tells
//! the metrics that, and what the log has done.
//!
//! The node stays ready: replicas fill their disks alike, so that no node would be left for readers, nor for
//! the calls that make room.

use crate::metrics;
use anabranch_cluster::Writable;
use anabranch_consensus::LeftFree;
use anabranch_runtime::{Env, OnFailure};
use anabranch_walog::{Space, Walog};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often the disk is looked at: at 1 GiB/s of writes, 200 MiB pass between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Puts stop when less than this part of the file system is available (D3: at 95 %).
const AVAILABLE_PERCENT_MIN: u64 = 5;
/// They go on above this, so that a disk at the edge does not flap.
const AVAILABLE_PERCENT_RESUME: u64 = 6;
/// Below this part, and below twice what flushes need, the log keeps no segments for reuse.
const SPARES_PERCENT_MIN: u64 = 10;

/// Watches the file system of `data_dir` until the node stops. What the log keeps free is for the flushes
/// that have to happen before it can be purged.
pub(super) fn start(env: &Env, data_dir: &Path, log: &Walog, writable: &Writable) {
    env.disk_room.look_at(&env.fs, data_dir);
    let (data_dir, log, writable) = (data_dir.to_owned(), log.clone(), writable.clone());
    let watch = DiskWatch { env: env.clone(), data_dir, log, writable };
    env.tasks.spawn("disk-watch", OnFailure::ShutDown, async move { watch.run().await });
}

/// What pulls of snapshots leave available on the file system of `data_dir`: with it the log begins another segment, of
/// `segment_bytes`, and puts that were refused are taken again.
pub(super) fn snapshot_reserve(data_dir: &Path, log: &Walog, segment_bytes: u64) -> LeftFree {
    let (data_dir, log) = (data_dir.to_owned(), log.clone());
    LeftFree::new(move || {
        let flush_reserve = log.keep_free_bytes();
        // A disk that cannot be looked at has no room for pulls anyway.
        let for_puts =
            FileSystem::of(&data_dir).map_or(flush_reserve, |disk| disk.required_for_puts(flush_reserve, true));
        for_puts + segment_bytes
    })
}

/// How many bytes a file system has.
struct FileSystem {
    available: u64,
    all: u64,
}

impl FileSystem {
    fn of(dir: &Path) -> rustix::io::Result<Self> {
        let stat = rustix::fs::statvfs(dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(FileSystem { available: bytes(stat.f_bavail), all: bytes(stat.f_blocks) })
    }

    /// What has to be available for puts to be taken: `flush_reserve` at the least, and more once they are `rejecting`.
    fn required_for_puts(&self, flush_reserve: u64, rejecting: bool) -> u64 {
        let percent = if rejecting { AVAILABLE_PERCENT_RESUME } else { AVAILABLE_PERCENT_MIN };
        let flush_reserve = flush_reserve + if rejecting { flush_reserve / 8 } else { 0 };
        flush_reserve.max(self.all / 100 * percent)
    }
}

struct DiskWatch {
    env: Env,
    data_dir: PathBuf,
    log: Walog,
    writable: Writable,
}

impl DiskWatch {
    async fn run(&self) {
        let stopping = self.env.tasks.stopping();
        loop {
            self.poll();
            tokio::select! {
                () = stopping.cancelled() => return,
                () = self.env.sleep(POLL_INTERVAL) => {}
            }
        }
    }

    fn poll(&self) {
        metrics::log_counters(self.log.stats().counters);
        let shortage = self.shortage();
        metrics::puts_rejected(shortage.is_some());
        if let Some(reason) = shortage {
            if self.writable.refuse(reason.clone()) {
                tracing::error!(reason, "puts are refused until the disk has room");
            }
        } else if self.writable.allow() {
            tracing::info!("the disk has room again, puts are taken");
        }
    }

    /// Why writes are to be refused; none when there is room.
    fn shortage(&self) -> Option<String> {
        let disk = match FileSystem::of(&self.data_dir) {
            Ok(disk) => disk,
            Err(error) => return Some(format!("the data directory cannot be looked at: {error}")),
        };
        metrics::disk_available(disk.available);
        let flush_reserve = self.log.keep_free_bytes();
        self.log.set_short_of_room(disk.available < (2 * flush_reserve).max(disk.all / 100 * SPARES_PERCENT_MIN));
        if let Space::Full { reason } = self.log.stats().space {
            return Some(format!("the log is full: {reason}"));
        }
        let least = disk.required_for_puts(flush_reserve, self.writable.check().is_err());
        let mebibytes = |bytes: u64| bytes >> 20;
        (disk.available < least).then(|| {
            let (available, needed) = (mebibytes(disk.available), mebibytes(least));
            format!("the disk is nearly full: {available} MiB available, {needed} MiB needed")
        })
    }
}
