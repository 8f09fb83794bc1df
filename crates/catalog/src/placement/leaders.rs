//! Which leaders should hand over: those on nodes that are to be spared, then those of nodes
//! that lead more than others.
//!
//! It does not say how: the group's leader hands over to the replica named here, and refuses
//! when that one is behind. Who must not lead on then asks the next one.

use crate::cluster::group::{Group, Replica};
use crate::cluster::node::NodeState;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Handovers begun by one call for the sake of balance; each costs its group some milliseconds
/// without a leader.
const BALANCE_MOVES_MAX: usize = 4;

/// One leader should hand over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderMove {
    /// The group.
    pub group: GroupId,
    /// The member that should lead it.
    pub to: ReplicaId,
    /// Members that should lead it rather than that it stays where it is, when `to` is behind.
    pub fallbacks: Vec<ReplicaId>,
}

/// Why a replica should not lead, from bad to worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicaFault {
    /// Its node took no writes a moment ago, and takes some now.
    RecentlyRejectedWrites,
    /// Its node takes no writes.
    RejectsWrites,
    /// Some of its state is damaged. It leads rather than nobody: most is whole.
    Corrupt,
}

/// The handovers that may begin now, at most one for each group, each to a member on an active
/// node that is not `down`: one that does not answer, or should not lead.
///
/// `leaders` are the nodes that lead now; a group without a known leader is left alone. All
/// leaders leave such nodes, if they can, and replicas that are not members. Those that have one of the `faults` hand
/// over to members with none or a lesser one, and get leadership only where there is no such member. Among the rest no
/// node leads two groups more than one to which it could hand a group, directly or by way of others.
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

/// Who leads what, with the moves so far.
struct LeaderAssignment<'a> {
    map: &'a ShardMap,
    faults: &'a BTreeMap<ReplicaId, ReplicaFault>,
    /// Nodes that may lead, and how many groups each leads.
    counts: BTreeMap<NodeId, usize>,
    /// The nodes that lead, of groups that have not been moved.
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

    /// Of the members on nodes that may lead, those that have no flaw, or else the least.
    fn successors(&self, group: &'a Group) -> Vec<&'a Replica> {
        let fault_of = |replica: ReplicaId| self.faults.get(&replica).copied();
        let mut successors: Vec<&Replica> =
            group.members().filter(|member| self.counts.contains_key(&member.node)).collect();
        let least = successors.iter().map(|member| fault_of(member.id)).min().flatten();
        successors.retain(|member| fault_of(member.id) == least);
        successors
    }

    /// Moves leaders that must not stay where they are.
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

    /// The handovers that take one group from a node that leads many to one that leads at least
    /// two less, each node on the way handing on one of its own; empty when there are none.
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

    /// The shortest way from a node, breadth first, as (group, its leader's node, its heir).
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
