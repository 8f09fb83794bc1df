//! Opens the shared log of the data directory.

use super::error::StartError;
use super::groups::{GROUP_SLACK_BYTES, Stores};
use super::memory::MemoryShares;
use crate::config::NodeConfig;
use crate::data_dir::DataDir;
use anabranch_runtime::Env;
use anabranch_walog::{OnPoison, Options, Walog};
use std::path::Path;
use std::sync::Arc;

/// A start reads all of the log: minutes for so much.
pub(crate) const QUOTA_BYTES_MAX: u64 = 32 << 30;

/// Opens the log and recovers what it holds. Its writer's first failed write or sync ends the
/// process: what is on disk is then known only after reading it again (D3).
pub(super) async fn open(
    config: &NodeConfig,
    directory: &DataDir,
    memory: &MemoryShares,
    env: &Env,
) -> Result<Walog, StartError> {
    let dir = directory.path().join("log");
    let options = Options {
        quota_bytes: quota_bytes(directory.path()),
        segment_bytes: config.log.segment_bytes,
        cache_bytes: memory.log_cache_bytes,
        // An eighth of the budget as well, of what nobody counts. It grows that large only while a purge waits for a
        // replica that is getting a copy of the state.
        index_bytes: memory.log_cache_bytes,
        keep_free_bytes: Stores::flush_reserve_bytes(config),
        keep_free_bytes_per_group: GROUP_SLACK_BYTES,
        salt: env.random.u64(),
        on_poison: Some(OnPoison::new(|reason| {
            tracing::error!(reason, "the log failed; the process ends, restart it once the disk is well");
            anabranch_telemetry::end_logs();
            std::process::exit(1);
        })),
        ..Options::default()
    };
    let (path, fs) = (dir.clone(), Arc::clone(&env.fs));
    let log = tokio::task::spawn_blocking(move || Walog::open(fs, &path, options)).await??;
    if let Some(quarantine) = log.quarantined().first() {
        return Err(StartError::Quarantined { reason: quarantine.to_string(), dir });
    }
    Ok(log)
}

/// The most that the log may take, of which half is kept for a replica that is getting a copy of the state. On a large disk
/// copies are large and take long, so it is a tenth of it.
fn quota_bytes(dir: &Path) -> u64 {
    let disk_bytes = rustix::fs::statvfs(dir).map_or(0, |stat| stat.f_blocks.saturating_mul(stat.f_frsize));
    (disk_bytes / 10).clamp(Options::default().quota_bytes, QUOTA_BYTES_MAX)
}
