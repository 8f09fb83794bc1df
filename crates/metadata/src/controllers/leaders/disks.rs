//! Which replicas should not lead because their nodes take no writes (D3).
//!
//! Puts go to leaders only: one without room refuses them, and one whose disk hangs leaves them waiting, though the
//! other replicas of its group could take them.

use anabranch_catalog::{Group, ReplicaFault};
use anabranch_cluster::GroupReport;
use anabranch_types::{NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For so long after it took no writes, a node gets no leadership from one that takes some: one at the edge would flap.
const COOLDOWN: Duration = Duration::from_secs(20);

/// What the nodes have told of their disks.
#[derive(Debug, Default)]
pub(crate) struct StuckDisks {
    /// The nodes that took writes when they were last asked; none that did not answer.
    writable: BTreeSet<NodeId>,
    /// When each of the others was last heard to take none, until it has taken some for [`COOLDOWN`].
    stuck: BTreeMap<NodeId, Duration>,
}

impl StuckDisks {
    /// Hears what the nodes tell at `now`, time since node start, and says once of each that it takes no writes,
    /// and that it does again.
    pub fn observe(&mut self, reports: &BTreeMap<NodeId, Vec<GroupReport>>, now: Duration) {
        self.writable.clear();
        for (node, replicas) in reports {
            if !replicas.iter().any(|replica| replica.refuses_writes) {
                self.writable.insert(*node);
            } else if self.stuck.insert(*node, now).is_none() {
                tracing::warn!(%node, "a node takes no writes: it should not lead");
            }
        }
        self.stuck.retain(|node, last| {
            let is_back = self.writable.contains(node) && now >= *last + COOLDOWN;
            if is_back {
                tracing::info!(%node, "the node takes writes again");
            }
            !is_back
        });
    }

    /// What should keep members of `group` from leading it for their disks, while the one on `leader` does. That one
    /// may stay once it takes writes again, and where too few others take any: nobody could commit more than it does.
    pub fn flaws(&self, group: &Group, leader: NodeId) -> impl Iterator<Item = (ReplicaId, ReplicaFault)> {
        let writable = group.members().filter(|member| self.writable.contains(&member.node)).count();
        let lacks_majority = 2 * writable <= group.members().count();
        group.members().filter_map(move |member| {
            let is_writable = self.writable.contains(&member.node);
            let flaw = if member.node == leader && (is_writable || lacks_majority) {
                None
            } else if lacks_majority || !is_writable {
                Some(ReplicaFault::RejectsWrites)
            } else {
                self.stuck.contains_key(&member.node).then_some(ReplicaFault::RecentlyRejectedWrites)
            };
            flaw.map(|flaw| (member.id, flaw))
        })
    }
}
