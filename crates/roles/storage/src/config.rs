//! Options of the storage role.

use crate::queues::memory::QueueMemory;
use crate::scrub::ScrubOptions;
use crate::tier::Tier;
use crate::usage::ShardTraffic;
use anabranch_cluster::ViewWatch;
use anabranch_limiter::ShardLimits;
use anabranch_memory::{MemoryBudget, Pool};
use anabranch_metric_store::MetricStore;
use anabranch_runtime::{PoolUnit, Pools, Pressure};
use anabranch_shard::{Policy, ReceiptLimits};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The concurrent scans of one stream on a small node.
const SCANS_MIN: usize = 8;
/// A scan either uses a CPU or waits for the disk.
const SCANS_PER_CORE: usize = 2;
/// Each scan pins a block in the untracked share of the budget. The default budget allows [`SCANS_MIN`].
const BUDGET_BYTES_PER_SCAN: u64 = 48 << 20;
/// A node holds as many receipts as this number of full groups.
pub(crate) const FULL_RECEIPT_GROUPS_MAX: u64 = 2;

/// The most memory that the storage role holds in addition to the node's budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StorageAllowances {
    pub table_bytes: u64,
    pub receipt_bytes: u64,
    pub queue_bytes: u64,
}

impl StorageAllowances {
    /// The bounds that [`StorageOptions::set_memory_budget`] sets, and the fixed one of the tables.
    pub fn of_budget(budget_bytes: u64) -> Self {
        StorageAllowances {
            table_bytes: anabranch_coordination::memory::TOTAL_BYTES,
            receipt_bytes: ReceiptLimits::of_budget(budget_bytes).bytes_max * FULL_RECEIPT_GROUPS_MAX,
            queue_bytes: QueueMemory::of_budget(budget_bytes).bytes_max(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct StorageOptions {
    /// The shard limits of streams that have none of their own. `None` disables them (`--no-limits`).
    pub limits: Option<ShardLimits>,
    /// The group with the most unflushed bytes is flushed when all groups together reach this. Bounds log replay.
    pub flush_after_bytes: u64,
    /// The unflushed bytes of all groups at the last check.
    pub unflushed_bytes: Arc<AtomicU64>,
    /// Maximum time between flushes of a group that has unflushed state.
    pub flush_every: Duration,
    /// Maximum time between checks of the unflushed bytes.
    pub flush_check_interval: Duration,
    /// How often a leader checks for expired records (D5: at most 10 s), and a replica for space to free.
    pub tick_every: Duration,
    /// Delays the switch to extents, so that a test gets buckets like those of the first release.
    pub index_after: Duration,
    /// The background scrub. `None` disables it.
    pub scrub: Option<ScrubOptions>,
    /// Bucket sizes and deduplication window of new groups.
    pub policy: Policy,
    /// The bounds of the receipt table of each group that this node leads.
    pub receipts: ReceiptLimits,
    /// Bounds the unacknowledged records and dead letters across all groups.
    pub queues: Arc<QueueMemory>,
    /// The budget that read responses are charged to (D16).
    pub memory: MemoryBudget,
    /// Limits concurrent store scans across all groups. Each scan holds a store block, up to the size of the largest
    /// put, before its copy is charged.
    pub scans: Pool,
    /// Separate permits for reads at the tip, so that they do not queue behind lagging readers.
    pub tip_scans: Pool,
    /// A read that is expected to return this much is granted to a follower without a scan on the leader. At least 1. A
    /// smaller scan costs less than a further call to the leader.
    pub follower_read_bytes_min: u64,
    /// The single permit to rewrite a bucket, shared by all groups. It bounds the disk traffic and the extra space.
    pub rewrites: Arc<Semaphore>,
    /// The traffic of each shard, shared by all groups.
    pub shard_traffic: Arc<ShardTraffic>,
    /// The node's CloudWatch metrics. Its gateway writes them, and all gateways read them through this role.
    pub metrics: Arc<MetricStore>,
    /// The node's view of the catalog, by which a leader rejects plaintext for encrypted streams. `None` accepts it.
    /// A leader also takes the feature level and the streams' limits from it. With `None`, groups never switch to
    /// extents.
    pub view: Option<ViewWatch>,
    /// The object storage for older records. With `None`, this node neither uploads nor reads them.
    pub tier: Option<Arc<Tier>>,
}

impl StorageOptions {
    /// Scales the receipt tables, the queues and the CloudWatch metrics to the node's memory budget.
    pub fn set_memory_budget(&mut self, budget_bytes: u64) {
        self.receipts = ReceiptLimits::of_budget(budget_bytes);
        self.queues = Arc::new(QueueMemory::of_budget(budget_bytes));
        self.metrics = Arc::new(MetricStore::of_budget(budget_bytes));
    }

    /// Scales the concurrent scans of one stream to the node's cores, as far as its memory budget allows.
    pub fn set_scans(&mut self, cores: usize, budget_bytes: u64, pools: &Pools) {
        let affordable = (budget_bytes / BUDGET_BYTES_PER_SCAN) as usize;
        let scans = (cores * SCANS_PER_CORE).min(affordable).max(SCANS_MIN);
        let slots = || Pool::new(Pool::capacity_for(scans), pools.pressure("scan_slots", PoolUnit::Slots));
        self.scans = slots();
        self.tip_scans = slots();
    }
}

impl Default for StorageOptions {
    fn default() -> Self {
        StorageOptions {
            limits: Some(ShardLimits::default()),
            flush_after_bytes: 32 << 20,
            unflushed_bytes: Arc::default(),
            flush_every: Duration::from_secs(60),
            flush_check_interval: Duration::from_millis(250),
            tick_every: Duration::from_secs(10),
            index_after: Duration::ZERO,
            scrub: None,
            policy: Policy::default(),
            receipts: ReceiptLimits::default(),
            queues: Arc::new(QueueMemory::of_budget(u64::MAX)),
            memory: MemoryBudget::unbounded(),
            scans: Pool::new(Pool::capacity_for(SCANS_MIN), Pressure::default()),
            tip_scans: Pool::new(Pool::capacity_for(SCANS_MIN), Pressure::default()),
            follower_read_bytes_min: 128 << 10,
            rewrites: Arc::new(Semaphore::new(1)),
            shard_traffic: Arc::default(),
            metrics: Arc::default(),
            view: None,
            tier: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_scans_need_both_cores_and_memory() {
        let scans = [(2, 4_096), (32, 176), (32, 960), (32, 4_096)].map(|(cores, budget_mib)| {
            let mut options = StorageOptions::default();
            options.set_scans(cores, budget_mib << 20, &Pools::default());
            options.scans.capacity()
        });
        assert_eq!(scans, [8, 8, 20, 64].map(Pool::capacity_for));
    }
}
