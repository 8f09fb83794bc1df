//! The inputs of a plan: eligible nodes, their load after all pending moves, and the groups with a quorum.

use super::ring::Ring;
use super::usage::Usage;
use super::voters::voters_wanted;
use super::weight::{Scale, Weight};
use super::{Diagnosis, JOINING_PER_NODE_MAX, PlacementOptions, group_size, keeps};
use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::node::{Node, NodeState};
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ReplicaId, is_majority};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node's share of the data groups after all pending moves. Replicas are compared first, because they cost memory and
/// syncs. Bytes and shards break ties.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Load {
    pub replicas: u64,
    pub bytes: u64,
    pub shards: u64,
    pub weight: Weight,
}

impl Load {
    pub fn insert(&mut self, replica: Load) {
        self.replicas += replica.replicas;
        self.bytes += replica.bytes;
        self.shards += replica.shards;
        self.weight = self.weight + replica.weight;
    }

    pub fn remove(&mut self, replica: Load) {
        self.replicas -= replica.replicas;
        self.bytes -= replica.bytes;
        self.shards -= replica.shards;
        self.weight = self.weight - replica.weight;
    }
}

/// Nodes that fail together. A node without a zone is its own domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FailureDomain<'a> {
    Zone(&'a str),
    Node(NodeId),
}

/// A group's replicas per failure domain.
pub(super) type Spread<'a> = BTreeMap<FailureDomain<'a>, usize>;

pub(super) struct Survey<'a> {
    pub map: &'a ShardMap,
    pub usage: &'a Usage,
    pub options: PlacementOptions,
    /// The groups for which this plan has a step, or awaits a node for one.
    pub planned: BTreeSet<GroupId>,
    /// The target size of a data group. Odd.
    pub replicas_wanted: usize,
    /// The target size of the metadata group. Odd.
    pub voters_wanted: usize,
    /// The unresponsive nodes, and for how long each has been down.
    down: &'a BTreeMap<NodeId, Duration>,
    pub diagnosis: &'a Diagnosis,
    /// Built on first use, since a plan for a settled cluster needs none.
    ring: OnceCell<Ring>,
    scale: Scale,
    load: BTreeMap<NodeId, Load>,
    /// Replicas of data groups that each node is receiving.
    joining: BTreeMap<NodeId, usize>,
    /// The member that each oversized group will remove, counting a joining replica as a member. `load` excludes them.
    surplus: BTreeMap<GroupId, &'a Replica>,
}

impl<'a> Survey<'a> {
    pub fn new(
        map: &'a ShardMap,
        options: &PlacementOptions,
        down: &'a BTreeMap<NodeId, Duration>,
        usage: &'a Usage,
        diagnosis: &'a Diagnosis,
    ) -> Self {
        let replicas_wanted = group_size(options.replication_factor);
        let nodes = storage_nodes(map, diagnosis).count();
        let mut survey = Survey {
            map,
            usage,
            options: *options,
            planned: BTreeSet::new(),
            replicas_wanted,
            voters_wanted: voters_wanted(map, options),
            down,
            diagnosis,
            ring: OnceCell::new(),
            scale: Scale::new(usage, nodes, map.data_groups().count(), replicas_wanted),
            load: BTreeMap::new(),
            joining: BTreeMap::new(),
            surplus: BTreeMap::new(),
        };

        let groups = || map.groups().filter(|group| group.id != GroupId::METADATA);
        for group in groups() {
            for replica in &group.replicas {
                match replica.state {
                    // A group that transfers nothing must not block other groups.
                    ReplicaState::Joining if survey.can_copy(group) => {
                        survey.will_receive(group.id, replica.node);
                    }
                    ReplicaState::Joining => survey.will_hold(group.id, replica.node),
                    ReplicaState::Member => survey.will_hold(group.id, replica.node),
                    ReplicaState::Observer | ReplicaState::Leaving | ReplicaState::Retired => {}
                }
            }
        }

        for group in groups() {
            if let Some(surplus) = survey.choose_surplus(group) {
                survey.will_lose(group.id, surplus.node);
                survey.surplus.insert(group.id, surplus);
            }
        }
        survey
    }

    pub fn load(&self, node: NodeId) -> Load {
        self.load.get(&node).copied().unwrap_or_default()
    }

    /// What one replica of `group` adds to its node.
    pub fn replica_load(&self, group: GroupId) -> Load {
        let shards = self.map.open_shards_in(group).into();
        Load { replicas: 1, bytes: self.usage.of(group).bytes, shards, weight: self.scale.weigh(self.usage, group) }
    }

    fn will_hold(&mut self, group: GroupId, node: NodeId) {
        let replica = self.replica_load(group);
        self.load.entry(node).or_default().insert(replica);
    }

    pub fn will_receive(&mut self, group: GroupId, node: NodeId) {
        *self.joining.entry(node).or_default() += 1;
        self.will_hold(group, node);
    }

    pub fn will_lose(&mut self, group: GroupId, node: NodeId) {
        let replica = self.replica_load(group);
        self.load.entry(node).or_default().remove(replica);
    }

    /// The nodes that share the load, including those that are drained or down for a while.
    pub fn storage_nodes(&self) -> impl Iterator<Item = NodeId> {
        storage_nodes(self.map, self.diagnosis)
    }

    /// Whether the node has reached its limit of incoming replicas.
    pub fn is_busy(&self, node: NodeId) -> bool {
        self.joining.get(&node).is_some_and(|joining| *joining >= JOINING_PER_NODE_MAX)
    }

    pub fn is_down(&self, node: NodeId) -> bool {
        self.down.contains_key(&node)
    }

    /// Whether the node has been down for at least `span`.
    pub fn is_down_for(&self, node: NodeId, span: Duration) -> bool {
        self.down.get(&node).is_some_and(|silent| *silent >= span)
    }

    /// The nodes with `role` that may receive replicas.
    pub fn free_nodes(&self, role: NodeRole) -> impl Iterator<Item = &'a Node> {
        self.map.active_nodes(role).filter(|node| !self.is_down(node.id))
    }

    pub fn keeps(&self, group: &Group, node: NodeId) -> bool {
        keeps(self.map, NodeRole::of_group(group.id), node)
    }

    pub fn stays(&self, node: NodeId) -> bool {
        self.map.node(node).is_some_and(|node| node.state.keeps_replicas())
    }

    /// Whether the node's data is permanently gone.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.map.node(node).is_none_or(|node| node.state == NodeState::Lost)
    }

    /// Whether the node can vote.
    pub fn is_healthy(&self, node: NodeId) -> bool {
        !self.is_lost(node) && !self.is_down(node)
    }

    /// Whether a majority of the members, excluding `without`, can vote.
    pub fn has_quorum(&self, group: &Group, without: Option<ReplicaId>) -> bool {
        is_majority(group.members().filter(|member| Some(member.id) != without), |member| self.runs(member))
    }

    /// Whether the group can fill a new replica.
    pub fn can_copy(&self, group: &Group) -> bool {
        self.has_quorum(group, None) && group.members().any(|member| self.is_source(member))
    }

    /// Whether the group has a quorum both before and after removing `replica`.
    pub fn can_lose(&self, group: &Group, replica: ReplicaId) -> bool {
        self.has_quorum(group, None) && self.has_quorum(group, Some(replica))
    }

    /// The members on nodes that stay.
    pub fn kept(&self, group: &'a Group) -> Vec<&'a Replica> {
        group.members().filter(|member| self.keeps(group, member.node)).collect()
    }

    /// The members on nodes that depart or lack the role, unhealthy ones first.
    pub fn departing(&self, group: &'a Group) -> Vec<&'a Replica> {
        let mut departing: Vec<_> = group.members().filter(|member| !self.keeps(group, member.node)).collect();
        departing.sort_by_key(|member| (self.is_healthy(member.node), member.id));
        departing
    }

    pub fn failure_domain(&self, node: NodeId) -> FailureDomain<'a> {
        match self.map.node(node) {
            Some(node) if !node.zone.is_empty() => FailureDomain::Zone(node.zone.as_str()),
            _ => FailureDomain::Node(node),
        }
    }

    pub fn spread(&self, replicas: &[&Replica]) -> Spread<'a> {
        let mut spread = Spread::new();
        for replica in replicas {
            *spread.entry(self.failure_domain(replica.node)).or_default() += 1;
        }
        spread
    }

    /// Picks a node on which the replica fits, if there is one. Prefers the failure domain with the fewest replicas of
    /// the group, then ample disk space, then the least load, then the first node on the ring.
    pub fn best(&self, group: GroupId, spread: &Spread<'_>, nodes: &[NodeId]) -> Option<NodeId> {
        if nodes.is_empty() {
            return None;
        }

        let ranks = self.ring.get_or_init(|| Ring::new(self.map.nodes().map(|node| node.id))).ranks(group);
        let weight = self.replica_load(group).weight;
        let replicas_in_domain = |node: NodeId| spread.get(&self.failure_domain(node)).copied().unwrap_or(0);
        nodes.iter().copied().min_by_key(|node| {
            let overflows = self.overflows(*node, group);
            let is_short = self.is_short(*node, self.usage.of(group).bytes);
            let load = self.load(*node);
            (overflows, replicas_in_domain(*node), is_short, weight.dot(load.weight), load, ranks.get(node).copied())
        })
    }

    /// The member that an oversized group removes next.
    pub fn surplus(&self, group: &Group) -> Option<&'a Replica> {
        self.surplus.get(&group.id).copied()
    }

    /// Chooses the member that an oversized group removes: the one that an operator is moving, or else one that has
    /// failed or is down, or else one in the fullest failure domain, on the most loaded node. A joining replica is
    /// counted but never chosen.
    fn choose_surplus(&self, group: &'a Group) -> Option<&'a Replica> {
        let joining = group.replicas.iter().filter(|replica| replica.state == ReplicaState::Joining);
        let kept = self.kept(group);
        let all: Vec<_> =
            joining.filter(|replica| self.keeps(group, replica.node)).chain(kept.iter().copied()).collect();
        let is_one_too_many = all.len().is_multiple_of(2) && self.departing(group).is_empty();
        let moved = group.replacement.filter(|_| is_one_too_many);
        if moved.is_none() && all.len() <= self.replicas_wanted {
            return None;
        }

        let spread = self.spread(&all);
        let replicas_in_domain = |replica: &Replica| spread[&self.failure_domain(replica.node)];
        let is_meant = |member: &&Replica| moved.is_none_or(|moved| moved.old == member.id);
        let may_go = kept.into_iter().filter(is_meant).filter(|member| self.can_lose(group, member.id));
        may_go.max_by_key(|member| {
            (self.removal_rank(member), replicas_in_domain(member), self.load(member.node), member.id)
        })
    }
}

fn storage_nodes(map: &ShardMap, diagnosis: &Diagnosis) -> impl Iterator<Item = NodeId> {
    let nodes = map.nodes().map(|node| node.id);
    nodes.filter(|node| keeps(map, NodeRole::Storage, *node) && !diagnosis.dead_nodes.contains(node))
}
