//! The disk space that a node needs for its first start and for puts.

use super::groups::{GROUP_SLACK_BYTES, Stores};
use crate::config::{ClusterStart, DataDirChoice, NodeConfig};
use crate::data_dir::{DataDir, nearest_existing};
use anabranch_catalog::NodeRole;
use std::path::{Path, PathBuf};

/// Puts stop when less than this share of the file system is available (D3).
const AVAILABLE_PERCENT_MIN: u64 = 5;
/// Puts resume above this share. The gap prevents flapping.
const AVAILABLE_PERCENT_RESUME: u64 = 6;
/// Below this share, or below twice the flush reserve, the log keeps no spare segments.
const SPARES_PERCENT_MIN: u64 = 10;
/// The head segment, the next one and the log's reserve of two.
const FIRST_SEGMENTS: u64 = 4;
/// The stores of empty groups, the certificate and the other small files.
const FIRST_FILES_BYTES: u64 = 8 << 20;
const SMALL_DISK_BYTES: u64 = 1 << 30;
const SMALL_DISK_MEMTABLE_BYTES: u64 = 16 << 20;

/// The free space of a file system.
pub(super) struct FileSystem {
    pub available: u64,
    pub size: u64,
    /// One percent of its size, or 0 if no share of it must stay free.
    percent_bytes: u64,
}

impl FileSystem {
    /// With `ignores_size`, only the flush reserve must stay free.
    pub(super) fn of(dir: &Path, ignores_size: bool) -> rustix::io::Result<Self> {
        let stat = rustix::fs::statvfs(dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        let size = bytes(stat.f_blocks);
        let percent_bytes = if ignores_size { 0 } else { size / 100 };
        Ok(FileSystem { available: bytes(stat.f_bavail), size, percent_bytes })
    }

    /// Returns the free space required to accept puts: at least `flush_reserve`, and more while `rejecting`.
    pub(super) fn required_for_puts(&self, flush_reserve: u64, rejecting: bool) -> u64 {
        let percent = if rejecting { AVAILABLE_PERCENT_RESUME } else { AVAILABLE_PERCENT_MIN };
        let flush_reserve = flush_reserve + if rejecting { flush_reserve / 8 } else { 0 };
        flush_reserve.max(self.percent_bytes * percent)
    }

    pub(super) fn is_low(&self, flush_reserve: u64) -> bool {
        self.available < (2 * flush_reserve).max(self.percent_bytes * SPARES_PERCENT_MIN)
    }
}

/// Shrinks the memtables of a development node on a small disk, because their size decides the flush reserve.
pub(crate) fn fit_to_disk(config: &mut NodeConfig) {
    if FileSystem::of(nearest_existing(&location(config)), true).is_ok_and(|disk| disk.available < SMALL_DISK_BYTES) {
        config.memory.memtable_bytes = config.memory.memtable_bytes.min(SMALL_DISK_MEMTABLE_BYTES);
    }
}

/// Describes the shortage if the node is new, and its log and flush reserve do not fit. An existing node must start on a
/// full disk, so that its streams can be read and deleted.
pub(crate) fn first_start_shortage(config: &NodeConfig) -> Option<String> {
    if DataDir::has_identity(&location(config)) { None } else { shortage_for_new_nodes(config, 1) }
}

/// Describes the shortage if that many new nodes do not fit on one disk. Each must be able to resume its puts once a
/// full disk has been emptied.
pub(crate) fn shortage_for_new_nodes(config: &NodeConfig, nodes: u64) -> Option<String> {
    let path = location(config);
    let stores_records = config.roles.has(NodeRole::Storage);
    let disk = FileSystem::of(nearest_existing(&path), config.is_dev || !stores_records).ok()?;
    let is_founder = matches!(config.cluster, ClusterStart::Alone | ClusterStart::Bootstrap);
    let groups = 1 + if is_founder { u64::from(config.groups) } else { 0 };
    let flush_reserve = Stores::flush_reserve_bytes(config.memory.memtable_bytes) + groups * GROUP_SLACK_BYTES;
    let file_bytes = FIRST_SEGMENTS * config.log.segment_bytes + FIRST_FILES_BYTES;
    let needed = |disk: &FileSystem| nodes * (file_bytes + disk.required_for_puts(flush_reserve, true));

    // A node starts without the disk's free share, but accepts no puts. So only the advice includes that share.
    (disk.available < needed(&FileSystem { percent_bytes: 0, ..disk })).then(|| {
        format!(
            "the disk of {} has {} MiB available, but {} {} MiB: free some space, or use another disk",
            path.display(),
            disk.available >> 20,
            if nodes == 1 { "a new node needs".to_owned() } else { format!("{nodes} new nodes need") },
            needed(&disk).div_ceil(1 << 20)
        )
    })
}

fn location(config: &NodeConfig) -> PathBuf {
    match &config.data_dir {
        DataDirChoice::Kept(path) => path.clone(),
        DataDirChoice::Ephemeral => std::env::temp_dir(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_keeps_a_share_of_its_disk_free() {
        let required = |is_dev| FileSystem::of(Path::new("."), is_dev).expect("a disk").required_for_puts(8, false);
        assert_eq!(required(true), 8);
        assert!(required(false) > 8);
    }
}
