//! Rejects puts while the disk is nearly full, and exports disk and log metrics.
//!
//! The node stays ready. Replicas fill their disks at the same rate, so failing readiness would leave no node for reads
//! or for the requests that free space.

use super::disk_space::FileSystem;
use super::groups::{NodeFiles, Stores};
use crate::config::NodeConfig;
use crate::metrics;
use anabranch_cluster::{Cause, Writable};
use anabranch_consensus::ReservedSpace;
use anabranch_runtime::{Env, OnFailure};
use anabranch_storage::Tier;
use anabranch_walog::{Space, Walog};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// At 1 GiB/s, 200 MiB are written between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Watches the file system of `files` until the node stops. The log's free-space reserve is for the flushes that
/// must precede a purge. Returns a flag that adds a delay of expiry to the reason for rejected puts.
pub(super) fn start(
    config: &NodeConfig,
    env: &Env,
    files: &NodeFiles,
    memtable_bytes: u64,
    tier: Option<Arc<Tier>>,
) -> Arc<AtomicBool> {
    let data_dir = &files.stores.data_dir;
    env.disk_space.watch(&env.fs, data_dir);
    let is_expiry_delayed = Arc::default();
    let watch = DiskWatch {
        env: env.clone(),
        is_dev: config.is_dev,
        data_dir: data_dir.clone(),
        log: files.log.clone(),
        writable: files.writable.clone(),
        memtable_bytes,
        unflushed_bytes: Arc::clone(&files.stores.unflushed_bytes),
        is_coordination_stopped: false,
        tier,
        is_expiry_delayed: Arc::clone(&is_expiry_delayed),
    };
    env.tasks.spawn_until_stopped("disk-watch", OnFailure::ShutDown, watch.run());
    is_expiry_delayed
}

/// Returns the space that snapshot transfers must leave free: enough for puts to resume and for one more log segment.
pub(super) fn snapshot_reserve(config: &NodeConfig, data_dir: &Path, log: &Walog) -> ReservedSpace {
    let is_dev = config.is_dev;
    let segment_bytes = config.log.segment_bytes;
    let data_dir = data_dir.to_owned();
    let log = log.clone();
    ReservedSpace::new(move || {
        let flush_reserve = log.keep_free_bytes();
        // If `statvfs` fails, a transfer cannot start anyway.
        let for_puts =
            FileSystem::of(&data_dir, is_dev).map_or(flush_reserve, |disk| disk.required_for_puts(flush_reserve, true));
        for_puts + segment_bytes
    })
}

struct DiskWatch {
    env: Env,
    is_dev: bool,
    data_dir: PathBuf,
    log: Walog,
    writable: Writable,
    memtable_bytes: u64,
    unflushed_bytes: Arc<AtomicU64>,
    is_coordination_stopped: bool,
    tier: Option<Arc<Tier>>,
    is_expiry_delayed: Arc<AtomicBool>,
}

impl DiskWatch {
    async fn run(mut self) {
        loop {
            self.poll();
            self.env.tick(POLL_INTERVAL).await;
        }
    }

    fn poll(&mut self) {
        metrics::log_counters(self.log.stats().counters);
        let disk = FileSystem::of(&self.data_dir, self.is_dev);
        let shortage = match &disk {
            Ok(disk) => self.shortage(disk),
            Err(error) => Some(format!("cannot read the free space of the data directory: {error}")),
        };
        metrics::disk_puts_rejected().set(u8::from(shortage.is_some()));

        let Some(shortage) = shortage else {
            self.is_coordination_stopped = false;
            if self.writable.allow() {
                tracing::info!("disk space is available; accepting puts again");
            }
            return;
        };

        let reason = self.with_causes(shortage);
        let spares_coordination = disk.is_ok_and(|disk| disk.available >= self.required_for_coordination());
        let is_new = if spares_coordination {
            self.writable.reject_except_coordination(Cause::Full(reason.clone()))
        } else {
            self.writable.reject(Cause::Full(reason.clone()))
        };
        if is_new {
            tracing::error!(reason, "rejecting puts until disk space is freed");
        }
        // Logged once in a shortage, because each flush can end this state for a moment.
        if !spares_coordination && !std::mem::replace(&mut self.is_coordination_stopped, true) {
            tracing::warn!("also rejecting checkpoints and table writes: flushes need the remaining disk space");
        }
    }

    /// The flush reserve is sized for full memtables. Without puts they stay nearly empty, so consumers may use the
    /// difference. On a small disk, puts stop only at that reserve, and there is no other space.
    fn required_for_coordination(&self) -> u64 {
        let unflushed_bytes = self.unflushed_bytes.load(Ordering::Relaxed).min(self.memtable_bytes);
        let unused = Stores::flush_reserve_bytes(self.memtable_bytes) - Stores::flush_reserve_bytes(unflushed_bytes);
        self.log.keep_free_bytes().saturating_sub(unused)
    }

    fn with_causes(&self, mut reason: String) -> String {
        if self.is_expiry_delayed.load(Ordering::Relaxed) {
            reason += "; expiry is delayed after a shutdown or a clock step: see docs/operations/retention.md";
        }
        // Clients see this reason, so it names no location.
        if self.tier.as_ref().is_some_and(|tier| tier.fault().is_some()) {
            reason += "; the tier fails, so records cannot leave the disk: see `anabranch health`";
        }
        reason
    }

    /// Returns the reason to reject puts, or `None` if there is enough space.
    fn shortage(&self, disk: &FileSystem) -> Option<String> {
        metrics::disk_available_bytes().set(disk.available as f64);
        metrics::disk_size_bytes().set(disk.size as f64);
        let flush_reserve = self.log.keep_free_bytes();
        let least = disk.required_for_puts(flush_reserve, self.writable.check().is_err());
        metrics::disk_free_for_puts_bytes().set(disk.available.saturating_sub(least) as f64);
        self.log.set_low_on_space(disk.is_low(flush_reserve));
        self.env
            .disk_space
            .set_free_for_puts(disk.available.saturating_sub(disk.required_for_puts(flush_reserve, false)));
        if let Space::Full { reason } = self.log.stats().space {
            return Some(format!("the log is full: {reason}"));
        }
        let mebibytes = |bytes: u64| bytes >> 20;
        (disk.available < least).then(|| {
            let available = mebibytes(disk.available);
            let needed = mebibytes(least);
            format!("the disk is nearly full: {available} MiB available, {needed} MiB needed")
        })
    }
}
