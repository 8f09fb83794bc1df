//! Rebalances settled groups: first across zones, then from the fullest node to the emptiest.
//!
//! A move adds a replica, and the extra member is removed later (`Survey::surplus`). Moves terminate, because each
//! improves a group's zone spread, or keeps it and evens out two nodes' loads. They start only with enough nodes for
//! full replication, so a two-node cluster that awaits its third moves nothing twice.
//!
//! These moves even out replica counts, and prefer the groups that also even out bytes. See `stored_bytes.rs`.

use super::Step;
use super::survey::{FailureDomain, Spread, Survey};
use crate::cluster::group::Group;
use crate::cluster::roles::NodeRole;
use anabranch_types::NodeId;

impl<'a> Survey<'a> {
    /// Moves that may begin now, among `settled` groups.
    pub fn balance_steps(&mut self, settled: Vec<&'a Group>) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut movable = Vec::new();
        for group in settled {
            let Some((from, candidates)) = self.crowded(group) else {
                movable.push(group);
                continue;
            };
            let ready: Vec<NodeId> = candidates.into_iter().filter(|node| !self.is_busy(*node)).collect();
            if let Some(node) = self.best(group.id, &self.spread(&self.kept(group)), &ready) {
                self.begin_move(group, from, node);
                steps.push(Step::AddReplica { group: group.id, node });
            }
        }
        while let Some((index, from, node)) = self.next_move(&movable) {
            let group = movable.swap_remove(index);
            self.begin_move(group, from, node);
            steps.push(Step::AddReplica { group: group.id, node });
        }
        steps
    }

    fn begin_move(&mut self, group: &Group, from: NodeId, to: NodeId) {
        self.will_receive(group.id, to);
        self.will_lose(group.id, from);
    }

    /// The most loaded member in an overfull failure domain, and the nodes that would improve the spread. `None` if the
    /// spread is optimal.
    fn crowded(&self, group: &'a Group) -> Option<(NodeId, Vec<NodeId>)> {
        let kept = self.kept(group);
        let spread = self.spread(&kept);
        let most = spread.values().copied().max()?;
        let (mut candidates, free) = (self.better_zone_nodes(group), self.free_for(group));
        candidates.retain(|node| free.contains(node) && !self.overflows(*node, group.id));
        if candidates.is_empty() {
            return None;
        }
        let crowded =
            kept.iter().filter(|member| replicas_in_domain(&spread, self.failure_domain(member.node)) == most);
        let from = crowded.max_by_key(|member| (self.load(member.node), member.id))?;
        Some((from.node, candidates))
    }

    /// Finds a group to move to a node with at least two fewer replicas. Returns its index in `movable`, the source and
    /// the target.
    fn next_move(&self, movable: &[&'a Group]) -> Option<(usize, NodeId, NodeId)> {
        let mut nodes: Vec<NodeId> = self.free_nodes(NodeRole::Storage).map(|node| node.id).collect();
        nodes.sort_by_key(|node| (self.load(*node), *node));
        for from in nodes.iter().rev().copied() {
            let full = self.load(from).replicas;
            let emptier = nodes.iter().copied().take_while(|node| self.load(*node).replicas + 2 <= full);
            for to in emptier.filter(|node| !self.is_busy(*node)) {
                if let Some(index) = self.movable_between(movable, from, to) {
                    return Some((index, from, to));
                }
            }
        }
        None
    }

    /// The group whose move best evens out the two nodes' bytes, and then their shard counts. `None` if none may move.
    fn movable_between(&self, movable: &[&'a Group], from: NodeId, to: NodeId) -> Option<usize> {
        let (full, empty) = (self.load(from), self.load(to));
        let indexed = movable.iter().enumerate().filter(|(_, group)| self.may_move(group, from, to));
        let unlike = |group: &Group| {
            let (bytes, shards) = (self.usage.of(group.id).bytes, self.shards(group.id));
            // Charging for the copy keeps a large replica in place if a small one does nearly as well.
            let by_bytes = full.bytes.saturating_sub(bytes).abs_diff(empty.bytes + bytes) + bytes / 2;
            (by_bytes, full.shards.saturating_sub(shards).abs_diff(empty.shards + shards))
        };
        indexed.min_by_key(|(_, group)| (unlike(group), group.id)).map(|(index, _)| index)
    }

    /// Whether balancing may move the group's member from one node to the other.
    pub fn may_move(&self, group: &Group, from: NodeId, to: NodeId) -> bool {
        // A retired replica cannot be a source, and blocks its node as a target.
        let has_member = group.members().any(|member| member.node == from);
        let has_any = group.replicas.iter().any(|replica| replica.node == to);
        has_member && !has_any && self.has_space(to, group.id) && self.spreads_as_well(group, from, to)
    }

    /// Whether the move keeps or improves the group's zone spread.
    fn spreads_as_well(&self, group: &Group, from: NodeId, to: NodeId) -> bool {
        let members: Vec<_> = group.members().collect();
        let spread = self.spread(&members);
        let (old, new) = (self.failure_domain(from), self.failure_domain(to));
        old == new || replicas_in_domain(&spread, new) < replicas_in_domain(&spread, old)
    }
}

fn replicas_in_domain(spread: &Spread<'_>, failure_domain: FailureDomain<'_>) -> usize {
    spread.get(&failure_domain).copied().unwrap_or(0)
}
