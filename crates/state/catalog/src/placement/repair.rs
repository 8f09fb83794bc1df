//! The rules for replacing corrupt replicas, and those of nodes that stay down
//! (docs/internals/design/recovery.md#repair).
//!
//! A corrupt replica may hold the only intact copy of some records, because the other replicas can have corruption
//! that no read has found yet. A group with a corrupt member therefore loses a copy only while another is verified.

use super::survey::Survey;
use super::{Step, has_pairs, keeps};
use crate::cluster::group::{Group, Replica};
use crate::cluster::roles::NodeRole;
use crate::shard_map::COPIES;
use anabranch_types::{NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// What a node knows about the stored data of one of its replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReplicaCondition {
    /// No corruption is known.
    #[default]
    Unverified,
    /// The node has just read every block and found no corruption.
    Verified,
    /// Part of its state is corrupt. It still votes.
    Corrupt,
    /// Corruption has stopped it, or prevents its start. It does not vote.
    Stopped,
}

impl ReplicaCondition {
    /// Whether the replica needs to be replaced.
    pub fn is_corrupt(self) -> bool {
        matches!(self, ReplicaCondition::Corrupt | ReplicaCondition::Stopped)
    }
}

/// The faults that a plan repairs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Diagnosis {
    /// The nodes that have been down for so long that their replicas are replaced.
    pub dead_nodes: BTreeSet<NodeId>,
    /// The condition of the replicas of data groups. A missing one is [`ReplicaCondition::Unverified`].
    pub replicas: BTreeMap<ReplicaId, ReplicaCondition>,
}

impl Diagnosis {
    pub fn condition(&self, replica: &Replica) -> ReplicaCondition {
        self.replicas.get(&replica.id).copied().unwrap_or_default()
    }

    /// Whether `replica` is corrupt or on a dead node.
    pub fn has_failed(&self, replica: &Replica) -> bool {
        self.condition(replica).is_corrupt() || self.dead_nodes.contains(&replica.node)
    }
}

impl Survey<'_> {
    /// Whether the replica can vote.
    pub fn runs(&self, replica: &Replica) -> bool {
        self.is_healthy(replica.node) && self.diagnosis.condition(replica) != ReplicaCondition::Stopped
    }

    /// Whether the replica runs and has no known corruption, so that it can send a snapshot.
    pub fn is_source(&self, replica: &Replica) -> bool {
        self.is_healthy(replica.node) && !self.diagnosis.condition(replica).is_corrupt()
    }

    /// Ranks the members of an oversized group for removal. The highest goes first.
    pub fn removal_rank(&self, member: &Replica) -> (bool, bool) {
        (self.diagnosis.has_failed(member), !self.runs(member))
    }

    /// Removes a corrupt member before it has a replacement.
    ///
    /// A stopped member never waits for one: it adds nothing to the quorum, and its entries pin its node's log. A
    /// running member goes only if `lacks_spare` is set and its own node can receive the replacement.
    pub fn remove_corrupt(&self, group: &Group, lacks_spare: bool) -> Option<Step> {
        // Only the group of a cluster of two has to pass through a single copy. A dead third node may return.
        let nodes = self.map.nodes().filter(|node| keeps(self.map, NodeRole::Storage, node.id));
        let members_min = if has_pairs(self.map) && nodes.count() == 2 { 2 } else { COPIES };
        if group.members().count() < members_min {
            return None;
        }
        let can_receive =
            |node: NodeId| !self.is_busy(node) && self.free_nodes(NodeRole::Storage).any(|free| free.id == node);
        let goes_first = |member: &&Replica| match self.diagnosis.condition(member) {
            ReplicaCondition::Stopped => true,
            ReplicaCondition::Corrupt => lacks_spare && can_receive(member.node),
            ReplicaCondition::Unverified | ReplicaCondition::Verified => false,
        };
        let member = group.members().filter(goes_first).find(|member| self.can_lose(group, member.id))?;
        self.removal(group, member)
    }

    /// Removes `member`, or first has the other members verified if the group has corruption. `None` if no other member
    /// can be intact.
    pub fn removal(&self, group: &Group, member: &Replica) -> Option<Step> {
        let remove = Step::RemoveReplica { group: group.id, replica: member.id };
        if self.is_lost(member.node) || !group.members().any(|any| self.diagnosis.condition(any).is_corrupt()) {
            return Some(remove);
        }
        let sources = || group.members().filter(|other| other.id != member.id && self.is_source(other));
        if sources().any(|other| self.diagnosis.condition(other) == ReplicaCondition::Verified) {
            return Some(remove);
        }
        sources().next().map(|_| Step::VerifyReplicas { group: group.id })
    }
}
