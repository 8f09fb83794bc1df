//! Inspects the cluster from outside, between two ticks.

use crate::client::stream_name;
use crate::cluster::Cluster;
use crate::coverage::CatchUps;
use crate::history::History;
use crate::node::{Serving, SimulatedNode};
use crate::operator::member_at;
use crate::plan::Splits;
use crate::tier_store::STORE;
use anabranch_catalog::{PlacementOptions, ShardMap, Step, StreamMap, Usage, coordination_step, plan};
use anabranch_checker::Event;
use anabranch_cluster::{GroupReport, StateHash, StorageNode, leaders_of};
use anabranch_shard::Command;
use anabranch_types::{AccountId, GroupId, HashKey, NodeId, ReplicaId};
use futures::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

/// Loading every shard is slow, and an object stays bad once its records are released.
const RELEASES_INTERVAL: Duration = Duration::from_secs(1);

/// What has been observed of the replicas so far.
#[derive(Debug, Default)]
pub struct Observations {
    /// The time of the last observation.
    pub at: Duration,
    /// The same for the released records.
    releases_at: Duration,
    /// The leader of each group and term.
    leaders: BTreeMap<(GroupId, u64), ReplicaId>,
    catch_ups: CatchUps,
    has_seen_bundle: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct OpenShard {
    pub start: HashKey,
    /// The number of the node that leads its group.
    pub leader: usize,
}

/// Records each replica's applied state in `history` (I9), and reports any term with two leaders and any release of
/// a last copy.
pub fn watch(nodes: &[SimulatedNode], observations: &mut Observations, history: &History) -> Vec<String> {
    let (mut findings, mut all) = (Vec::new(), Vec::new());
    for node in nodes {
        let Some(serving) = node.serving.lock().clone() else { continue };
        if let Some(StateHash { applied, hash }) = node.directory.stored(GroupId::METADATA) {
            history.record(Event::Replica { group: GroupId::METADATA.0, applied, hash });
        }
        for report in std::iter::once(serving.metadata.report()).chain(serving.storage.reports()) {
            let GroupReport { group, term, leader, .. } = report;
            if !observations.has_seen_bundle && has_just_applied_bundle(&serving, &report) {
                observations.has_seen_bundle = true;
                tracing::info!(%group, "a replica applied a bundle");
            }
            all.push((node, report));
            // Blocking work runs inline in the simulator, so the future is ready immediately.
            if let Some(Ok(hash)) = serving.storage.state_hash(group).now_or_never() {
                history.record(Event::Replica { group: group.0, applied: hash.applied, hash: hash.hash });
            }
            let Some(leader) = leader else { continue };
            let first = *observations.leaders.entry((group, term)).or_insert(leader);
            if first != leader {
                findings.push(format!("two leaders of group {group} in term {term}: replicas {first} and {leader}"));
            }
        }
    }
    observations.catch_ups.observe(&all);
    if observations.at >= observations.releases_at + RELEASES_INTERVAL {
        observations.releases_at = observations.at;
        for (node, report) in &all {
            if node.plan.has_tier() && report.group != GroupId::METADATA && report.leader == Some(report.replica) {
                let shards = node.directory.shards(report.group);
                findings.extend(shards.iter().filter_map(|shard| STORE.lock().observe(shard)));
            }
        }
    }
    findings
}

fn has_just_applied_bundle(serving: &Serving, report: &GroupReport) -> bool {
    let log = serving.log.group(report.group);
    // A read would add a removed group to the log again.
    let Some(index) = report.applied.filter(|index| log.id_and_kind(*index).is_some()) else { return false };
    let entries = log.read_cached(index..index + 1, 0).ok().flatten().unwrap_or_default();
    report.group != GroupId::METADATA && entries.iter().any(|entry| Command::expanded_bytes(&entry.body).is_some())
}

impl Cluster {
    /// Returns the staying nodes, or `None` if one is not serving.
    fn all_serving(&self) -> Option<Vec<Arc<Serving>>> {
        self.staying().map(|node| node.serving.lock().clone()).collect()
    }

    /// Returns each group's leader, or `None` if a node is not serving.
    pub fn leaders(&self) -> Option<BTreeMap<GroupId, NodeId>> {
        let reports = reports(&self.all_serving()?);
        let leaders = leaders_of(&reports).into_iter().map(|(group, (node, _))| (group, node)).collect();
        Some(leaders)
    }

    /// Returns each group's highest term on the serving nodes.
    pub fn terms(&self) -> BTreeMap<GroupId, u64> {
        let serving: Vec<_> = self.nodes.iter().filter_map(|node| node.serving.lock().clone()).collect();
        let mut terms = BTreeMap::new();
        for report in reports(&serving).into_values().flatten() {
            let term = terms.entry(report.group).or_insert(0);
            *term = report.term.max(*term);
        }
        terms
    }

    /// Returns the stream according to the newest catalog.
    pub fn stream(&self) -> Option<Arc<StreamMap>> {
        self.newest_map()?.stream_named(AccountId::DEFAULT, &stream_name()).cloned()
    }

    /// Returns the newest catalog on any serving node.
    pub fn newest_map(&self) -> Option<Arc<ShardMap>> {
        let serving = self.nodes.iter().filter_map(|node| node.serving.lock().clone());
        let maps = serving.map(|node| Arc::clone(&node.metadata.view().load().map));
        maps.max_by_key(|map| map.version())
    }

    /// Returns the number of a serving node that matches `wanted`.
    pub fn number_of(&self, wanted: impl Fn(&Serving) -> bool) -> Option<usize> {
        let is_wanted = |node: &&SimulatedNode| {
            let serving = node.serving.lock().clone();
            serving.is_some_and(|serving| wanted(&serving))
        };
        self.nodes.iter().find(is_wanted).map(|node| node.number)
    }

    /// Returns the open shards, or `None` if a node is not serving or a shard has no leader.
    pub fn open_shards(&self) -> Option<Vec<OpenShard>> {
        let (stream, leaders) = (self.stream()?, self.leaders()?);
        let shards = stream.open_shards().map(|shard| {
            let leader = *leaders.get(&shard.group)?;
            Some(OpenShard { start: shard.range.start(), leader: self.number_of(|serving| serving.node == leader)? })
        });
        shards.collect()
    }

    /// Whether the newest catalog on the staying nodes no longer contains the node.
    pub fn has_removed(&self, number: usize) -> bool {
        let serving = self.staying().filter_map(|node| node.serving.lock().clone());
        let maps = serving.map(|node| Arc::clone(&node.metadata.view().load().map));
        maps.max_by_key(|map| map.version()).is_some_and(|map| member_at(&map, number).is_none())
    }

    /// Whether the cluster consists of exactly the staying nodes, and every group is fully replicated, has no
    /// corrupt replica and has converged.
    pub fn is_healthy(&mut self) -> bool {
        let Some(serving) = self.all_serving() else { return false };
        let maps: Vec<Arc<ShardMap>> =
            serving.iter().map(|node| Arc::clone(&node.metadata.view().load().map)).collect();
        let is_healthy = |map: &Arc<ShardMap>| {
            let mut steps = plan(map, &PlacementOptions::default(), &BTreeMap::new());
            steps.extend(coordination_step(map, &BTreeMap::new(), &Usage::default()));
            // These moves even out the counts, which a cluster that balances by load leaves uneven.
            // `check_balancer_rests` covers the moves that it does plan.
            steps.retain(|step| self.plan.splits != Splits::ByLoad || !matches!(step, Step::MoveReplica { .. }));
            // The catalog is different: every node has a replica, and only some vote.
            let mut data_groups = map.groups().filter(|group| group.id != GroupId::METADATA);
            let all_are_members = data_groups.all(|group| group.members().count() == 3 && group.replicas.len() == 3);
            map.nodes().count() == serving.len() && steps.is_empty() && all_are_members && map.splits().next().is_none()
        };
        let is_intact = self.staying().all(|node| !node.directory.has_corrupt_store());
        is_intact && maps.iter().all(is_healthy) && self.has_converged()
    }

    /// Whether every group has a leader, and every replica has applied as much as its leader.
    pub fn has_converged(&mut self) -> bool {
        let Some(serving) = self.all_serving() else { return false };
        let reports = reports(&serving);
        let leaders = leaders_of(&reports);
        let groups = serving.iter().flat_map(|node| {
            let ids: Vec<GroupId> = node.metadata.view().load().map.groups().map(|group| group.id).collect();
            ids
        });
        let groups: BTreeSet<GroupId> = groups.collect();
        groups.iter().all(|group| {
            let Some((_, led)) = leaders.get(group) else { return false };
            led.members.iter().all(|member| {
                let report = reports.get(&member.node).and_then(|all| all.iter().find(|one| one.group == *group));
                report.is_some_and(|own| own.applied == led.applied && own.leader == led.leader)
            })
        })
    }

    /// Describes every replica, for a failure report.
    pub fn state(&self) -> String {
        let mut text = String::new();
        if let Some(map) = self.newest_map() {
            let steps = plan(&map, &PlacementOptions::default(), &BTreeMap::new());
            let _written = writeln!(text, "planned: {steps:?}; splits: {:?}", map.splits().collect::<Vec<_>>());
        }
        for node in &self.nodes {
            let Some(serving) = node.serving.lock().clone() else {
                let _written = writeln!(text, "{} does not serve", crate::network::host(node.number));
                continue;
            };
            for report in std::iter::once(serving.metadata.report()).chain(serving.storage.reports()) {
                let GroupReport {
                    group,
                    replica,
                    leader,
                    term,
                    applied,
                    flushed,
                    failure,
                    refuses_writes,
                    members,
                    ..
                } = report;
                let members: Vec<String> = members
                    .iter()
                    .map(|member| format!("{}@{}{}", member.replica, member.node, if member.votes { "" } else { "?" }))
                    .collect();
                let _written = writeln!(
                    text,
                    "node {}: group {group} replica {replica} leader {leader:?} term {term} applied {applied:?} \
                     flushed {flushed:?} members {members:?} failure {failure:?} rejects writes {refuses_writes}",
                    serving.node
                );
            }
        }
        text
    }
}

fn reports(serving: &[Arc<Serving>]) -> BTreeMap<NodeId, Vec<GroupReport>> {
    let of = |node: &Arc<Serving>| {
        let reports = std::iter::once(node.metadata.report()).chain(node.storage.reports());
        (node.node, reports.collect())
    };
    serving.iter().map(of).collect()
}
