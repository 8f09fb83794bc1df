//! Plans leadership transfers: first off nodes that should not lead, then off nodes that serve too much traffic, and
//! last off nodes that lead too many groups, of one large stream or in all. Only idle groups move for their count, so
//! that never conflicts with traffic.
//!
//! The group's leader performs a transfer, and rejects it if the target lags. A leader that must step down then tries
//! the fallbacks.

use super::shards::large_stream_by_group;
use super::usage::Usage;
use crate::cluster::group::{Group, Replica};
use crate::cluster::node::NodeState;
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ReplicaId, StreamUid};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How often one call relieves a node. Each transfer leaves its group without a leader for some milliseconds.
const RELIEFS_PER_NODE_MAX: usize = 4;
/// A group is idle up to this share of a node's mean traffic.
const IDLE_PERCENT_MAX: u64 = 1;

/// When a node's traffic is worth transfers, in percent of the mean.
#[derive(Clone, Copy)]
struct Tolerance {
    /// The node must lead more than this.
    load: u64,
    /// The transfers must relieve it by this.
    gain: u64,
}

/// More starts balancing, if it lasts.
const AT_REST: Tolerance = Tolerance { load: 120, gain: 12 };
/// The aim of balancing.
const BALANCING: Tolerance = Tolerance { load: 108, gain: 3 };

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
    /// Its node cannot use the tier. That is worse than a full disk, which only a leader with a tier can free.
    LacksTier,
    /// Part of its state is corrupt. It leads only as a last resort, since most of it is intact.
    Corrupt,
}

/// The groups of the nodes that lead more than `percent` of the mean traffic even after balancing, with those nodes.
pub(super) fn overloaded_groups(
    map: &ShardMap,
    leaders: &BTreeMap<GroupId, NodeId>,
    down: &BTreeSet<NodeId>,
    usage: &Usage,
    percent: u64,
) -> BTreeMap<GroupId, NodeId> {
    let mut assignment = LeaderAssignment::new(map, leaders, down, &BTreeMap::new(), usage);
    assignment.even_out(Measure::Traffic(BALANCING), usize::MAX);
    let most = assignment.traffic_mean * percent / 100;
    let overloaded = assignment.nodes.iter().filter(|(_, led)| led.traffic > most);
    overloaded.flat_map(|(node, led)| led.groups.iter().map(|group| (*group, *node))).collect()
}

/// The load to even out.
#[derive(Clone, Copy)]
enum Measure {
    Traffic(Tolerance),
    Groups,
    /// The groups in which this is the largest stream.
    GroupsOf(StreamUid),
}

/// The groups that one node leads.
#[derive(Default)]
struct Led {
    groups: BTreeSet<GroupId>,
    traffic: u64,
}

/// The leadership of one group.
struct Leadership<'a> {
    before: NodeId,
    after: NodeId,
    traffic: u64,
    /// The members on eligible nodes with the least severe fault, or with none.
    successors: Vec<&'a Replica>,
    /// The nodes to which balancing may transfer it.
    targets: Vec<NodeId>,
}

impl Leadership<'_> {
    fn must_move(&self) -> bool {
        self.successors.iter().all(|member| member.node != self.before)
    }
}

/// Transfers in which each node passes a group to the next, as (group, new leader).
type Chain = Vec<(GroupId, NodeId)>;

/// The leader of each group, including the transfers planned so far.
pub(super) struct LeaderAssignment<'a> {
    /// The nodes that may lead.
    nodes: BTreeMap<NodeId, Led>,
    groups: BTreeMap<GroupId, Leadership<'a>>,
    traffic_mean: u64,
    /// It is not counted, because its leader would then lead fewer shards than the other nodes.
    coordination_group: Option<GroupId>,
    /// Empty until counts are balanced.
    large_streams: BTreeMap<GroupId, StreamUid>,
}

impl<'a> LeaderAssignment<'a> {
    /// Starts with the transfers of the leaders that must step down.
    pub fn new(
        map: &'a ShardMap,
        leaders: &BTreeMap<GroupId, NodeId>,
        ineligible: &BTreeSet<NodeId>,
        faults: &BTreeMap<ReplicaId, ReplicaFault>,
        usage: &Usage,
    ) -> Self {
        let may_lead = || map.nodes().filter(|node| node.state == NodeState::Active && !ineligible.contains(&node.id));
        let storing = may_lead().filter(|node| node.roles.has(NodeRole::Storage)).count();
        let mut assignment = LeaderAssignment {
            nodes: may_lead().map(|node| (node.id, Led::default())).collect(),
            groups: BTreeMap::new(),
            traffic_mean: usage.total_weight().traffic / storing.max(1) as u64,
            coordination_group: map.coordination_group(),
            large_streams: BTreeMap::new(),
        };

        for (&id, &leader) in leaders {
            let Some(group) = map.group(id) else { continue };
            let successors = assignment.successors(group, faults);

            // A new leader would cancel a split, and a replica that is being replaced would soon hand over again.
            let is_target = |member: &&&Replica| {
                map.split_of(id).is_none() && group.replacement.is_none_or(|moved| moved.old != member.id)
            };
            let targets = successors.iter().filter(is_target).map(|member| member.node).collect();
            let traffic = usage.weight_of(id).traffic;
            assignment.groups.insert(id, Leadership { before: leader, after: leader, traffic, successors, targets });
            assignment.assign(id, leader);
        }

        assignment.evacuate();
        assignment
    }

    fn successors(&self, group: &'a Group, faults: &BTreeMap<ReplicaId, ReplicaFault>) -> Vec<&'a Replica> {
        let mut successors: Vec<&Replica> =
            group.members().filter(|member| self.nodes.contains_key(&member.node)).collect();
        let least = successors.iter().map(|member| faults.get(&member.id)).min().flatten();
        successors.retain(|member| faults.get(&member.id) == least);
        successors
    }

    /// All replicas that may lead.
    pub fn candidates(&self) -> impl Iterator<Item = ReplicaId> {
        self.groups.values().flat_map(|group| &group.successors).map(|member| member.id)
    }

    fn evacuate(&mut self) {
        let ids: Vec<GroupId> = self.groups.iter().filter(|(_, group)| group.must_move()).map(|(id, _)| *id).collect();
        for id in ids {
            let group = &self.groups[&id];
            let rank = |node: &NodeId| {
                let led = &self.nodes[node];
                (if self.is_idle(group) { 0 } else { led.traffic }, self.count(led), *node)
            };
            if let Some(node) = group.successors.iter().map(|member| member.node).min_by_key(rank) {
                self.assign(id, node);
            }
        }
    }

    fn assign(&mut self, id: GroupId, to: NodeId) {
        let group = self.groups.get_mut(&id).expect("only groups with a leader are assigned");
        if let Some(led) = self.nodes.get_mut(&group.after)
            && led.groups.remove(&id)
        {
            led.traffic -= group.traffic;
        }
        group.after = to;
        if let Some(led) = self.nodes.get_mut(&to) {
            led.groups.insert(id);
            led.traffic += group.traffic;
        }
    }

    /// The nodes whose traffic is worth transfers.
    pub fn uneven_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|node| self.chain_from(*node, Measure::Traffic(AT_REST)).is_some())
    }

    pub fn balance_traffic(&mut self) {
        self.even_out(Measure::Traffic(BALANCING), RELIEFS_PER_NODE_MAX);
    }

    /// Balances until no node leads two more groups than one to which it could pass an idle group.
    ///
    /// The same holds for the groups of each large stream, so that its first load already finds every node leading a part.
    pub fn balance_counts(&mut self, map: &ShardMap) {
        self.large_streams = large_stream_by_group(map);
        let idle = self.groups.iter().filter(|(_, group)| self.is_idle(group));
        let streams: BTreeSet<StreamUid> = idle.filter_map(|(id, _)| self.large_streams.get(id).copied()).collect();
        for stream in streams {
            self.even_out(Measure::GroupsOf(stream), RELIEFS_PER_NODE_MAX);
        }
        self.even_out(Measure::Groups, RELIEFS_PER_NODE_MAX);
    }

    /// The planned transfers, at most one per group.
    pub fn moves(&self) -> Vec<LeaderMove> {
        let transfer = |(id, group): (&GroupId, &Leadership<'_>)| {
            let to = group.successors.iter().find(|member| member.node == group.after)?.id;
            let others = group.successors.iter().map(|member| member.id).filter(|other| *other != to);
            let fallbacks = if group.must_move() { others.collect() } else { Vec::new() };
            Some(LeaderMove { group: *id, to, fallbacks })
        };
        self.groups.iter().filter(|(_, group)| group.after != group.before).filter_map(transfer).collect()
    }

    /// Relieves each node up to `passes` times, the busiest first. This terminates, because no chain raises a node to
    /// the load of the one that it relieves.
    fn even_out(&mut self, measure: Measure, passes: usize) {
        for _ in 0..passes {
            let mut nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
            nodes.sort_by_key(|node| Reverse((self.load(*node, measure), *node)));
            let mut has_changed = false;
            for from in nodes {
                for (group, to) in self.chain_from(from, measure).unwrap_or_default() {
                    self.assign(group, to);
                    has_changed = true;
                }
            }
            if !has_changed {
                return;
            }
        }
    }

    /// The shortest chain that relieves `from`, by breadth-first search. It may end with a lighter group for `from`.
    fn chain_from(&self, from: NodeId, measure: Measure) -> Option<Chain> {
        let limit = self.relieved_load(from, measure)?;
        let mut seen = BTreeSet::new();
        let mut queue = VecDeque::from([Chain::new()]);
        while let Some(chain) = queue.pop_front() {
            let at = chain.last().map_or(from, |(_, node)| *node);
            let received = chain.last().map_or(0, |(group, _)| self.weight(*group, measure));
            let given = chain.first().map_or(0, |(group, _)| self.weight(*group, measure));

            // An intermediate node must pass on its load above the limit, but need not pass on more than it received.
            let excess = self.load(at, measure) + received - limit;
            let due = if chain.is_empty() { excess } else { excess.min(received) };

            let mut ends = Vec::new();
            for &group in self.nodes[&at].groups.iter().filter(|group| self.weight(**group, measure) >= due) {
                let weight = self.weight(group, measure);
                let is_new = |to: &&NodeId| **to != at && chain.iter().all(|(_, node)| node != *to);
                for &to in self.groups[&group].targets.iter().filter(is_new) {
                    if matches!(measure, Measure::Groups) && self.concentrates_stream(group, at, to) {
                        continue;
                    }
                    let load = self.load(to, measure) + weight - if to == from { given } else { 0 };
                    if load <= limit {
                        ends.push((load.max(limit + excess - weight), load, group, to));
                    } else if to != from && seen.insert((group, to)) {
                        queue.push_back([&chain[..], &[(group, to)]].concat());
                    }
                }
            }

            if let Some((.., group, to)) = ends.into_iter().min() {
                return Some([&chain[..], &[(group, to)]].concat());
            }
        }
        None
    }

    /// Whether the transfer would make the leaders of a large stream less even.
    fn concentrates_stream(&self, group: GroupId, from: NodeId, to: NodeId) -> bool {
        let measure = self.large_streams.get(&group).copied().map(Measure::GroupsOf);
        measure.is_some_and(|measure| self.load(to, measure) >= self.load(from, measure))
    }

    /// The load to which transfers must lower `node`. `None` if it needs none.
    fn relieved_load(&self, node: NodeId, measure: Measure) -> Option<u64> {
        let load = self.load(node, measure);
        match measure {
            Measure::Traffic(tolerance) => {
                let gain = (self.traffic_mean * tolerance.gain / 100).max(1);
                (load > self.traffic_mean * tolerance.load / 100).then(|| load - gain)
            }
            Measure::Groups | Measure::GroupsOf(_) => {
                let most = load.checked_sub(2)?;
                self.nodes.keys().any(|other| self.load(*other, measure) <= most).then(|| load - 1)
            }
        }
    }

    fn load(&self, node: NodeId, measure: Measure) -> u64 {
        match measure {
            Measure::Traffic(_) => self.nodes[&node].traffic,
            Measure::Groups => self.count(&self.nodes[&node]),
            Measure::GroupsOf(stream) => {
                self.nodes[&node].groups.iter().filter(|group| self.large_streams.get(group) == Some(&stream)).count()
                    as u64
            }
        }
    }

    fn count(&self, led: &Led) -> u64 {
        led.groups.len() as u64 - u64::from(self.coordination_group.is_some_and(|group| led.groups.contains(&group)))
    }

    /// The load that a transfer of `group` shifts. 0 if it must not move for this measure.
    fn weight(&self, group: GroupId, measure: Measure) -> u64 {
        match measure {
            Measure::Traffic(_) => self.groups[&group].traffic,
            Measure::Groups if Some(group) == self.coordination_group => 0,
            Measure::GroupsOf(stream) if self.large_streams.get(&group) != Some(&stream) => 0,
            Measure::Groups | Measure::GroupsOf(_) => self.is_idle(&self.groups[&group]).into(),
        }
    }

    fn is_idle(&self, group: &Leadership<'_>) -> bool {
        group.traffic <= self.traffic_mean * IDLE_PERCENT_MAX / 100
    }
}
