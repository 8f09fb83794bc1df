//! Begins the moves of settled groups: those that gain a zone, and those of a planned layout.
//!
//! A move adds a replica, and the extra member is removed later (`Survey::surplus`). Moves start only with enough nodes
//! for full replication, so a two-node cluster that awaits its third moves nothing twice.

use super::Step;
use super::layout::Shift;
use super::survey::{FailureDomain, Spread, Survey};
use crate::cluster::group::{Group, ReplicaState};
use crate::cluster::roles::NodeRole;
use anabranch_types::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

impl<'a> Survey<'a> {
    /// The settled groups for which this plan has no step yet.
    pub fn movable_groups(&self) -> impl Iterator<Item = &'a Group> {
        self.map.groups().filter(|group| self.is_movable(group))
    }

    fn is_movable(&self, group: &'a Group) -> bool {
        group.id != GroupId::METADATA && !self.planned.contains(&group.id) && self.is_settled(group)
    }

    /// Whether a group is gaining or losing a replica, and its nodes can finish that.
    pub fn is_moving(&self) -> bool {
        self.map.groups().any(|group| group.id != GroupId::METADATA && self.is_in_motion(group))
    }

    fn is_in_motion(&self, group: &Group) -> bool {
        let is_changing = group.changing().is_some_and(|replica| self.is_healthy(replica.node));
        self.planned.contains(&group.id) || is_changing && self.can_copy(group)
    }

    /// The moves that spread groups over more zones.
    ///
    /// Groups leave a shared machine one at a time. An upgrade or a rescheduled pod causes those moves, so no operator
    /// has chosen their time.
    pub fn zone_steps(&mut self) -> Vec<Step> {
        let was_moving = self.is_moving();
        let mut steps = Vec::new();
        for group in self.movable_groups().collect::<Vec<_>>() {
            let Some((from, candidates)) = self.crowded(group) else { continue };
            self.planned.insert(group.id);
            let shares_machine = self.map.node(from).is_some_and(|node| node.zone.is_machine());
            if shares_machine && (was_moving || !steps.is_empty()) {
                continue;
            }
            let ready: Vec<NodeId> = candidates.into_iter().filter(|node| !self.is_busy(*node)).collect();
            if let Some(node) = self.best(group.id, &self.spread(&self.kept(group)), &ready) {
                self.will_receive(group.id, node);
                self.will_lose(group.id, from);
                steps.push(Step::AddReplica { group: group.id, node });
            }
        }
        steps
    }

    /// Begins as many of `shifts` as the nodes can accept. Keeps those that must wait, and drops outdated ones.
    ///
    /// A node among `leaders` sends one copy at a time, which leaves most of its link to its clients.
    pub fn begin_moves(&mut self, shifts: &mut Vec<Shift>, leaders: &BTreeMap<GroupId, NodeId>) -> Vec<Step> {
        let is_copying = |group: &&Group| {
            group.changing().is_some_and(|replica| replica.state == ReplicaState::Joining) && self.is_in_motion(group)
        };
        let mut senders: BTreeSet<&NodeId> =
            self.map.groups().filter(is_copying).filter_map(|group| leaders.get(&group.id)).collect();

        let mut steps = Vec::new();
        shifts.retain(|&Shift { group, from, to }| {
            let Some(row) = self.map.group(group) else { return false };
            let is_sending = leaders.get(&group).is_some_and(|node| senders.contains(node));
            if is_sending || self.is_in_motion(row) || self.is_busy(to) && !self.is_down(to) {
                return true;
            }

            if let Some(replica) = row.replica_on(from)
                && self.is_movable(row)
                && self.may_move(row, from, to)
            {
                senders.extend(leaders.get(&group));
                self.planned.insert(group);
                self.will_receive(group, to);
                self.will_lose(group, from);
                steps.push(Step::MoveReplica { group, replica: replica.id, node: to });
            }
            false
        });
        steps
    }

    /// The most loaded member in an overfull failure domain, and the nodes that would improve the spread. `None` if the
    /// spread is optimal.
    fn crowded(&self, group: &'a Group) -> Option<(NodeId, Vec<NodeId>)> {
        let kept = self.kept(group);
        let spread = self.spread(&kept);
        let most = spread.values().copied().max().filter(|most| *most > 1)?;
        let mut candidates = self.better_zone_nodes(group);
        let free = self.free_for(group);
        candidates.retain(|node| free.contains(node) && !self.overflows(*node, group.id));
        if candidates.is_empty() {
            return None;
        }

        let crowded =
            kept.iter().filter(|member| replicas_in_domain(&spread, self.failure_domain(member.node)) == most);
        let from = crowded.max_by_key(|member| (self.load(member.node), member.id))?;
        Some((from.node, candidates))
    }

    /// Whether balancing may move the group's member from one node to the other.
    pub fn may_move(&self, group: &Group, from: NodeId, to: NodeId) -> bool {
        let members: Vec<NodeId> = group.members().map(|member| member.node).collect();
        // A retired replica cannot be a source, and blocks its node as a target.
        members.contains(&from)
            && group.replicas.iter().all(|replica| replica.node != to)
            && self.free_nodes(NodeRole::Storage).any(|node| node.id == to)
            && self.usage.has_space(to, self.load(to).bytes, self.usage.of(group.id).bytes)
            && self.spreads_as_well(&members, from, to)
    }

    /// Whether the move keeps or improves the zone spread of a group with these `members`.
    pub fn spreads_as_well(&self, members: &[NodeId], from: NodeId, to: NodeId) -> bool {
        let old = self.failure_domain(from);
        let new = self.failure_domain(to);
        let count = |domain| members.iter().filter(|node| self.failure_domain(**node) == domain).count();
        old == new || count(new) < count(old)
    }
}

fn replicas_in_domain(spread: &Spread<'_>, failure_domain: FailureDomain<'_>) -> usize {
    spread.get(&failure_domain).copied().unwrap_or(0)
}
