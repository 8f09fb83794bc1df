//! Adds empty groups as the cluster grows, so that new nodes have groups to lead, and retires them when it shrinks.
//! Aged groups do not count, so they are replaced.

use super::survey::Survey;
use super::{Diagnosis, PlacementOptions, Step, Usage, group_size, odd_at_most};
use crate::cluster::group::{Group, Replica};
use crate::cluster::roles::NodeRole;
use crate::shard_map::{COPIES, ShardMap};
use anabranch_types::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Creates the coordination group while it can get its replicas. On first use, a node might be down.
///
/// It is due once a data group is replicated, because only then does its first write wait. Unlike a new data group, it
/// waits for no other step.
pub fn coordination_step(map: &ShardMap, down: &BTreeMap<NodeId, Duration>, usage: &Usage) -> Option<Step> {
    if map.coordination_group().is_some() || map.copies() < COPIES {
        return None;
    }

    let diagnosis = Diagnosis::default();
    let survey = Survey::new(map, &PlacementOptions::DEFAULT, down, usage, &diagnosis);
    let nodes = || survey.free_nodes(NodeRole::Storage).map(|node| node.id);
    let node = nodes().min_by_key(|node| survey.is_short(*node, 0))?;
    (nodes().count() >= COPIES).then_some(Step::CreateCoordinationGroup { node })
}

/// The data groups that the planner has yet to create or replicate. 0 if too few nodes are `responsive` for that.
///
/// The groups for an unresponsive node count too, because it may only be restarting.
pub fn pending_groups(map: &ShardMap, options: &PlacementOptions, responsive: &BTreeSet<NodeId>) -> usize {
    let nodes = || map.active_nodes(NodeRole::Storage);
    let size = new_group_size(map, options);
    if nodes().filter(|node| responsive.contains(&node.id)).count() < size {
        return 0;
    }
    let is_growing = |group: &&Group| {
        group.members().count() < size && group.members().all(|member| responsive.contains(&member.node))
    };
    let missing = groups_for(nodes().count(), options.groups_per_node).saturating_sub(young_groups(map).count());
    let missing = if map.is_balancing_paused() { 0 } else { missing };
    missing + map.data_groups().filter(is_growing).count()
}

/// The nodes that a new group needs. A cluster that is too small to replicate creates groups only to replace aged ones.
fn new_group_size(map: &ShardMap, options: &PlacementOptions) -> usize {
    let size = group_size(options.replication_factor);
    let nodes = map.nodes().filter(|node| node.roles.has(NodeRole::Storage)).count();
    if map.aged_groups.is_empty() { size } else { odd_at_most(nodes).clamp(1, size) }
}

fn young_groups(map: &ShardMap) -> impl Iterator<Item = &Group> {
    map.data_groups().filter(|group| !map.is_aged(group.id))
}

fn groups_for(nodes: usize, groups_per_node: u32) -> usize {
    nodes.saturating_mul(usize::try_from(groups_per_node).unwrap_or(usize::MAX))
}

impl Survey<'_> {
    /// The number of data groups up to which the cluster adds more.
    pub fn groups_wanted(&self) -> usize {
        groups_for(self.free_nodes(NodeRole::Storage).count(), self.options.groups_per_node)
    }

    /// Creates the missing groups, as many at a time as the nodes can replicate with one replica each.
    pub fn new_groups(&self) -> Vec<Step> {
        self.create_groups(self.groups_wanted().saturating_sub(young_groups(self.map).count()))
    }

    /// Discards a new group that has lost its majority. A data group waits for a node that may return, because other
    /// groups accept the shards meanwhile.
    pub fn discard_step(&self, group: &Group) -> Option<Step> {
        let is_gone = |voter: &Replica| !self.stays(voter.node) || self.diagnosis.has_failed(voter);
        let is_due = || !self.map.is_data_group(group.id) || group.voters().any(is_gone);
        (self.map.may_discard(group) && is_due()).then_some(Step::RetireGroup { group: group.id })
    }

    /// Creates a group if all have lost their majority, so that new streams work.
    pub fn spare_group(&self) -> Vec<Step> {
        let is_dead = |group: &Group| !self.map.is_available(group.id) && !self.has_quorum(group, None);
        self.create_groups(usize::from(self.map.data_groups().all(is_dead)))
    }

    /// Starts groups on the least loaded nodes with ample disk space. It waits until nothing else is pending, because a
    /// new group starts with one copy and needs the others soon.
    fn create_groups(&self, count: usize) -> Vec<Step> {
        let is_pending = |group: &Group| group.changing().is_some() || self.map.split_of(group.id).is_some();
        if !self.planned.is_empty() || self.map.groups().any(|group| is_pending(group) && self.has_quorum(group, None))
        {
            return Vec::new();
        }

        let mut nodes: Vec<NodeId> = self.free_nodes(NodeRole::Storage).map(|node| node.id).collect();
        nodes.sort_by_cached_key(|node| (self.is_short(*node, 0), self.load(*node), *node));
        nodes.truncate(count.min(nodes.len() / new_group_size(self.map, &self.options)));

        let known = u32::try_from(self.map.data_groups().count()).expect("group ids are 32 bits wide");
        nodes.into_iter().zip(known..).map(|(node, known)| Step::CreateGroup { node, known }).collect()
    }

    /// The empty groups beyond those that the nodes need, newest first, and the empty aged groups.
    pub fn surplus_groups(&self) -> Vec<GroupId> {
        let nodes = self.storage_nodes().count().max(self.replicas_wanted);
        let wanted = groups_for(nodes, self.options.groups_per_node).max(self.options.groups_min as usize);
        let working = || young_groups(self.map).filter(|group| self.map.is_available(group.id));
        let surplus = working().count().saturating_sub(wanted);

        let groups: Vec<GroupId> = working().map(|group| group.id).collect();
        let may_retire = |group: &GroupId| self.map.may_retire(*group);

        let size = new_group_size(self.map, &self.options);
        let has_successor = working().any(|group| group.members().count() >= size);
        let aged = self.map.aged_groups.iter().copied().filter(|group| has_successor && may_retire(group));
        groups.into_iter().rev().filter(may_retire).take(surplus).chain(aged).collect()
    }
}
