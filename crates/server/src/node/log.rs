//! Opens the shared log of the data directory.

use super::error::StartError;
use super::groups::{GROUP_SLACK_BYTES, Stores};
use super::memory::MemoryShares;
use crate::config::NodeConfig;
use crate::data_dir::DataDir;
use anabranch_runtime::Env;
use anabranch_types::GroupId;
use anabranch_walog::{OnPoison, OnSync, Options, Walog};
use std::path::Path;
use std::sync::Arc;

/// The largest default quota. Startup reads the whole log, which takes minutes at this size.
pub(crate) const QUOTA_BYTES_MAX: u64 = 32 << 30;
/// The segments that the log may use under any quota, for its reserve and for entries that are not flushed yet.
const SEGMENTS_MIN: u64 = 12;
/// While no voter lags, the log is purged at this share of its quota, and at 1 GiB at the latest.
const LONG_DIVISOR: u64 = 16;

/// Opens and recovers the log. The first failed write or sync exits the process, because only recovery can determine
/// what reached the disk (D3).
pub(super) async fn open(
    config: &NodeConfig,
    directory: &DataDir,
    memory: &MemoryShares,
    env: &Env,
) -> Result<Walog, StartError> {
    let dir = directory.path().join("log");
    let quota_bytes = config.log.quota_bytes.unwrap_or_else(|| default_quota_bytes(directory.path()));
    let options = Options {
        quota_bytes: quota_bytes.max(SEGMENTS_MIN * config.log.segment_bytes),
        lag_bytes_max: quota_bytes / 2,
        long_bytes: (quota_bytes / LONG_DIVISOR).min(Options::default().long_bytes),
        segment_bytes: config.log.segment_bytes,
        saves_space: config.is_dev,
        cache_bytes: memory.log_cache_bytes,
        index_bytes: memory.log_index_bytes,
        keep_free_bytes: Stores::flush_reserve_bytes(memory.memtable_bytes),
        keep_free_bytes_per_group: GROUP_SLACK_BYTES,
        salt: env.random.u64(),
        on_poison: Some(OnPoison::new(|reason| {
            tracing::error!(reason, "the log failed; exiting. Restart the node once the disk is healthy");
            anabranch_telemetry::end_logs();
            std::process::exit(1);
        })),
        on_sync: Some(OnSync {
            clock: Arc::clone(&env.clock),
            hook: |took| crate::metrics::log_sync_seconds().record(took),
        }),
        ..Options::default()
    };
    let path = dir.clone();
    let fs = Arc::clone(&env.fs);
    let log = tokio::task::spawn_blocking(move || Walog::open(fs, &path, options)).await??;
    // In a cluster, a quarantined data group stops only its own replica.
    let is_standalone = config.peer_listen.is_none();
    let found =
        if is_standalone { log.quarantined() } else { Vec::from_iter(log.group(GroupId::METADATA).quarantine()) };
    // Only a replica's store can show whether a hole matters.
    let fatal = found.into_iter().find(|found| found.group.is_none_or(|group| log.group(group).holes().is_empty()));
    if let Some(quarantine) = fatal {
        return Err(StartError::Quarantined { reason: quarantine.to_string(), dir });
    }
    let files = log.suspect_files();
    if !files.is_empty() {
        tracing::warn!(?files, "the log has corrupt bytes; the replicas that do not need them start. Check the disk");
    }
    Ok(log)
}

/// Returns a tenth of the disk, within limits. Larger disks have larger, slower snapshots.
fn default_quota_bytes(dir: &Path) -> u64 {
    let disk_bytes = rustix::fs::statvfs(dir).map_or(0, |stat| stat.f_blocks.saturating_mul(stat.f_frsize));
    (disk_bytes / 10).clamp(Options::default().quota_bytes, QUOTA_BYTES_MAX)
}
