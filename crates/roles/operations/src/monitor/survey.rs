//! One round of questions to all nodes, and what the responses say about the cluster's health.

use anabranch_admin_api::{ClusterHealth, Finding, Names, Section, Writes};
use anabranch_catalog::{EXHAUSTED_LOG_INDEX, avoidable_zone_majorities, members_needed, members_wanted};
use anabranch_catalog::{Group, Node, NodeState, PlacementOptions, Replica, ReplicaState, ShardMap};
use anabranch_cluster::{
    GroupReport, MemberReport, MetadataNode, MetadataRouter, ReportPoll, Router, ViewWatch, confirmed_leader,
};
use anabranch_types::{GroupId, MapVersion, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a node may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The streams that the report of an aged group names.
const NAMED_STREAMS_MAX: usize = 10;

const NODE_DOWN_REMEDY: &str =
    "start the nodes that are down, or replace them: see docs/operations/runbook.md#anabranchnodedown";
const NO_LEADER_REMEDY: &str =
    "wait some seconds for the election. If this lasts, see docs/operations/runbook.md#anabranchgroupwithoutleader";
const FEW_REPLICAS_REMEDY: &str = "wait for the replicas to be copied. If this lasts, see \
                                   docs/operations/runbook.md#anabranchgroupunderreplicated";

#[derive(Clone)]
pub struct Surveyor {
    pub view: ViewWatch,
    pub router: Router,
    pub metadata: MetadataRouter,
}

/// The cluster at one moment, as one node sees it.
pub struct Survey {
    /// This node's catalog, after the responses arrived.
    pub map: Arc<ShardMap>,
    /// The replicas of each node that responded, except those of the catalog.
    pub reports: BTreeMap<NodeId, Vec<GroupReport>>,
    /// The nodes that did not respond. A lost node is not expected to.
    pub down: BTreeSet<NodeId>,
    /// The version of the catalog, if its leader confirmed it with a quorum.
    pub catalog_version: Option<MapVersion>,
}

impl Surveyor {
    /// Queries all nodes, unless a `poll` has just started. Takes at most `TIMEOUT`.
    pub async fn survey(&self, poll: Option<ReportPoll>) -> Survey {
        let asked = Arc::clone(&self.view.load().map);
        let poll = poll.unwrap_or_else(|| ReportPoll::new(&self.router, &asked));
        let expected = asked.nodes().filter(|node| node.state != NodeState::Lost && poll.includes(node.id));

        let version = tokio::time::timeout(TIMEOUT, self.metadata.version());
        let (reports, version) = tokio::join!(poll.clone().within(TIMEOUT), version);
        let down = expected.map(|node| node.id).filter(|node| !reports.contains_key(node)).collect();
        let map = Arc::clone(&self.view.load().map);
        let catalog_version = version.ok().and_then(Result::ok);
        Survey { map, reports, down, catalog_version }
    }
}

impl Survey {
    /// The report of the replica of `group` on `node`.
    pub fn report(&self, node: NodeId, group: GroupId) -> Option<&GroupReport> {
        self.reports.get(&node)?.iter().find(|report| report.group == group)
    }

    /// The report of a data group's leader, if a majority confirms it.
    pub fn leader(&self, group: &Group) -> Option<&GroupReport> {
        confirmed_leader(&self.reports, group)
    }

    pub fn has_leader(&self, group: &Group) -> bool {
        match group.id {
            GroupId::METADATA => self.catalog_version.is_some(),
            _ => self.leader(group).is_some(),
        }
    }

    /// The groups that cannot commit.
    pub fn groups_without_leader(&self) -> impl Iterator<Item = GroupId> {
        self.map.groups().filter(|group| !self.has_leader(group)).map(|group| group.id)
    }

    /// Whether `node` has permanently lost its data.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.map.node(node).is_none_or(|node| node.state == NodeState::Lost)
    }

    /// What the leader of its group knows about `replica`.
    fn progress(&self, group: &Group, replica: &Replica) -> Option<&MemberReport> {
        self.leader(group)?.members.iter().find(|member| member.replica == replica.id)
    }

    /// How many entries `replica` lacks, if its group has a leader.
    fn lag(&self, group: &Group, replica: &Replica) -> Option<u64> {
        self.progress(group, replica)?.lag_entries
    }

    /// Whether `replica` has just responded, and is neither stopped nor corrupt. For the catalog, only its node is asked. A node
    /// creates the replica of a new learner only after it has seen it in the catalog.
    pub fn is_running(&self, group: GroupId, replica: &Replica) -> bool {
        let runs = match self.report(replica.node, group) {
            Some(report) => report.failure.is_none(),
            None => group == GroupId::METADATA || replica.state != ReplicaState::Member,
        };
        runs && self.reports.contains_key(&replica.node) && !self.is_lost(replica.node)
    }

    pub(super) fn is_healthy(&self, group: &Group, member: &Replica) -> bool {
        let runs = self.report(member.node, group.id).is_none_or(|report| report.failure.is_none());
        let is_current = !self.progress(group, member).is_some_and(MemberReport::is_catching_up);
        !self.is_lost(member.node) && !self.down.contains(&member.node) && runs && is_current
    }

    /// One finding about all reshards that make no progress.
    pub fn stalled_reshards(&self, now: Timestamp) -> Option<Finding> {
        let mut stalled = self.map.changing_streams().filter(|map| map.stalled_reshard(now).is_some());
        let first = &stalled.next()?.stream.name;
        let others = match stalled.count() {
            0 => String::new(),
            count => format!(" (and of {count} more)"),
        };
        let remedy = "it continues once its groups have a majority and disk space";
        let text = format!("the reshard of stream {first}{others} is stalled: {remedy}");
        let names = Names::Streams(vec![first.to_string()]);
        Some(Finding::new(text, Writes::MayFail).naming(names, format!("a reshard is stalled: {remedy}")))
    }

    /// Adds a warning for each aged group that has open shards, or a problem if it already rejects puts.
    pub fn add_aged_groups(&self, health: &mut ClusterHealth) {
        for group in self.map.aged_groups_in_use() {
            let mut streams = self.map.streams().filter(|map| map.open_shards().any(|shard| shard.group == group));
            let names: Vec<_> = streams.by_ref().take(NAMED_STREAMS_MAX).map(|map| map.stream.name.as_str()).collect();
            let others = if streams.next().is_some() { " and others" } else { "" };
            let remedy = format!("run `anabranch stream rebalance` on {}{others}", names.join(", "));

            let Some(applied) = self.reports.keys().filter_map(|node| self.report(*node, group)?.applied).max() else {
                continue;
            };
            let (section, writes, state) = if applied >= EXHAUSTED_LOG_INDEX {
                (Section::Problems, Writes::Fail, "has run out of log indexes and rejects puts".to_owned())
            } else {
                let percent = applied * 100 / EXHAUSTED_LOG_INDEX;
                (Section::AgedGroups, Writes::Continue, format!("has used {percent}% of its log indexes"))
            };
            let names = Names::Streams(names.into_iter().map(str::to_owned).collect());
            let public = format!("group {group} {state}: run `anabranch stream rebalance` on its streams");
            let finding = Finding::new(format!("group {group} {state}: {remedy}"), writes).of_group(group.0);
            health.add(section, [finding.naming(names, public)]);
        }
    }

    /// What is wrong with the cluster. A stopped gateway is not.
    pub fn health(&self) -> ClusterHealth {
        let map = &*self.map;
        let outage = self.outage();
        // Nothing else helps while a majority is lost.
        let finding = |text: String, writes: Writes, remedy: &str| {
            let of_outage = outage.remedy.as_deref().filter(|_| writes >= Writes::MayFail);
            Finding::new(text, writes).with_remedy(of_outage.unwrap_or(remedy))
        };
        let of_group = |group: &Group, state: &str, remedy: &str| {
            let has_down = group.members().any(|member| self.down.contains(&member.node));
            let text = format!("{} {state}", describe_group(group.id));
            finding(text, self.writes_of_group(group), if has_down { NODE_DOWN_REMEDY } else { remedy })
                .of_group(group.id.0)
        };

        let is_down = |node: &Node| {
            finding(format!("{} is down", describe_node(node)), self.writes_of_node(node.id), NODE_DOWN_REMEDY)
        };
        let down = map.nodes().filter(|node| self.down.contains(&node.id) && !map.is_disposable(node));
        let down: Vec<_> = down.map(is_down).collect();
        let leaderless = map.groups().filter(|group| !self.has_leader(group));
        let leaderless: Vec<_> = leaderless.map(|group| of_group(group, "has no leader", NO_LEADER_REMEDY)).collect();
        let healthy = |group: &Group| group.members().filter(|member| self.is_healthy(group, member)).count();
        let shortage = |group: &Group| {
            let healthy = healthy(group);
            let wanted = members_wanted(map, &PlacementOptions::default(), group).max(1);
            (healthy < wanted)
                .then(|| of_group(group, &format!("has {healthy} of {wanted} healthy replicas"), FEW_REPLICAS_REMEDY))
        };
        let short: Vec<_> = map.groups().filter_map(shortage).collect();
        // Copies that a drain prevents raise the alert, but fail no hook that waits for `health`.
        let lacks_copy =
            |group: &&Group| healthy(group) < members_needed(map, &PlacementOptions::default(), group).max(1);
        let crowded = avoidable_zone_majorities(map, &PlacementOptions::default(), &self.down).into_iter();
        let crowded = crowded.map(|(group, zone)| {
            let remedy = "wait for a voter to move to another zone";
            let text = format!("{} has a majority of its voters in zone {zone}: {remedy}", describe_group(group));
            Finding::new(text, Writes::AtRisk).of_group(group.0)
        });
        let lags = map.groups().flat_map(|group| group.members().filter_map(|member| self.lag(group, member)));
        let restore = map.pending_restore().map(describe_restore);
        let mut health = ClusterHealth {
            nodes: map.nodes().filter(|node| node.state != NodeState::Lost).count(),
            nodes_down: down.len(),
            groups: map.groups().count(),
            groups_without_leader: leaderless.len(),
            groups_under_replicated: map.groups().filter(lacks_copy).count(),
            replica_lag_entries: lags.max().unwrap_or(0),
            unavailable_streams: outage.streams,
            ..ClusterHealth::default()
        };
        health.add(Section::Problems, down.into_iter().chain(leaderless).chain(short).chain(crowded));
        health.add(Section::Problems, self.corrupt_single_copies().chain(self.recoveries()).chain(restore));
        health.add(Section::Problems, outage.problems);
        health
    }
}

fn describe_restore(restore: &anabranch_catalog::Restore) -> Finding {
    let names: Vec<_> = restore.streams.iter().map(|(_, name)| name.as_str()).collect();
    let effect = match names.join(", ") {
        none if none.is_empty() => "no stream is served".to_owned(),
        names => format!("these streams are not served ({names})"),
    };
    let remedy = match restore.stage {
        anabranch_catalog::RestoreStage::Importing => anabranch_catalog::RESTORE_REMEDY,
        _ => "run `anabranch backup cancel-restore` again",
    };
    let backup = restore.backup.escape_debug();
    let remedy = format!("if its command has stopped, {remedy}");
    let public = format!("a backup is partly restored, so its streams are not served: {remedy}");
    Finding::new(format!("backup {backup} is partly restored, so {effect}: {remedy}"), Writes::Fail)
        .naming(Names::Streams(names.into_iter().map(str::to_owned).collect()), public)
}

/// `node 2 (anabranch-1 at anabranch-1.peers:4569)`
pub(super) fn describe_node(node: &Node) -> String {
    match node.name.as_str() {
        "" => format!("node {} (at {})", node.id, node.addresses.peer()),
        name => format!("node {} ({name} at {})", node.id, node.addresses.peer()),
    }
}

pub(super) fn describe_group(group: GroupId) -> String {
    if group == GroupId::METADATA { "the catalog".to_owned() } else { format!("group {group}") }
}
