//! Plans leadership transfers: first off nodes that should not lead, then off nodes that lead too many groups, and
//! last off nodes that serve too much traffic.
//!
//! The group's leader performs a transfer, and rejects it if the target lags. A leader that must step down then tries
//! the fallbacks.

use super::exchange::{Shift, Weights, best_exchange};
use super::usage::{TRAFFIC_GAIN_MIN, Usage};
use crate::cluster::group::{Group, Replica};
use crate::cluster::node::NodeState;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Balancing transfers per call. Each leaves its group without a leader for some milliseconds.
const BALANCE_MOVES_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderMove {
    pub group: GroupId,
    /// The member that should lead it.
    pub to: ReplicaId,
    /// The members to try if `to` lags. Empty if the current leader may stay.
    pub fallbacks: Vec<ReplicaId>,
}

/// Why a replica should not lead, in increasing severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicaFault {
    /// Its node's disk is much slower than those of the other replicas.
    SlowDisk,
    /// Its node recently rejected writes, but accepts them now.
    RecentlyRejectedWrites,
    RejectsWrites,
    /// Part of its state is corrupt. It leads only as a last resort, since most of it is intact.
    Corrupt,
}

/// Returns the transfers to start now, at most one per group. Each goes to a member on an active node that is not in
/// `down`, the nodes that are unresponsive or should not lead.
///
/// `leaders` gives the current leaders. A group without one is skipped. Leadership moves off ineligible nodes and off
/// non-members, and from a replica with a fault to a member with a lesser fault or none. Then leaders are balanced
/// until no node leads two more groups than a node to which it could pass one, directly or through others.
pub fn leader_moves(
    map: &ShardMap,
    leaders: &BTreeMap<GroupId, NodeId>,
    down: &BTreeSet<NodeId>,
    faults: &BTreeMap<ReplicaId, ReplicaFault>,
) -> Vec<LeaderMove> {
    let mut assignment = LeaderAssignment::new(map, leaders, down, faults);
    let mut moves = assignment.evacuate();
    let evacuated = moves.len();
    while moves.len() < evacuated + BALANCE_MOVES_MAX {
        let path = assignment.next_path();
        if path.is_empty() {
            break;
        }
        moves.extend(path);
    }
    moves
}

/// Returns the transfer, or the swap of two leaderships, that best evens out the nodes' traffic. Empty if none gains
/// enough. Call it with the inputs for which [`leader_moves`] returns nothing, so that the counts are even and stay so.
///
/// Start the second transfer of a swap only if the first has succeeded.
pub fn traffic_moves(
    map: &ShardMap,
    leaders: &BTreeMap<GroupId, NodeId>,
    down: &BTreeSet<NodeId>,
    faults: &BTreeMap<ReplicaId, ReplicaFault>,
    usage: &Usage,
) -> Vec<LeaderMove> {
    let assignment = LeaderAssignment::new(map, leaders, down, faults);
    let mut weights: Weights = assignment.counts.keys().map(|node| (*node, Vec::new())).collect();
    for (group, node) in leaders {
        weights.entry(*node).and_modify(|led| led.push((*group, usage.of(*group).traffic)));
    }
    // The coordination group stays, because a new leader delays the expiry of leases.
    let transfer = |shift: Shift| {
        let group = map.group(shift.group).filter(|group| map.is_data_group(group.id))?;
        let successor = assignment.successors(group).into_iter().find(|member| member.node == shift.to)?;
        Some(LeaderMove { group: group.id, to: successor.id, fallbacks: Vec::new() })
    };
    let shifts = best_exchange(&weights, |_| TRAFFIC_GAIN_MIN, |shift| transfer(shift).is_some());
    shifts.into_iter().filter_map(transfer).collect()
}

/// The leader of each group, including the transfers planned so far.
struct LeaderAssignment<'a> {
    map: &'a ShardMap,
    faults: &'a BTreeMap<ReplicaId, ReplicaFault>,
    /// Nodes that may lead, and how many groups each leads.
    counts: BTreeMap<NodeId, usize>,
    /// The leaders of the groups without a planned transfer.
    leaders: BTreeMap<GroupId, NodeId>,
}

impl<'a> LeaderAssignment<'a> {
    fn new(
        map: &'a ShardMap,
        leaders: &BTreeMap<GroupId, NodeId>,
        down: &BTreeSet<NodeId>,
        faults: &'a BTreeMap<ReplicaId, ReplicaFault>,
    ) -> Self {
        let may_lead = map.nodes().filter(|node| node.state == NodeState::Active && !down.contains(&node.id));
        let mut counts: BTreeMap<NodeId, usize> = may_lead.map(|node| (node.id, 0)).collect();
        for node in leaders.values() {
            counts.entry(*node).and_modify(|count| *count += 1);
        }
        LeaderAssignment { map, faults, counts, leaders: leaders.clone() }
    }

    /// The members on eligible nodes with the least severe fault, or with none.
    fn successors(&self, group: &'a Group) -> Vec<&'a Replica> {
        let fault_of = |replica: ReplicaId| self.faults.get(&replica).copied();
        let mut successors: Vec<&Replica> =
            group.members().filter(|member| self.counts.contains_key(&member.node)).collect();
        let least = successors.iter().map(|member| fault_of(member.id)).min().flatten();
        successors.retain(|member| fault_of(member.id) == least);
        successors
    }

    /// Plans transfers for the leaders that must step down.
    fn evacuate(&mut self) -> Vec<LeaderMove> {
        let mut moves = Vec::new();
        for (id, from) in self.leaders.clone() {
            let Some(group) = self.map.group(id) else { continue };
            let mut successors = self.successors(group);
            if successors.iter().any(|member| member.node == from) {
                continue;
            }
            successors.sort_by_key(|member| (self.counts[&member.node], member.node));
            if let Some((successor, others)) = successors.split_first() {
                let fallbacks = others.iter().map(|member| member.id).collect();
                moves.push(LeaderMove { fallbacks, ..self.hand_over(id, from, successor) });
            }
        }
        moves
    }

    fn hand_over(&mut self, group: GroupId, from: NodeId, successor: &Replica) -> LeaderMove {
        self.counts.entry(from).and_modify(|count| *count -= 1);
        self.counts.entry(successor.node).and_modify(|count| *count += 1);
        self.leaders.remove(&group);
        LeaderMove { group, to: successor.id, fallbacks: Vec::new() }
    }

    /// Plans a chain of transfers that shifts one group from a busy node to a node that leads at least two fewer. Empty
    /// if there is none.
    fn next_path(&mut self) -> Vec<LeaderMove> {
        let mut nodes: Vec<NodeId> = self.counts.keys().copied().collect();
        nodes.sort_by_key(|node| (self.counts[node], *node));
        for from in nodes.into_iter().rev() {
            let path = self.path_from(from);
            if !path.is_empty() {
                return path.into_iter().map(|(group, at, successor)| self.hand_over(group, at, successor)).collect();
            }
        }
        Vec::new()
    }

    /// Finds the shortest such chain by breadth-first search, as (group, current leader, successor).
    fn path_from(&self, from: NodeId) -> Vec<(GroupId, NodeId, &'a Replica)> {
        let mut led: BTreeMap<NodeId, Vec<&'a Group>> = BTreeMap::new();
        for (id, node) in &self.leaders {
            led.entry(*node).or_default().extend(self.map.group(*id));
        }
        let mut reached_by: BTreeMap<NodeId, (GroupId, NodeId, &'a Replica)> = BTreeMap::new();
        let mut queue = VecDeque::from([from]);
        while let Some(at) = queue.pop_front() {
            for group in led.get(&at).into_iter().flatten() {
                for successor in self.successors(group) {
                    if successor.node == from || reached_by.contains_key(&successor.node) {
                        continue;
                    }
                    reached_by.insert(successor.node, (group.id, at, successor));
                    if self.counts[&successor.node] + 2 <= self.counts[&from] {
                        return trace_path(&reached_by, from, successor.node);
                    }
                    queue.push_back(successor.node);
                }
            }
        }
        Vec::new()
    }
}

/// The steps by which `to` was reached.
fn trace_path<'a>(
    reached_by: &BTreeMap<NodeId, (GroupId, NodeId, &'a Replica)>,
    from: NodeId,
    to: NodeId,
) -> Vec<(GroupId, NodeId, &'a Replica)> {
    let mut path = Vec::new();
    let mut at = to;
    while at != from {
        let step = reached_by[&at];
        at = step.1;
        path.push(step);
    }
    path
}
