//! Plans a data group's next step towards its target membership.
//!
//! A member on a departing node is replaced before it is removed. If no node could replace it, it is removed
//! anyway, because the operator wants the node gone. That does not apply while a candidate is merely down, drained or
//! not ready, or while no other member remains.
//!
//! A group grows only to odd sizes, or from one member to two, and never drops a healthy copy just because nodes have
//! left. Of three members two stay, so that each acknowledged record is still on two disks.
//!
//! A failed member is replaced in the same order, if a node is free. `repair.rs` has the other rules.

use super::survey::Survey;
use super::{JOINING_DOWN_MAX, ReplicaCondition, Step, has_pairs, odd_at_most};
use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::roles::NodeRole;
use anabranch_types::NodeId;

/// The inputs to a group's target number of members.
pub(super) struct MemberCounts {
    /// The configured number of members.
    pub most: usize,
    /// Members on nodes that stay.
    pub kept: usize,
    pub departing: usize,
    /// Nodes that could accept another replica.
    pub free: usize,
    /// Whether two nodes keep two copies.
    pub has_pairs: bool,
}

impl MemberCounts {
    pub fn wanted(&self) -> usize {
        let possible = self.most.min(self.kept + self.free);
        let grown = if possible == 2 && self.has_pairs { 2 } else { odd_at_most(possible) };
        grown.max(possible.min(self.kept + self.departing))
    }
}

impl<'a> Survey<'a> {
    /// The group's next step. `None` if it is changing, the target nodes are busy, or it needs nothing.
    pub fn repair_step(&mut self, group: &'a Group) -> Option<Step> {
        let id = group.id;
        if let Some(changing) = group.changing() {
            return self
                .should_abandon(group, changing)
                .then_some(Step::RemoveReplica { group: id, replica: changing.id });
        }
        if !self.has_quorum(group, None) {
            return None;
        }

        let kept = self.kept(group);
        let departing = self.departing(group);
        let free = self.free_for(group);
        // The node of a fallback becomes free after the first copy.
        let fallback = self.map.fallback(id);
        let active = self.map.active_nodes(NodeRole::Storage);
        let free_later = fallback.map_or(0, |own| active.filter(|node| node.id == own.node).count());
        let count = MemberCounts {
            most: self.replicas_wanted,
            kept: kept.len(),
            departing: departing.len(),
            free: free.len() + free_later,
            has_pairs: has_pairs(self.map),
        };

        let lacks_spare = free.iter().all(|node| self.overflows(*node, id));
        if let Some(step) = self.remove_corrupt(group, lacks_spare && kept.len() <= self.replicas_wanted) {
            return Some(step);
        }

        let working = self.working(&kept);
        if kept.len() >= count.wanted() {
            let departed = self.removable_members(group, &count).into_iter();
            let departed = departed.filter(|member| self.can_lose(group, member.id));
            let removal = departed.chain(self.surplus(group)).find_map(|member| self.removal(group, member));
            // The failed member becomes the surplus once its replacement has joined.
            let needs_replacement = kept.len() == self.replicas_wanted && working.len() < kept.len();
            if removal.is_some() || !needs_replacement || !self.can_copy(group) {
                return removal;
            }
        }

        // A node without the space is a last resort, for a group that lacks a member and whose old node stays away.
        let is_deleting = |replica: &Replica| {
            replica.state == ReplicaState::Retired && Some(replica) != fallback && self.is_healthy(replica.node)
        };
        let may_overflow = kept.len() < count.wanted() && !group.replicas.iter().any(is_deleting);
        let is_ready = |node: &NodeId| !self.is_busy(*node) && (may_overflow || !self.overflows(*node, id));
        let ready: Vec<NodeId> = free.into_iter().filter(is_ready).collect();

        let node = self.best(id, &self.spread(&working), &ready)?;
        self.will_receive(id, node);
        Some(Step::AddReplica { group: id, node })
    }

    /// Those of `members` that have not failed.
    pub fn working(&self, members: &[&'a Replica]) -> Vec<&'a Replica> {
        members.iter().copied().filter(|member| !self.diagnosis.has_failed(member)).collect()
    }

    /// The departing members that can be removed. A healthy one can go only when the group has all the members that
    /// the staying nodes can provide, counting those that are down or drained, or must still delete an old replica.
    pub fn removable_members(&self, group: &'a Group, count: &MemberCounts) -> Vec<&'a Replica> {
        let staying = self.map.nodes().filter(|node| self.keeps(group, node.id));
        let free = staying.filter(|node| group.members().all(|member| member.node != node.id)).count();
        let has_enough = count.kept > 0 && count.kept >= MemberCounts { free, ..*count }.wanted();
        let mut departing = self.departing(group);
        departing.retain(|member| has_enough || self.is_lost(member.node));
        departing
    }

    /// Whether to abandon a joining replica: it has stopped, or its node is departing or has long been down, and the
    /// members have a quorum without it.
    fn should_abandon(&self, group: &Group, changing: &Replica) -> bool {
        let is_joining = changing.state == ReplicaState::Joining;
        let is_stuck = !self.keeps(group, changing.node)
            || self.is_down_for(changing.node, JOINING_DOWN_MAX)
            || self.diagnosis.dead_nodes.contains(&changing.node)
            || self.diagnosis.condition(changing) == ReplicaCondition::Stopped;
        is_joining && is_stuck && self.has_quorum(group, None)
    }

    /// The nodes that could accept a replica of the group. A node must first delete its previous one.
    pub fn free_for(&self, group: &Group) -> Vec<NodeId> {
        let holds = |node: NodeId| group.replicas.iter().any(|replica| replica.node == node);
        self.free_nodes(NodeRole::Storage).map(|node| node.id).filter(|node| !holds(*node)).collect()
    }

    /// Whether the group is fully replicated and healthy, so that it may be rebalanced.
    pub fn is_settled(&self, group: &'a Group) -> bool {
        let kept = self.kept(group);
        group.changing().is_none()
            && !self.map.is_halted(group.id)
            && self.map.split_of(group.id).is_none()
            && self.departing(group).is_empty()
            && kept.len() == self.replicas_wanted
            && kept.iter().all(|member| self.is_source(member))
    }
}

#[cfg(test)]
mod tests {
    use super::MemberCounts;

    fn wanted(kept: usize, departing: usize, free: usize) -> usize {
        MemberCounts { most: 3, kept, departing, free, has_pairs: true }.wanted()
    }

    #[test]
    fn a_group_has_a_member_on_each_of_up_to_three_nodes() {
        assert_eq!(wanted(1, 0, 0), 1);
        assert_eq!(wanted(1, 0, 1), 2);
        assert_eq!(MemberCounts { most: 3, kept: 1, departing: 0, free: 1, has_pairs: false }.wanted(), 1);
        assert_eq!(wanted(1, 0, 2), 3);
        assert_eq!(wanted(1, 0, 9), 3);
    }

    #[test]
    fn members_on_departing_nodes_are_replaced_as_far_as_nodes_are_free() {
        assert_eq!(wanted(2, 1, 1), 3);
        assert_eq!(wanted(1, 2, 1), 2);
        assert_eq!(wanted(0, 1, 2), 2);
        assert_eq!(wanted(0, 3, 3), 3);
    }

    #[test]
    fn copies_are_not_dropped_because_a_node_left() {
        assert_eq!(wanted(2, 1, 0), 2);
        assert_eq!(wanted(2, 0, 0), 2);
        assert_eq!(wanted(0, 1, 0), 0);
    }
}
