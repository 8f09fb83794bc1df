//! Divides the node's memory budget between its components (D16).
//!
//! Memtables and the log have fixed shares, because they cannot reject data that is already accepted. A further share
//! is left for untracked allocations. The rest covers request bodies, the commands built from them, responses and peer
//! RPCs. Clients are throttled when that is exhausted.

use crate::config::{LogConfig, NodeConfig};
use crate::metrics;
use anabranch_consensus::InFlight;
use anabranch_memory::MemoryBudget;
use anabranch_operations::REQUEST_MEMORY;
use anabranch_runtime::{Env, OnFailure, PoolUnit, Pools};
use std::time::Duration;

/// The share of the budget for the log's entry cache, which serves lagging followers.
const CACHE_DIVISOR: u64 = 8;
/// The entry cache keeps this share and this size when it yields memory to the memtables.
const KEPT_CACHE_DIVISOR: u64 = 32;
const KEPT_CACHE_BYTES_MIN: u64 = 48 << 20;
/// The memtables grow by at most this share of the free disk space above [`SMALL_DISK_BYTES`]. Their flush reserve then
/// stays below the 5 % of the disk at which puts stop anyway.
const DISK_DIVISOR: u64 = 50;
const SMALL_DISK_BYTES: u64 = 8 << 30;
/// They also grow by at most this share of the log's quota, because unflushed entries pin the log.
const QUOTA_DIVISOR: u64 = 32;
/// The share for commands that are being written to disk.
const IN_FLIGHT_DIVISOR: u64 = 16;
/// The share for untracked memory: idle connections, unauthenticated clients, blocks pinned by scans, the log index,
/// deduplication state and allocator overhead.
const UNTRACKED_DIVISOR: u64 = 8;
/// The part of the clients' share that is for encrypted copies of records. Puts wait for it while holding request
/// memory, so a single budget could deadlock.
const ENCRYPTION_DIVISOR: u64 = 4;
/// An in-flight command counts once as proposed, and twice for the log's write buffers, which may be half empty.
const COPIES_IN_FLIGHT: u64 = 3;
/// How often the gauges are set and the reserve is restored.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The shares in bytes. Together with the untracked share they add up to the budget.
#[derive(Debug, Clone)]
pub(super) struct MemoryShares {
    /// Unflushed state.
    pub memtable_bytes: u64,
    /// Entries that the log keeps in memory.
    pub log_cache_bytes: u64,
    /// The log's index, within the untracked share. It grows this large only while a replica lags.
    pub log_index_bytes: u64,
    /// Commands that are being written to disk.
    pub in_flight: InFlight,
    /// Requests and responses.
    pub requests: MemoryBudget,
    /// Encrypted records, until their groups respond.
    pub encryption: MemoryBudget,
}

impl MemoryShares {
    /// Divides the budget of `config`.
    pub fn of(config: &NodeConfig, pools: &Pools) -> Self {
        let budget = config.memory.budget_bytes;
        let memtable_bytes = config.memory.memtable_bytes;
        let log_cache_bytes = budget / CACHE_DIVISOR;
        // The small segments of `dev` leave its clients no more memory than a server has with the same budget.
        let segment_bytes = if config.is_dev { LogConfig::default().segment_bytes } else { config.log.segment_bytes };
        let fits_log = InFlight::bytes_for_segments(segment_bytes);
        let in_flight_bytes = fits_log.min(u32::try_from(budget / IN_FLIGHT_DIVISOR).unwrap_or(u32::MAX));
        let in_flight_copies = COPIES_IN_FLIGHT * u64::from(in_flight_bytes);
        let fixed = memtable_bytes + log_cache_bytes + in_flight_copies + budget / UNTRACKED_DIVISOR;
        let clients = budget.saturating_sub(fixed);
        let encryption = clients / ENCRYPTION_DIVISOR;
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let pressure = pools.pressure(REQUEST_MEMORY, PoolUnit::Bytes);
        MemoryShares {
            memtable_bytes,
            log_cache_bytes,
            log_index_bytes: budget / UNTRACKED_DIVISOR,
            in_flight: InFlight::new(in_flight_bytes.min(InFlight::bytes_for_segments(config.log.segment_bytes))),
            requests: MemoryBudget::reporting(size(clients - encryption), pressure),
            encryption: MemoryBudget::new(size(encryption)),
        }
    }

    /// Moves memory from the entry cache to the memtables, whose larger flushes need less compaction. The clients' shares
    /// do not change. Call it once, with the free space of the data directory.
    pub fn grow_memtables(&mut self, config: &NodeConfig, available_bytes: u64) {
        if !config.memory.is_memtable_default {
            return;
        }
        let kept_bytes = (config.memory.budget_bytes / KEPT_CACHE_DIVISOR).max(KEPT_CACHE_BYTES_MIN);
        let fits_disk = available_bytes.saturating_sub(SMALL_DISK_BYTES) / DISK_DIVISOR;
        let fits_log =
            config.log.quota_bytes.unwrap_or(anabranch_walog::Options::default().quota_bytes) / QUOTA_DIVISOR;
        let moved_bytes = self.log_cache_bytes.saturating_sub(kept_bytes).min(fits_disk).min(fits_log);
        self.log_cache_bytes -= moved_bytes;
        self.memtable_bytes += moved_bytes;
    }

    /// Returns the record bytes that puts to an unresponsive group may hold.
    ///
    /// They may use half of the request share, and a record takes 3⅓ times its size: in the request, decoded, and in
    /// the command. The result is less than half of the encryption share.
    pub fn stalled_group_bytes_max(&self) -> usize {
        usize::try_from(self.requests.usage().bytes_max / 2 * 3 / 10).unwrap_or(usize::MAX)
    }

    /// Exports the usage of the request share as metrics, and evicts what stalls in its reserve, until `env` stops.
    pub fn watch(&self, env: &Env) {
        env.tasks.spawn_until_stopped("memory", OnFailure::Log, watch(self.requests.clone(), env.clone()));
    }
}

async fn watch(requests: MemoryBudget, env: Env) {
    loop {
        let usage = requests.usage();
        metrics::memory_requests_bytes().set(usage.taken_bytes as f64);
        metrics::memory_requests_bytes_max().set(usage.bytes_max as f64);
        metrics::memory_rejected().absolute(usage.rejected);
        metrics::memory_reclaimed().absolute(usage.reclaimed);
        requests.find_slow_reader();
        requests.restore_reserve();
        env.sleep(WATCH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{EXAMPLE, MemoryConfig};
    use anabranch_types::{ENCRYPTION_OVERHEAD_BYTES, limits};
    use std::path::Path;

    /// The peak cost of a request: 2.5 times a 16 MiB body (see `anabranch-http`).
    const LARGEST_REQUEST_BYTES: usize = 40 << 20;
    /// The maximum encrypted size of one request's records.
    const LARGEST_SEALED_BYTES: usize =
        limits::PUT_RECORDS_BYTES_MAX as usize + limits::PUT_RECORDS_COUNT_MAX * ENCRYPTION_OVERHEAD_BYTES;

    fn shares(memory: MemoryConfig) -> MemoryShares {
        let example = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        let config = NodeConfig { memory, ..example };
        MemoryShares::of(&config.validated().expect("a good configuration"), &Pools::default())
    }

    /// The memtables and the entry cache in MiB.
    fn grown(budget_mib: u64, available_gib: u64, change: fn(&mut NodeConfig)) -> (u64, u64) {
        let mut config = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        config.memory.budget_bytes = budget_mib << 20;
        change(&mut config);
        let mut shares = MemoryShares::of(&config, &Pools::default());
        shares.grow_memtables(&config, available_gib << 30);
        (shares.memtable_bytes >> 20, shares.log_cache_bytes >> 20)
    }

    #[test]
    fn default_memtables_take_memory_from_the_entry_cache() {
        let sizes = [384, 960, 1_984, 4_096].map(|budget| grown(budget, 100, |_| {}));
        assert_eq!(sizes, [(96, 48), (168, 48), (282, 62), (480, 128)]);
        assert_eq!(grown(4_096, 100, |config| config.memory.is_memtable_default = false), (96, 512));
        assert_eq!(grown(4_096, 100, |config| config.log.quota_bytes = Some(1 << 30)), (128, 480));
    }

    #[test]
    fn larger_memtables_never_raise_the_free_space_that_puts_need() {
        use crate::node::groups::{GROUP_SLACK_BYTES, Stores};
        for available_gib in 0..64 {
            let (memtable_mib, _) = grown(16_384, available_gib, |_| {});
            let reserve = Stores::flush_reserve_bytes(memtable_mib << 20) + 40 * GROUP_SLACK_BYTES;
            let with_segment = reserve + (64 << 20);
            assert!(memtable_mib == 96 || with_segment <= (available_gib << 30) / 20, "{available_gib} GiB");
        }
    }

    #[test]
    fn the_shares_add_up_and_the_largest_request_fits_the_smallest_budget() {
        let MemoryConfig { budget_bytes, .. } = MemoryConfig::default();
        let usual = shares(MemoryConfig::default());
        let counted =
            usual.memtable_bytes + usual.log_cache_bytes + 3 * u64::from(InFlight::bytes_for_segments(64 << 20));
        let (requests, encryption) = (usual.requests.free_bytes(), usual.encryption.free_bytes());
        assert_eq!(counted + (requests + encryption) as u64, budget_bytes / 8 * 7);
        assert_eq!((requests >> 20, encryption >> 20), (96, 32));
        let least = MemoryConfig { budget_bytes: 176 << 20, memtable_bytes: 44 << 20, ..MemoryConfig::default() };
        let least = shares(least);
        assert!(least.requests.free_bytes() > LARGEST_REQUEST_BYTES);
        assert!(least.encryption.free_bytes() > LARGEST_SEALED_BYTES);
        assert!(least.stalled_group_bytes_max() < least.encryption.free_bytes() / 2, "other groups can still encrypt");
    }
}
