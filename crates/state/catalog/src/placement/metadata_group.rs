//! Plans the metadata group's next step, and finds removable nodes.
//!
//! Every node already has a replica of this group, so new voters are promoted observers. A voter on a node without the
//! metadata role becomes an observer again, because a node without its replica cannot read the catalog. A departing
//! node keeps its replica until it holds nothing else, because the catalog tells it what to delete.
//!
//! A voter on a dead node becomes an observer too, after another has been promoted. Its node can therefore return. A
//! vote moves to another zone in the same order.

use super::replicas::MemberCounts;
use super::survey::Survey;
use super::{GATEWAY_DOWN_MAX, Step, has_pairs};
use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::node::NodeState;
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

impl Step {
    /// Turns the removal of a running, decommissioning voter of the catalog into its demotion. Its node can then report
    /// that it is about to leave while it still serves, and a later plan removes the observer.
    pub fn demoting_first(self, map: &ShardMap, down: &BTreeMap<NodeId, Duration>) -> Step {
        if let Step::RemoveReplica { group: GroupId::METADATA, replica } = self
            && let Some(own) = map.group(GroupId::METADATA).and_then(|group| group.replica(replica))
            && matches!(own.state, ReplicaState::Joining | ReplicaState::Member)
            && !down.contains_key(&own.node)
            && map.node(own.node).is_some_and(|node| node.state.is_decommissioning())
        {
            return Step::DemoteReplica { replica };
        }
        self
    }
}

impl<'a> Survey<'a> {
    pub fn metadata_step(&self) -> Option<Step> {
        let group = self.map.group(GroupId::METADATA)?;
        let id = group.id;
        if let Some(changing) = group.changing() {
            if changing.state != ReplicaState::Joining || !self.has_quorum(group, None) {
                return None;
            }
            let departs = !self.stays(changing.node);
            if departs && self.can_drop_catalog(changing.node) {
                return Some(Step::RemoveReplica { group: id, replica: changing.id });
            }
            let is_unwanted = departs || self.diagnosis.has_failed(changing);
            return is_unwanted.then_some(Step::DemoteReplica { replica: changing.id });
        }
        if !self.has_quorum(group, None) {
            return None;
        }

        let kept = self.kept(group);
        let departing = self.departing(group);
        let free = self.promotable(group);
        let count = MemberCounts {
            most: self.voters_wanted,
            kept: kept.len(),
            departing: departing.len(),
            free: free.len(),
            has_pairs: has_pairs(self.map),
        };

        let working = self.working(&kept);
        let has_replacement = kept.len() == self.voters_wanted && working.len() < kept.len() && !free.is_empty();
        if kept.len() < count.wanted() || has_replacement {
            return self.promotion(group, &working, &free);
        }

        if let Some(voter) = self.surplus_voter(group, &kept) {
            return Some(Step::DemoteReplica { replica: voter.id });
        }

        let observers = group.replicas.iter().filter(|replica| replica.state == ReplicaState::Observer);
        let observers = observers.filter(|observer| !self.stays(observer.node));
        let removable_members = self.removable_members(group, &count).into_iter();
        let may_go = |replica: &&Replica| self.stays(replica.node) || self.can_drop_catalog(replica.node);
        let gone = removable_members.chain(observers).filter(may_go).find(|replica| self.can_lose(group, replica.id));
        let Some(gone) = gone else {
            // Once the new voter has joined, one in the fullest zone is the surplus.
            return self.promotion(group, &working, &self.better_zone_nodes(group));
        };

        if self.stays(gone.node) {
            return Some(Step::DemoteReplica { replica: gone.id });
        }
        Some(Step::RemoveReplica { group: id, replica: gone.id })
    }

    /// Promotes the observer on the one of `nodes` that best complements `voters`.
    fn promotion(&self, group: &Group, voters: &[&Replica], nodes: &[NodeId]) -> Option<Step> {
        let node = self.best(group.id, &self.spread(voters), nodes)?;
        Some(Step::PromoteReplica { group: group.id, replica: group.replica_on(node)?.id })
    }

    /// The voter to demote if `kept` has too many: one that is down, or else one in the fullest failure domain.
    fn surplus_voter(&self, group: &Group, kept: &[&'a Replica]) -> Option<&'a Replica> {
        if kept.len() <= self.voters_wanted {
            return None;
        }
        let spread = self.spread(kept);
        let may_go = kept.iter().copied().filter(|voter| self.can_lose(group, voter.id));
        may_go.max_by_key(|voter| (self.removal_rank(voter), spread[&self.failure_domain(voter.node)], voter.id))
    }

    /// The nodes whose observer may be promoted.
    fn promotable(&self, group: &Group) -> Vec<NodeId> {
        let observes = |node: NodeId| {
            let is_observer = |replica: &Replica| replica.state == ReplicaState::Observer;
            group.replica_on(node).is_some_and(is_observer)
        };
        self.free_nodes(NodeRole::Metadata).map(|node| node.id).filter(|node| observes(*node)).collect()
    }

    /// Whether the node no longer needs the catalog, because it is gone or has nothing left to delete.
    fn can_drop_catalog(&self, node: NodeId) -> bool {
        // A node without a replica of the catalog can neither report nor learn what to delete.
        let catalog = self.map.group(GroupId::METADATA);
        let responds = self.is_healthy(node) && catalog.is_some_and(|group| group.replica_on(node).is_some());
        let data = self.map.groups().filter(|group| group.id != GroupId::METADATA);
        let mut here = data.flat_map(|group| &group.replicas).filter(|replica| replica.node == node);
        self.is_lost(node) || here.all(|replica| replica.state == ReplicaState::Retired && !responds)
    }

    /// Declares the gateways lost that have stayed down, which starts their removal.
    pub fn stopped_gateways(&self) -> impl Iterator<Item = Step> {
        let stopped = self.map.nodes().filter(|node| self.is_down_for(node.id, GATEWAY_DOWN_MAX));
        let gateways = stopped.filter(|node| node.state != NodeState::Lost && self.map.is_disposable(node));
        gateways.map(|node| Step::SetNodeState { node: node.id, incarnation: node.incarnation, state: NodeState::Lost })
    }

    /// The departing nodes that no group depends on.
    pub fn removable_nodes(&self) -> impl Iterator<Item = NodeId> {
        let going = self.map.nodes().filter(|node| !node.state.keeps_replicas());
        let is_free = |node: NodeId| self.map.groups().all(|group| group.replica_on(node).is_none());
        going.map(|node| node.id).filter(move |node| is_free(*node) && self.can_drop_catalog(*node))
    }
}
