//! Detects replicas that should not lead because their node rejects writes (D3) or has a slow disk.
//!
//! All puts go to the leader. A full or stalled disk there blocks puts that the other replicas could accept. A slow
//! one delays them, because a leader bounds its unsynced bytes.

use anabranch_catalog::{Group, ReplicaFault};
use anabranch_cluster::{GroupReport, NodeVitals};
use anabranch_types::{Monotonic, NodeId, ReplicaId, is_majority};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For this long after it rejected writes, a node gets no leadership from a healthy one. Prevents flapping on a nearly
/// full disk.
const COOLDOWN: Duration = Duration::from_secs(20);

/// The disk states that the nodes have reported.
#[derive(Debug, Default)]
pub(crate) struct StuckDisks {
    /// The nodes that responded to the last poll and accepted writes.
    writable: BTreeSet<NodeId>,
    /// When each node last rejected writes. The entry is removed after [`COOLDOWN`].
    stuck: BTreeMap<NodeId, Monotonic>,
    /// The nodes whose last vitals showed a slow disk.
    slow: BTreeSet<NodeId>,
}

impl StuckDisks {
    /// Records the reports at `now`, and logs each change.
    pub fn observe(&mut self, reports: &BTreeMap<NodeId, Vec<GroupReport>>, now: Monotonic) {
        self.writable.clear();
        for (node, replicas) in reports {
            if !replicas.iter().any(|replica| replica.refuses_writes) {
                self.writable.insert(*node);
            } else if self.stuck.insert(*node, now).is_none() {
                tracing::warn!(%node, "node rejects writes; it should not lead");
            }
        }
        self.stuck.retain(|node, last| {
            let is_back = self.writable.contains(node) && now >= *last + COOLDOWN;
            if is_back {
                tracing::info!(%node, "node accepts writes again");
            }
            !is_back
        });
    }

    /// Records which disks are slow. A node without `vitals` keeps its state, so that a lost probe moves no leader.
    pub fn observe_speeds(&mut self, vitals: &BTreeMap<NodeId, NodeVitals>) {
        self.slow.retain(|node| !vitals.contains_key(node));
        self.slow.extend(vitals.iter().filter(|(_, vitals)| vitals.condition.is_disk_slow).map(|(node, _)| *node));
    }

    /// The disk faults of the members of `group`, whose leader is on node `leader`.
    ///
    /// The leader counts as writable if it accepts writes again, or if no majority does, because no other leader could
    /// commit more then.
    pub fn faults(&self, group: &Group, leader: NodeId) -> impl Iterator<Item = (ReplicaId, ReplicaFault)> {
        let lacks_majority = !is_majority(group.members(), |member| self.writable.contains(&member.node));
        group.members().filter_map(move |member| {
            let is_writable = self.writable.contains(&member.node);
            let fault = if member.node == leader && (is_writable || lacks_majority) {
                None
            } else if lacks_majority || !is_writable {
                Some(ReplicaFault::RejectsWrites)
            } else {
                self.stuck.contains_key(&member.node).then_some(ReplicaFault::RecentlyRejectedWrites)
            };
            let slowness = self.slow.contains(&member.node).then_some(ReplicaFault::SlowDisk);
            fault.or(slowness).map(|fault| (member.id, fault))
        })
    }
}
