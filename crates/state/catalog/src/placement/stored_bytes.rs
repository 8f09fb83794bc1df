//! Moves replicas off nodes that are short of disk space.
//!
//! No balancing move fills its target beyond [`FILL_PERCENT_MAX`], so a replica that a node has shed does not return.

use super::Step;
use super::layout::Shift;
use super::survey::Survey;
use super::usage::{FILL_PERCENT_MAX, SHED_PERCENT};
use crate::cluster::group::ReplicaState;
use crate::cluster::roles::NodeRole;
use anabranch_types::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

impl Survey<'_> {
    /// One move for each node that is short of disk space.
    pub fn shedding_steps(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for node in self.free_nodes(NodeRole::Storage).collect::<Vec<_>>() {
            if let Some(shift) = self.shed(node.id) {
                steps.extend(self.begin_moves(&mut vec![shift], &BTreeMap::new()));
            }
        }
        steps
    }

    /// Moves the largest possible replica to the least loaded node, if `from` is short of disk space.
    fn shed(&self, from: NodeId) -> Option<Shift> {
        let groups = self.map.groups().filter(|group| group.id != GroupId::METADATA);
        let mut held = groups.flat_map(|group| &group.replicas).filter(|replica| replica.node == from);
        if !self.usage.fills(from, self.load(from).bytes, SHED_PERCENT)
            || self.usage.unsteady.contains(&from)
            || held.any(|replica| replica.state != ReplicaState::Member)
        {
            return None;
        }

        let mut shifts = Vec::new();
        for group in self.movable_groups().filter(|group| self.usage.of(group.id).bytes > 0) {
            let targets = self.free_nodes(NodeRole::Storage).filter(|to| self.may_move(group, from, to.id));
            shifts.extend(targets.map(|to| Shift { group: group.id, from, to: to.id }));
        }
        shifts.into_iter().min_by_key(|shift| (Reverse(self.usage.of(shift.group).bytes), self.load(shift.to)))
    }

    /// Whether a replica of `group` is known not to fit on `node`.
    pub fn overflows(&self, node: NodeId, group: GroupId) -> bool {
        self.usage.fills(node, self.load(node).bytes + self.usage.of(group).bytes, 100)
    }

    /// Whether `node` is known to be short of disk space once it has `bytes` more.
    pub fn is_short(&self, node: NodeId, bytes: u64) -> bool {
        self.usage.fills(node, self.load(node).bytes + bytes, FILL_PERCENT_MAX)
    }
}
