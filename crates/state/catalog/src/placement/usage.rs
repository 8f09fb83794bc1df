//! The measurements that placement weighs, and the groups that new shards should avoid.

use crate::cluster::group::Group;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ShardId, StreamUid};
use std::collections::{BTreeMap, BTreeSet};
use std::iter::Sum;
use std::time::Duration;

/// A difference in stored bytes below this does not make a group busy.
const BYTES_GAIN_MIN: u64 = 256 << 20;
/// A difference in bytes per second below this does not make a group busy. Source: one shard's write limit.
const TRAFFIC_GAIN_MIN: u64 = 1 << 20;
/// Balancing fills a node up to this share of its capacity.
pub(super) const FILL_PERCENT_MAX: u64 = 80;
/// A node sheds replicas from this share of its capacity on. The gap to [`FILL_PERCENT_MAX`] prevents flapping.
pub(super) const SHED_PERCENT: u64 = 90;
/// A group becomes busy at this share of the mean.
const BUSY_PERCENT: u64 = 150;
/// A group stays busy down to this share of the mean.
const STILL_BUSY_PERCENT: u64 = 125;

/// The load from which a cluster is balanced by its measurements. Below it, counts do as well, and have no noise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Thresholds {
    /// The bytes per second of all groups.
    pub traffic: u64,
    /// The stored bytes of one replica of each group.
    pub bytes: u64,
    /// How long an imbalance must last before replicas move. Leaders move after half of it.
    pub lasting: Duration,
}

impl Thresholds {
    pub(crate) const DEFAULT: Self =
        Thresholds { traffic: 2 << 20, bytes: 256 << 20, lasting: Duration::from_secs(60) };
}

/// The measured load of one group, or of some of its shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupUsage {
    /// The bytes that one replica stores.
    pub bytes: u64,
    /// The bytes per second that clients have recently written and read.
    pub traffic: u64,
}

impl Sum for GroupUsage {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(GroupUsage::default(), |sum, part| GroupUsage {
            bytes: sum.bytes.saturating_add(part.bytes),
            traffic: sum.traffic.saturating_add(part.traffic),
        })
    }
}

/// The measured load of one shard. Its bytes are counted before compression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardUsage {
    pub stream: StreamUid,
    pub shard: ShardId,
    pub usage: GroupUsage,
}

/// The measured load of a cluster. With the default, placement counts only replicas, leaders and shards.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    /// The groups of which a replica has reported, with their bytes on disk.
    pub groups: BTreeMap<GroupId, GroupUsage>,
    /// The figures to even out. They are sums over shards, so neither a move nor a split distorts them.
    pub weights: BTreeMap<GroupId, GroupUsage>,
    /// The shards of each group, in ascending order.
    pub shards: BTreeMap<GroupId, Vec<ShardUsage>>,
    /// The bytes of replicas that each node can hold before it rejects puts, including those that it holds.
    pub capacities: BTreeMap<NodeId, u64>,
    /// The nodes with a replica that has not reported, or was being copied or deleted. Such a replica takes space that
    /// its node does not report, so the node's capacity appears too small.
    pub unsteady: BTreeSet<NodeId>,
}

impl Usage {
    /// Drops the weights that are below `thresholds`. Those that counted in the `previous` result do so down to half
    /// of them, so that a load near a threshold does not switch between two layouts.
    pub fn significant(mut self, thresholds: &Thresholds, previous: &Usage) -> Usage {
        let total = self.total_weight();
        let before = previous.total_weight();
        let counts = |now: u64, before: u64, least: u64| now >= if before > 0 { least / 2 } else { least };
        if !counts(total.traffic, before.traffic, thresholds.traffic) {
            self.weights.values_mut().for_each(|weight| weight.traffic = 0);
            self.shards.values_mut().flatten().for_each(|shard| shard.usage.traffic = 0);
            if !counts(total.bytes, before.bytes, thresholds.bytes) {
                self.weights.clear();
            }
        }
        self
    }

    /// Whether the cluster is balanced by counts alone.
    pub(super) fn is_light(&self) -> bool {
        self.weights.is_empty()
    }

    pub(super) fn weight_of(&self, group: GroupId) -> GroupUsage {
        self.weights.get(&group).copied().unwrap_or_default()
    }

    pub(super) fn total_weight(&self) -> GroupUsage {
        self.weights.values().copied().sum()
    }

    pub(super) fn shards_of(&self, group: GroupId) -> &[ShardUsage] {
        self.shards.get(&group).map_or(&[], Vec::as_slice)
    }

    /// Whether balancing may add `bytes` to a node that has `held` bytes. A new node gets only empty replicas until it
    /// has reported its capacity.
    pub(super) fn has_space(&self, node: NodeId, held: u64, bytes: u64) -> bool {
        (bytes == 0 || self.capacities.contains_key(&node)) && !self.fills(node, held + bytes, FILL_PERCENT_MAX)
    }

    /// The load of `group`. Zero if it is unknown.
    pub(super) fn of(&self, group: GroupId) -> GroupUsage {
        self.groups.get(&group).copied().unwrap_or_default()
    }

    /// Whether `bytes` are known to reach `percent` of the node's capacity.
    pub(super) fn fills(&self, node: NodeId, bytes: u64, percent: u64) -> bool {
        self.capacities.get(&node).is_some_and(|all| bytes.saturating_mul(100) >= all.saturating_mul(percent))
    }
}

/// The data groups that new shards should avoid: those with far more traffic or bytes than the mean, and those with a
/// member on a node that is short of disk space. A group that is busy in `map` stays so until it is well below these
/// limits.
pub fn busy_groups(map: &ShardMap, usage: &Usage) -> BTreeSet<GroupId> {
    let mut node_bytes: BTreeMap<NodeId, u64> = BTreeMap::new();
    for group in map.groups() {
        for member in group.members() {
            *node_bytes.entry(member.node).or_default() += usage.of(group.id).bytes;
        }
    }

    let count = map.data_groups().count().max(1) as u64;
    let bytes_mean = map.data_groups().map(|group| usage.of(group.id).bytes).sum::<u64>() / count;
    let traffic_mean = map.data_groups().map(|group| usage.of(group.id).traffic).sum::<u64>() / count;

    let is_busy = |group: &&Group| {
        let was_busy = map.busy_groups().contains(&group.id);
        let (of_mean, of_disk) =
            if was_busy { (STILL_BUSY_PERCENT, FILL_PERCENT_MAX) } else { (BUSY_PERCENT, SHED_PERCENT) };
        let own = usage.of(group.id);
        own.bytes * 100 >= (bytes_mean + BYTES_GAIN_MIN) * of_mean
            || own.traffic * 100 >= (traffic_mean + TRAFFIC_GAIN_MIN) * of_mean
            || group.members().any(|member| usage.fills(member.node, node_bytes[&member.node], of_disk))
    };
    map.data_groups().filter(is_busy).map(|group| group.id).collect()
}
