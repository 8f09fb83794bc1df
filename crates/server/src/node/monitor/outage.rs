//! Describes what a lost majority stops, and what the operator can do about it.

use super::survey::Survey;
use anabranch_catalog::{COPIES, Group, NodeRole, Replica, ReplicaCondition, StreamStatus};
use anabranch_types::{GroupId, NodeId, is_majority};
use std::collections::BTreeSet;

/// The streams that get a line of their own in the health report.
const STREAMS_LISTED_MAX: usize = 20;

/// The consequences of the lost majorities in a survey. Empty if there are none.
#[derive(Default)]
pub(super) struct Outage {
    /// The names of all affected streams, sorted.
    pub streams: Vec<String>,
    /// One sentence per consequence, then the remedy.
    pub problems: Vec<String>,
}

impl Survey {
    /// Whether `group` cannot elect a leader, because too few of its members run.
    pub fn lacks_majority(&self, group: &Group) -> bool {
        !self.has_leader(group) && !is_majority(group.members(), |member| !self.is_absent(group, member))
    }

    fn is_absent(&self, group: &Group, member: &Replica) -> bool {
        let report = self.report(member.node, group.id);
        self.down.contains(&member.node)
            || self.is_lost(member.node)
            || report.is_some_and(|report| report.condition == ReplicaCondition::Stopped)
    }

    /// The last data group is discarded only after the planner has created a spare one, which needs enough nodes.
    fn will_be_replaced(&self, group: &Group) -> bool {
        let running = self.map.active_nodes(NodeRole::Storage).filter(|node| !self.down.contains(&node.id));
        self.map.is_expendable(group) || (self.map.is_new_and_empty(group) && running.count() >= COPIES)
    }

    pub(super) fn outage(&self) -> Outage {
        let needs_operator = |group: &&Group| self.lacks_majority(group) && !self.will_be_replaced(group);
        let groups: Vec<&Group> = self.map.groups().filter(needs_operator).collect();
        if groups.is_empty() {
            return Outage::default();
        }
        let ids: BTreeSet<GroupId> = groups.iter().map(|group| group.id).collect();
        let mut streams = Vec::new();
        for map in self.map.streams().filter(|map| map.stream.status != StreamStatus::Deleting) {
            let stopped = map.shards().iter().filter(|shard| ids.contains(&shard.group)).count();
            if stopped > 0 {
                streams.push((map.stream.name.to_string(), stopped, map.shards().len()));
            }
        }
        streams.sort_unstable();
        let listed = streams.iter().take(STREAMS_LISTED_MAX);
        let mut problems: Vec<String> = listed
            .map(|(name, stopped, all)| format!("stream {name} has {stopped} of {all} shards without a majority"))
            .collect();
        if streams.len() > STREAMS_LISTED_MAX {
            let all = streams.len();
            problems.push(format!("{all} streams have shards without a majority: `--output json` lists them all"));
        }
        if let Some(group) = self.map.coordination_group().filter(|group| ids.contains(group)) {
            problems.push(format!("tables and consumer groups are unavailable: group {group} has no majority"));
        }
        if ids.contains(&GroupId::METADATA) {
            problems.push("streams and nodes cannot be changed: the catalog has no majority".to_owned());
        }
        let absent = groups.iter().flat_map(|group| group.members().filter(|member| self.is_absent(group, member)));
        problems.push(self.remedy(&absent.map(|member| member.node).collect()));
        Outage { streams: streams.into_iter().map(|(name, ..)| name).collect(), problems }
    }

    fn remedy(&self, absent: &BTreeSet<NodeId>) -> String {
        let cause = |node| if self.reports.contains_key(node) { " (it runs, but a replica is corrupt)" } else { "" };
        let nodes = absent.iter().map(|node| format!("node {node}{}", cause(node))).collect::<Vec<_>>().join(", ");
        let silent: Vec<_> =
            absent.iter().filter(|node| !self.reports.contains_key(node)).map(NodeId::to_string).collect();
        let command = match silent.join(",") {
            none if none.is_empty() => "anabranch group recover".to_owned(),
            lost => format!("anabranch group recover --lost-nodes {lost}"),
        };
        format!(
            "to regain the majority, bring back with their data: {nodes}. If that data is lost, keep every other data \
             directory and use `{command}`: see docs/operations/disaster-recovery.md"
        )
    }

    /// One sentence for each group that accepts no writes because it is being recovered.
    pub fn recoveries(&self) -> impl Iterator<Item = String> {
        self.map.groups().filter(|group| self.map.is_recovering(group.id)).map(|group| {
            let nodes = group.members().map(|member| format!("node {}", member.node)).collect::<Vec<_>>().join(" and ");
            let is_corrupt =
                |own: &Replica| self.report(own.node, group.id).is_some_and(|own| own.condition.is_corrupt());
            let has_corrupt = group.members().any(is_corrupt);
            let state = if let Some(fallback) = self.map.fallback(group.id).filter(|_| has_corrupt) {
                format!(
                    "has a corrupt survivor: if this lasts, take a backup, and continue from the earlier state on node \
                     {} with `anabranch group recover --discard-corrupt`",
                    fallback.node
                )
            } else if has_corrupt {
                "has a corrupt survivor: if this lasts, move its shards with `anabranch stream split`, as \
                 docs/operations/disaster-recovery.md describes"
                    .to_owned()
            } else if self.map.is_halted(group.id) {
                format!("waits for the log on {nodes}")
            } else {
                format!("accepts writes once its replica on {nodes} is copied")
            };
            format!("group {} is being recovered, and {state}", group.id)
        })
    }
}
