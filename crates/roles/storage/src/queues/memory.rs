//! Bounds the pending records of a node's queues, which every replica holds in memory (D16).

use crate::metrics;
use anabranch_types::GroupId;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// A pending record with its index entry, in half-empty tree nodes.
const RECORD_BYTES: u64 = 220;
/// The budget divided by this is for one group. By default, that holds one queue at both of its limits.
const GROUP_DIVISOR: u64 = 8;
/// A node holds as many records as this number of full groups.
const FULL_GROUPS_MAX: usize = 2;

/// The memory that the replicas of a node share for queues.
#[derive(Debug)]
pub struct QueueMemory {
    group_max: usize,
    /// Only the groups that have records.
    counts: Mutex<BTreeMap<GroupId, usize>>,
}

impl QueueMemory {
    pub(crate) fn of_budget(budget_bytes: u64) -> Self {
        let group_max = usize::try_from(budget_bytes / GROUP_DIVISOR / RECORD_BYTES).unwrap_or(usize::MAX);
        QueueMemory { group_max, counts: Mutex::default() }
    }

    /// The memory of all groups together.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.group_max as u64 * RECORD_BYTES * FULL_GROUPS_MAX as u64
    }

    /// Call it periodically for every replica, and with 0 when one ends.
    pub(crate) fn report(&self, group: GroupId, count: usize) {
        match count {
            0 => self.counts.lock().remove(&group),
            _ => self.counts.lock().insert(group, count),
        };
        metrics::queue_records_max(group.to_string()).set(self.records_max(group) as f64);
        metrics::queue_records(group.to_string()).set(count as f64);
    }

    /// The most records that `group` may hold, given those that the other groups hold.
    pub(super) fn records_max(&self, group: GroupId) -> usize {
        let others = self.counts.lock().iter().filter(|(id, _)| **id != group).map(|(_, count)| count).sum();
        self.group_max.saturating_mul(FULL_GROUPS_MAX).saturating_sub(others).min(self.group_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_queue::limits::{DEAD_LETTERS_MAX, UNACKNOWLEDGED_MAX};

    #[test]
    fn a_group_gets_half_of_the_memory_or_what_the_others_leave() {
        let memory = QueueMemory::of_budget(100 * GROUP_DIVISOR * RECORD_BYTES);
        let limits = || [1, 2, 3].map(|group| memory.records_max(GroupId(group)));
        memory.report(GroupId(1), 100);
        assert_eq!(limits(), [100, 100, 100]);
        memory.report(GroupId(2), 70);
        assert_eq!(limits(), [100, 100, 30]);
        memory.report(GroupId(3), 140);
        assert_eq!(limits(), [0, 0, 30]);
        memory.report(GroupId(1), 0);
        assert_eq!(limits(), [0, 60, 100]);
    }

    #[test]
    fn the_default_budget_lets_a_queue_reach_its_own_limits() {
        assert!(QueueMemory::of_budget(384 << 20).records_max(GroupId(1)) >= UNACKNOWLEDGED_MAX + DEAD_LETTERS_MAX);
    }
}
