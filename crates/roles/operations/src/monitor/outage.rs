//! Describes what a lost majority stops, and what the operator can do about it.

use super::survey::Survey;
use anabranch_admin_api::{Finding, Names, Writes};
use anabranch_catalog::{COPIES, Group, NodeRole, Replica, ReplicaCondition, StreamStatus};
use anabranch_types::{GroupId, NodeId, is_majority};
use std::collections::BTreeSet;

/// The streams that get a line of their own in the health report.
const STREAMS_LISTED_MAX: usize = 20;
const RECOVERY_PAGE: &str = "docs/operations/disaster-recovery.md";

/// The consequences of the lost majorities in a survey. Empty if there are none.
#[derive(Default)]
pub(super) struct Outage {
    /// The names of all affected streams, sorted.
    pub streams: Vec<String>,
    /// One finding per consequence, then one that is the remedy.
    pub problems: Vec<Finding>,
    pub remedy: Option<String>,
}

impl Survey {
    /// Whether `group` cannot elect a leader, because too few of its members run.
    pub fn lacks_majority(&self, group: &Group) -> bool {
        !self.has_leader(group) && !is_majority(group.members(), |member| !self.is_absent(group, member))
    }

    pub(super) fn is_absent(&self, group: &Group, member: &Replica) -> bool {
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
        let listed = streams.iter().take(STREAMS_LISTED_MAX).map(|(name, stopped, all)| {
            Finding::new(format!("stream {name} has {stopped} of {all} shards without a majority"), Writes::Fail)
                .naming(Names::Streams(vec![name.clone()]), "streams that you may not list have lost a majority")
        });
        let mut problems: Vec<Finding> = listed.collect();
        if streams.len() > STREAMS_LISTED_MAX {
            let all = streams.len();
            let text = format!("{all} streams have shards without a majority: `--output json` lists them all");
            problems.push(Finding::new(text, Writes::Fail).naming(Names::Unknown, "more streams have lost a majority"));
        }
        if let Some(group) = self.map.coordination_group().filter(|group| ids.contains(group)) {
            let text = format!("tables and consumer groups are unavailable: group {group} has no majority");
            problems.push(Finding::new(text, Writes::Fail));
        }
        if ids.contains(&GroupId::METADATA) {
            let text = "streams and nodes cannot be changed: the catalog has no majority";
            problems.push(Finding::new(text, Writes::MayFail));
        }

        let remedy = self.remedy(&groups);
        let writes = groups.iter().map(|group| self.writes_of_group(group)).fold(Writes::MayFail, Writes::max);
        let mut problems: Vec<Finding> = problems.into_iter().map(|problem| problem.with_remedy(&remedy)).collect();
        problems.push(Finding::new(&remedy, writes));
        Outage { streams: streams.into_iter().map(|(name, ..)| name).collect(), problems, remedy: Some(remedy) }
    }

    fn remedy(&self, groups: &[&Group]) -> String {
        let absent = groups.iter().flat_map(|group| group.members().filter(|member| self.is_absent(group, member)));
        // A node that a recovery has given up cannot return.
        let absent: BTreeSet<NodeId> =
            absent.map(|member| member.node).filter(|node| !self.map.is_fenced(*node)).collect();
        let runs = |node: &NodeId| self.reports.contains_key(node);

        let silent: Vec<_> = absent.iter().filter(|node| !runs(node)).map(NodeId::to_string).collect();
        let command = match silent.join(",") {
            none if none.is_empty() => "anabranch group recover".to_owned(),
            lost => format!("anabranch group recover --lost-nodes {lost}"),
        };
        let recovery = if groups.iter().any(|group| self.has_only_corrupt_survivors(group)) {
            format!(
                "keep every other data directory, save the corrupt replicas' records with `anabranch backup salvage`, \
                 and use `{command} --discard-corrupt`"
            )
        } else {
            format!("keep every other data directory and use `{command}`")
        };
        if absent.is_empty() {
            return format!("to regain the majority, {recovery}: see {RECOVERY_PAGE}");
        }

        let cause = |node| if runs(node) { " (it runs, but a replica is corrupt)" } else { "" };
        let nodes = absent.iter().map(|node| format!("node {node}{}", cause(node))).collect::<Vec<_>>().join(", ");
        format!(
            "to regain the majority, bring back with their data: {nodes}. If that data is lost, {recovery}: see \
             {RECOVERY_PAGE}"
        )
    }

    /// Whether `group recover` rejects the group without `--discard-corrupt`.
    fn has_only_corrupt_survivors(&self, group: &Group) -> bool {
        let survives = |member: &Replica| self.reports.contains_key(&member.node) && !self.is_lost(member.node);
        group.members().all(|member| self.is_absent(group, member)) && group.members().any(survives)
    }

    /// The group's only member, if it runs with corrupt records. It cannot send a snapshot until they expire.
    pub(super) fn corrupt_single_copy<'a>(&self, group: &'a Group) -> Option<&'a Replica> {
        let [only] = Vec::from_iter(group.members())[..] else { return None };
        (self.report(only.node, group.id)?.condition == ReplicaCondition::Corrupt).then_some(only)
    }

    /// One finding for each group with a [corrupt single copy](Survey::corrupt_single_copy).
    /// [`Survey::recoveries`] has the groups that also reject writes.
    pub(super) fn corrupt_single_copies(&self) -> impl Iterator<Item = Finding> {
        self.map.data_groups().filter(|group| !self.map.is_recovering(group.id)).filter_map(|group| {
            let only = self.corrupt_single_copy(group)?;
            let remedy = if self.map.active_nodes(NodeRole::Storage).count() > 1 {
                format!(
                    "its copy to another node can fail until they expire. Move its open shards with `anabranch stream \
                     split`, as {RECOVERY_PAGE} describes"
                )
            } else {
                "see docs/operations/disks.md".to_owned()
            };
            let text = format!(
                "group {} has only one replica, on node {}, with corrupt records: {remedy}",
                group.id, only.node
            );
            Some(Finding::new(text, self.writes_of_group(group)).of_group(group.id.0))
        })
    }

    /// One finding for each group that accepts no writes because it is being recovered.
    pub fn recoveries(&self) -> impl Iterator<Item = Finding> {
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
                format!(
                    "has a corrupt survivor: if this lasts, move its shards with `anabranch stream split`, as \
                     {RECOVERY_PAGE} describes"
                )
            } else if self.map.is_halted(group.id) {
                format!("waits for the log on {nodes}")
            } else {
                format!("accepts writes once its replica on {nodes} is copied")
            };
            let text = format!("group {} is being recovered, and {state}", group.id);
            let finding = Finding::new(text, self.writes_of_group(group)).of_group(group.id.0);
            if has_corrupt {
                finding
            } else {
                finding.with_remedy(format!("wait for the recovery: see {RECOVERY_PAGE}"))
            }
        })
    }
}
