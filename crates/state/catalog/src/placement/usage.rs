//! The measurements that placement weighs, and the groups that new shards should avoid.

use crate::cluster::group::Group;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// A difference in stored bytes below this is not worth a copy.
pub(super) const BYTES_GAIN_MIN: u64 = 256 << 20;
/// A difference in bytes per second below this is not worth a leadership transfer. Source: one shard's write limit.
pub(super) const TRAFFIC_GAIN_MIN: u64 = 1 << 20;
/// Balancing fills a node up to this share of its capacity.
pub(super) const FILL_PERCENT_MAX: u64 = 80;
/// A node sheds replicas from this share of its capacity on. The gap to [`FILL_PERCENT_MAX`] prevents flapping.
pub(super) const SHED_PERCENT: u64 = 90;
/// A group becomes busy at this share of the mean.
const BUSY_PERCENT: u64 = 150;
/// A group stays busy down to this share of the mean.
const STILL_BUSY_PERCENT: u64 = 125;

/// The measured load of one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupUsage {
    /// The bytes that one replica stores.
    pub bytes: u64,
    /// The bytes per second that clients have recently written and read.
    pub traffic: u64,
}

/// The measured load of a cluster. With the default, placement counts only replicas, leaders and shards.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    /// The groups of which a replica has reported.
    pub groups: BTreeMap<GroupId, GroupUsage>,
    /// The bytes of replicas that each node can hold before it rejects puts, including those that it holds.
    pub capacities: BTreeMap<NodeId, u64>,
    /// Whether every replica has reported, and none was being copied or deleted. Such a replica takes space that its
    /// node does not report, so the node's capacity appears too small.
    pub is_steady: bool,
}

impl Usage {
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
