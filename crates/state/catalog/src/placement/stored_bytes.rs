//! Moves replicas by their stored bytes: off a node that is short of disk space, or else to even out the nodes.
//!
//! These moves have the lowest priority, and the cluster runs one move or swap at a time. No balancing move fills its
//! target beyond [`FILL_PERCENT_MAX`], so a replica that a node has shed does not return.

use super::Step;
use super::exchange::{Shift, Weights, best_exchange};
use super::survey::Survey;
use super::usage::{BYTES_GAIN_MIN, FILL_PERCENT_MAX, SHED_PERCENT};
use crate::cluster::group::{Replica, ReplicaState};
use crate::cluster::roles::NodeRole;
use anabranch_types::{GroupId, NodeId};
use std::cmp::Reverse;

/// A move may copy this many bytes for each byte by which it relieves the fuller node.
const COPIED_PER_GAIN_MAX: u64 = 4;

impl Survey<'_> {
    /// The move or swap to begin now. Empty unless every group is settled.
    pub fn byte_steps(&self) -> Vec<Step> {
        let groups = || self.map.groups().filter(|group| group.id != GroupId::METADATA);
        // A dead node keeps its retired replicas until it returns.
        let is_deleting = |own: &Replica| own.state == ReplicaState::Retired && self.is_healthy(own.node);
        let is_settled = groups().all(|group| self.is_settled(group) && !group.replicas.iter().any(is_deleting));
        if !self.usage.is_steady || !is_settled {
            return Vec::new();
        }
        let mut weights: Weights = self.free_nodes(NodeRole::Storage).map(|node| (node.id, Vec::new())).collect();
        for group in groups() {
            for member in group.members() {
                weights.entry(member.node).and_modify(|held| held.push((group.id, self.usage.of(group.id).bytes)));
            }
        }
        let is_allowed = |shift: Shift| {
            self.map.is_data_group(shift.group)
                && self.map.group(shift.group).is_some_and(|group| self.may_move(group, shift.from, shift.to))
        };
        let shifts = match self.shed(&weights, is_allowed) {
            Some(shift) => vec![shift],
            None => best_exchange(&weights, |copied| BYTES_GAIN_MIN.max(copied / COPIED_PER_GAIN_MAX), is_allowed),
        };
        let step = |shift: Shift| {
            let replica = self.map.group(shift.group)?.replica_on(shift.from)?.id;
            Some(Step::MoveReplica { group: shift.group, replica, node: shift.to })
        };
        shifts.into_iter().filter_map(step).collect()
    }

    /// Moves the largest possible replica off a node that is short of disk space, to the least loaded node.
    fn shed(&self, weights: &Weights, is_allowed: impl Fn(Shift) -> bool) -> Option<Shift> {
        let mut shifts = Vec::new();
        for (&from, held) in weights {
            if self.usage.fills(from, self.load(from).bytes, SHED_PERCENT) {
                for &(group, _) in held.iter().filter(|(_, bytes)| *bytes > 0) {
                    shifts.extend(weights.keys().map(|&to| Shift { group, from, to }));
                }
            }
        }
        let allowed = shifts.into_iter().filter(|shift| is_allowed(*shift));
        allowed.min_by_key(|shift| (Reverse(self.usage.of(shift.group).bytes), self.load(shift.to)))
    }

    /// Whether a replica of `group` is known not to fit on `node`.
    pub fn overflows(&self, node: NodeId, group: GroupId) -> bool {
        self.usage.fills(node, self.load(node).bytes + self.usage.of(group).bytes, 100)
    }

    /// Whether `node` is known to be short of disk space once it has `bytes` more.
    pub fn is_short(&self, node: NodeId, bytes: u64) -> bool {
        self.usage.fills(node, self.load(node).bytes + bytes, FILL_PERCENT_MAX)
    }

    /// Whether balancing may move a replica of `group` to `node`. A new node gets only empty replicas until it has
    /// reported its capacity.
    pub fn has_space(&self, node: NodeId, group: GroupId) -> bool {
        let bytes = self.usage.of(group).bytes;
        (bytes == 0 || self.usage.capacities.contains_key(&node)) && !self.is_short(node, bytes)
    }
}
