//! Chooses the groups to split. Groups never merge, so every reason has a limit on the number of groups.

use super::cut::Cut;
use super::leaders::overloaded_groups;
use super::survey::Survey;
use super::usage::{GroupUsage, SHED_PERCENT};
use crate::cluster::group::Group;
use crate::cluster::roles::NodeRole;
use anabranch_types::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The cluster splits no group of a node that has this many replicas. Each costs memory, open files and heartbeats.
pub const REPLICAS_PER_NODE_MAX: u32 = 32;
/// Splits for balance end at this many groups per node, so that a wandering load cannot cause ever more.
pub(super) const BALANCED_GROUPS_PER_NODE_MAX: usize = 4;
/// A larger group takes over half an hour to copy at the default rate.
const GROUP_BYTES_MAX: u64 = 100 << 30;
/// A group may fill the smallest disk divided by this, so that it finds space when it must move.
const GROUPS_PER_DISK_MIN: u64 = 4;
/// A group is worth splitting from the cluster's threshold divided by this.
const THRESHOLD_DIVISOR: u64 = 8;

type Figure = fn(GroupUsage) -> u64;
const BYTES: Figure = |usage| usage.bytes;
const TRAFFIC: Figure = |usage| usage.traffic;

impl<'a> Survey<'a> {
    /// The groups to split before replicas move, heaviest first: those that are too large, those above `share_percent`
    /// of one node's share of the cluster, and as many as the cluster lacks.
    pub fn heavy_groups(&self, share_percent: u64) -> Vec<&'a Group> {
        let nodes = self.storage_nodes().count();
        let total = self.usage.total_weight();
        let capacities = self.free_nodes(NodeRole::Storage).filter_map(|node| self.usage.capacities.get(&node.id));
        let bytes_max = capacities.fold(GROUP_BYTES_MAX, |most, disk| most.min(disk / GROUPS_PER_DISK_MIN));

        let mut count = self.groups_after_splits();
        let wanted = self.groups_wanted();
        let mut chosen = Vec::new();
        let mut heaviest = None;
        for group in self.heaviest_first() {
            let own = self.usage.weight_of(group.id);
            let may_add = nodes > self.replicas_wanted && count < nodes * BALANCED_GROUPS_PER_NODE_MAX;
            let stands_out =
                |figure: Figure| may_add && figure(own) > figure(total) / nodes as u64 * share_percent / 100;
            // The halves of a much heavier group come before this one.
            let fills = count < wanted && heaviest.is_none_or(|most| self.heaviness(group) * 4 >= most);
            let is_too_large = self.usage.of(group.id).bytes > bytes_max.max(self.options.thresholds.bytes)
                && Cut::forced(self.map, group.id, self.usage.shards_of(group.id)).halves(BYTES);

            if is_too_large
                || (fills || stands_out(BYTES)) && self.can_halve(group, BYTES)
                || (fills || stands_out(TRAFFIC)) && self.can_halve(group, TRAFFIC)
            {
                heaviest.get_or_insert(self.heaviness(group));
                chosen.push(group);
                count += 1;
            }
        }
        chosen
    }

    /// One group of each node that leads more than `led_percent` of its share, whichever leaders are transferred.
    pub fn hot_groups(&self, leaders: &BTreeMap<GroupId, NodeId>, led_percent: u64) -> Vec<&'a Group> {
        let nodes = self.storage_nodes().count();
        // The load of a node that is restarting will return to it.
        if self.free_nodes(NodeRole::Storage).count() < nodes {
            return Vec::new();
        }

        let overloaded = overloaded_groups(self.map, leaders, &self.diagnosis.dead_nodes, self.usage, led_percent);
        let mut relieved = BTreeSet::new();
        let mut groups = self.heaviest_first();
        groups.retain(|group| {
            overloaded.get(&group.id).is_some_and(|node| self.can_halve(group, TRAFFIC) && relieved.insert(*node))
        });
        groups.truncate(self.balancing_splits_left());
        groups
    }

    /// Whether every member's node can hold another replica, and both halves until they drop each other's records.
    pub fn has_space_to_split(&self, group: &Group) -> bool {
        group.members().all(|member| {
            let load = self.load(member.node);
            load.replicas < u64::from(REPLICAS_PER_NODE_MAX)
                && !self.usage.fills(member.node, load.bytes + self.usage.of(group.id).bytes, SHED_PERCENT)
        })
    }

    fn balancing_splits_left(&self) -> usize {
        (self.storage_nodes().count() * BALANCED_GROUPS_PER_NODE_MAX).saturating_sub(self.groups_after_splits())
    }

    fn groups_after_splits(&self) -> usize {
        self.map.data_groups().count() + self.map.splits().count()
    }

    /// The groups whose state allows a split.
    fn heaviest_first(&self) -> Vec<&'a Group> {
        let mut groups: Vec<&Group> =
            self.movable_groups().filter(|group| self.map.splittable(group.id).is_ok()).collect();
        groups.sort_by_cached_key(|group| Reverse(self.heaviness(group)));
        groups
    }

    /// The square of the group's weight.
    fn heaviness(&self, group: &Group) -> i64 {
        let weight = self.replica_load(group.id).weight;
        weight.dot(weight)
    }

    fn can_halve(&self, group: &Group, figure: Figure) -> bool {
        let thresholds = self.options.thresholds;
        let least = figure(GroupUsage { bytes: thresholds.bytes, traffic: thresholds.traffic }) / THRESHOLD_DIVISOR;
        figure(self.usage.weight_of(group.id)) >= least.max(1)
            && Cut::new(self.map, group.id, self.usage.shards_of(group.id)).halves(figure)
    }
}
