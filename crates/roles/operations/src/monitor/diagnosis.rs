//! The faults that the vitals of all nodes show, although those nodes are up.

use super::pools;
use super::survey::{Survey, describe_group};
use anabranch_admin_api::{ClusterHealth, Finding, Names, Private, Section, Writes};
use anabranch_catalog::{Group, ShardMap};
use anabranch_cluster::{LargePackets, NodeVitals, PeerPath, Vitals};
use anabranch_types::{GroupId, Monotonic, NodeId, is_majority};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// With one probe, one evaluation and two readiness checks of the chart, a node leaves its Service within 15 s.
const CUT_OFF_AFTER: Duration = Duration::from_secs(8);
/// How long a path must be silent, and both its nodes up. Nodes notice a restart at different times.
const BROKEN_AFTER: Duration = Duration::from_secs(6);
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(200);
/// Slower syncs are reported even if all disks are alike.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// The paths that get a line of their own. A cut between two zones breaks hundreds.
const PATHS_LISTED_MAX: usize = 20;

const SLOW_PATH_REMEDY: &str = "check the network: see docs/operations/runbook.md#anabranchpathslow";
const SLOW_DISK_REMEDY: &str = "check the disk: see docs/operations/disks.md#slow-disks";
const TIER_REMEDY: &str = "see docs/operations/runbook.md#anabranchtierfailing";

pub struct Diagnosis<'a> {
    pub(super) this: NodeId,
    pub(super) map: &'a ShardMap,
    /// The nodes that respond, including this one.
    pub(super) nodes: BTreeMap<NodeId, NodeVitals>,
}

impl<'a> Diagnosis<'a> {
    pub fn new(this: NodeId, map: &'a ShardMap, vitals: &Vitals, now: Monotonic) -> Self {
        Diagnosis { this, map, nodes: vitals.all(this, now) }
    }

    pub fn sync_latency(&self, node: NodeId) -> Option<Duration> {
        self.nodes.get(&node)?.condition.sync_latency
    }

    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.path_to(node)?.round_trip
    }

    fn path_to(&self, node: NodeId) -> Option<&PeerPath> {
        self.nodes.get(&self.this)?.paths.get(&node)
    }

    /// Every known path, with its start and its end.
    fn paths(&self) -> impl Iterator<Item = (NodeId, NodeId, PeerPath)> {
        self.nodes.iter().flat_map(|(from, vitals)| vitals.paths.iter().map(|(to, path)| (*from, *to, *path)))
    }

    /// Whether this node can serve no group, or is on the smaller side of a partition. The other side may recover that
    /// side's groups, and the records that it acknowledges are then lost.
    pub fn is_cut_off(&self) -> bool {
        let is_reached = |node| !self.path_to(node).is_some_and(|path| path.is_silent_for(CUT_OFF_AFTER));
        let can_serve = |group: &Group| is_on_majority(group, is_reached);
        if self.map.group(GroupId::METADATA).is_some_and(can_serve) {
            return false;
        }
        let holders: BTreeSet<NodeId> = self.map.groups().flat_map(Group::members).map(|member| member.node).collect();
        is_majority(holders, |node| !is_reached(*node)) || !self.map.groups().any(can_serve)
    }

    /// Whether this node's large packets do not reach a majority of the catalog, whose nodes reach each other. If all
    /// paths lose them, no node gains from a withdrawal, and small puts still work.
    pub fn should_withdraw(&self) -> bool {
        let Some(catalog) = self.map.group(GroupId::METADATA) else { return false };
        let is_lost = |path: &PeerPath| path.large_packets == LargePackets::Lost;
        let is_unreached = |node| self.path_to(node).is_some_and(|path| is_lost(path) || path.round_trip.is_none());
        let works = |path: &PeerPath| path.large_packets == LargePackets::Pass && path.round_trip.is_some();

        self.nodes.iter().any(|(peer, vitals)| {
            let is_on_its_side = |node| node == *peer || vitals.paths.get(&node).is_some_and(works);
            self.path_to(*peer).is_some_and(is_lost)
                && is_on_majority(catalog, |node| is_on_its_side(node) && is_unreached(node))
        })
    }

    /// Whether this voter reaches a working majority of the catalog that cannot reach it, as behind a firewall. It would
    /// keep leading through its own connections, while no other node can pass a call to it.
    pub fn is_unreachable(&self) -> bool {
        let Some(catalog) = self.map.group(GroupId::METADATA) else { return false };
        let path = |from, to| self.nodes.get(&from).and_then(|vitals: &NodeVitals| vitals.paths.get(&to));
        let misses_this = |node| {
            self.path_to(node).is_some_and(is_steady)
                && path(node, self.this).is_some_and(|path| path.is_silent_for(BROKEN_AFTER))
        };

        let is_voter = self.map.groups().flat_map(Group::members).any(|member| member.node == self.this);
        is_voter
            && self.nodes.keys().filter(|peer| **peer != self.this).any(|peer| {
                let is_on_its_side = |node| node == *peer || path(*peer, node).is_some_and(is_steady);
                is_on_majority(catalog, |node| is_on_its_side(node) && misses_this(node))
            })
    }

    /// The paths that need a relay, lose large packets, or are silent between two nodes that this one reaches.
    pub fn broken_paths(&self) -> impl Iterator<Item = (NodeId, NodeId, PeerPath)> {
        let is_up = move |node| node == self.this || self.path_to(node).is_some_and(is_steady);
        self.paths().filter(move |(from, to, path)| {
            path.relay.is_some()
                || loses_large_packets(path)
                || (path.is_silent_for(BROKEN_AFTER) && is_up(*from) && is_up(*to))
        })
    }

    /// The groups that commit nothing although a majority responds, each with its leader.
    pub fn stalled_groups(&self) -> impl Iterator<Item = (GroupId, NodeId)> {
        let running = self.map.groups().filter(|group| is_on_majority(group, |node| self.nodes.contains_key(&node)));
        running.filter_map(|group| {
            let leader = self.nodes.iter().find(|(_, vitals)| vitals.condition.stalled_groups.contains(&group.id));
            leader.map(|(node, _)| (group.id, *node))
        })
    }

    /// The groups whose replicas differ, each with the pairs of nodes that disagree.
    pub fn diverged_groups(&self) -> BTreeMap<GroupId, Vec<(NodeId, NodeId)>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (node, vitals) in &self.nodes {
            for (group, other) in &vitals.condition.diverged {
                groups.entry(*group).or_default().push((*node, *other));
            }
        }
        groups
    }

    /// One sentence per fault. They name no user, so they need no credentials.
    pub fn faults(&self) -> Vec<String> {
        let text = |finding: Finding| match finding.private {
            Some(Private { names: Names::Client, public_text }) => public_text,
            _ => finding.text,
        };
        self.fault_findings().into_iter().map(text).collect()
    }

    fn fault_findings(&self) -> Vec<Finding> {
        let broken = self.broken_paths().map(|(from, to, path)| {
            if loses_large_packets(&path) {
                let remedy = "check the MTU and the packet loss between them";
                return format!("the path from node {from} to node {to} loses large packets: {remedy}");
            }
            let relay = path.relay.map(|relay| format!(", so node {relay} relays it")).unwrap_or_default();
            format!("the path from node {from} to node {to} is broken{relay}: check the network between them")
        });
        let mut faults: Vec<_> =
            listed(broken, "broken").into_iter().map(|text| Finding::new(text, Writes::MayFail)).collect();
        faults.extend(self.stalled_groups().map(|(group, leader)| {
            let remedy = format!("check the disks and the network of its leader, node {leader}, and of its replicas");
            let text = format!("{} has entries but commits nothing: {remedy}", describe_group(group));
            Finding::new(text, if group == GroupId::METADATA { Writes::MayFail } else { Writes::Fail })
                .of_group(group.0)
        }));
        faults.extend(self.diverged_groups().into_iter().map(|(group, pairs)| {
            let pairs: Vec<_> = pairs.iter().map(|(one, other)| format!("between nodes {one} and {other}")).collect();
            let remedy =
                "each may have acknowledged records, so see docs/operations/runbook.md#anabranchreplicasdiffer";
            let text = format!("the replicas of {} differ {}: {remedy}", describe_group(group), pairs.join(", and "));
            Finding::new(text, Writes::MayFail).of_group(group.0)
        }));
        faults.extend(self.nodes.iter().flat_map(|(node, vitals)| pools::faults(*node, &vitals.condition)));
        let tiers = self.nodes.iter().filter_map(|(node, vitals)| Some((node, vitals.condition.tier_fault.as_ref()?)));
        faults.extend(tiers.map(|(node, fault)| {
            Finding::quoting(format!("the tier fails on node {node}: {fault}"), Writes::Continue)
                .with_remedy(TIER_REMEDY)
        }));
        let files = self.nodes.iter().filter_map(|(node, vitals)| Some((*node, vitals.condition.users_file?)));
        // A new key may not work on every node.
        let files = super::users_files::faults(&files.collect());
        faults.extend(files.into_iter().map(|text| Finding::new(text, Writes::MayFail)));
        let own = self.nodes.values().flat_map(|vitals| &vitals.condition.faults);
        faults.extend(own.map(|text| Finding::quoting(text, Writes::MayFail)));
        faults
    }

    /// One sentence per slow path or disk.
    pub fn slow(&self) -> Vec<String> {
        self.slow_findings().into_iter().map(|finding| finding.text).collect()
    }

    fn slow_findings(&self) -> Vec<Finding> {
        let finding = |text: String, remedy: &str| Finding::new(text, Writes::Slow).with_remedy(remedy);
        let paths = self.paths().filter_map(|(from, to, path)| {
            let millis = path.round_trip.filter(|time| *time > SLOW_ROUND_TRIP)?.as_millis();
            Some(format!("the path from node {from} to node {to} is slow: a round trip takes {millis} ms"))
        });
        let mut slow: Vec<_> = listed(paths, "slow").into_iter().map(|text| finding(text, SLOW_PATH_REMEDY)).collect();
        for (node, NodeVitals { condition, .. }) in &self.nodes {
            let latency = condition.sync_latency.map(|time| format!(": a sync takes {} ms", time.as_millis()));
            let latency = latency.unwrap_or_default();
            if condition.is_disk_slow {
                let text = format!("the disk of node {node} has been slow, so other nodes lead its groups{latency}");
                slow.push(finding(text, SLOW_DISK_REMEDY));
            } else if condition.sync_latency > Some(SLOW_SYNC) {
                slow.push(finding(format!("the disk of node {node} is slow{latency}"), SLOW_DISK_REMEDY));
            }
        }
        slow
    }

    /// The health according to `survey`, with these faults added. It can name users.
    pub fn health(&self, survey: &Survey) -> ClusterHealth {
        let mut health = survey.health();
        // Its probes show that the others have a majority, so it must not advise a recovery.
        if self.nodes.get(&self.this).is_some_and(|own| own.condition.is_withdrawn) {
            health.clear_problems();
            health.unavailable_streams.clear();
        }
        let responds = |node| node == self.this || survey.reports.contains_key(&node);
        if self.map.group(GroupId::METADATA).is_some_and(|catalog| !is_on_majority(catalog, responds)) {
            health.report_cut_off(self.this.0);
        }

        for (node, reports) in &survey.reports {
            if reports.iter().any(|report| report.refuses_writes) {
                let text = format!("the disk of node {node} is full or stalled: see docs/operations/disks.md");
                health.add(Section::Problems, [Finding::new(text, survey.writes_of_node(*node))]);
            }
        }
        for group in self.map.groups() {
            if is_on_majority(group, |node| survey.report(node, group.id).is_some_and(|report| report.refuses_writes)) {
                let cause = "most of its disks are full or stalled: see docs/operations/disks.md";
                let text = format!("{} accepts no writes, because {cause}", describe_group(group.id));
                health.add(Section::Problems, [Finding::new(text, Writes::Fail).of_group(group.id.0)]);
            }
        }
        health.add(Section::Problems, self.fault_findings());
        health.add(Section::Slow, self.slow_findings());
        health
            .add(Section::Slow, self.nodes.iter().flat_map(|(node, vitals)| pools::warnings(*node, &vitals.condition)));
        let warnings = self.nodes.values().flat_map(|vitals| &vitals.condition.warnings);
        health.add(Section::Warnings, warnings.map(|text| Finding::quoting(text, Writes::Continue)));
        health
    }
}

fn is_steady(path: &PeerPath) -> bool {
    path.round_trip.is_some() && path.lasted >= BROKEN_AFTER
}

fn loses_large_packets(path: &PeerPath) -> bool {
    path.round_trip.is_some() && path.large_packets == LargePackets::Lost
}

/// Whether `holds` is true for the nodes of most members of `group`.
fn is_on_majority(group: &Group, holds: impl Fn(NodeId) -> bool) -> bool {
    is_majority(group.members(), |member| holds(member.node))
}

/// The first of `paths`, and the number of the others, which are in `state` too.
fn listed(mut paths: impl Iterator<Item = String>, state: &str) -> Vec<String> {
    let mut lines: Vec<String> = paths.by_ref().take(PATHS_LISTED_MAX).collect();
    match paths.count() {
        0 => {}
        1 => lines.push(format!("1 more path is {state}")),
        more => lines.push(format!("{more} more paths are {state}")),
    }
    lines
}
