//! Builds the node's `/status` report.

use super::REPORT_TIMEOUT;
use super::balancing::balancing;
use super::usage::{gauge, render_metrics, stored_bytes, stream_entries};
use crate::health::Health;
use crate::monitor::{Diagnosis, DownNodes, Repairs};
use crate::upgrade::Upgrade;
use anabranch_admin_api::{GroupStatus, NodeEntry, NodeState, NodeStatus, ReplicaEntry, ReplicaState, ShardEntry};
use anabranch_catalog::{NodeState::ScalingIn, ShardMap};
use anabranch_cluster::{
    GroupReport, MemberReport, NodeProfile, NodeUsage, NodeVitals, Router, UsageDetail, collect_usage,
};
use anabranch_metadata::Metadata;
use anabranch_runtime::Env;
use anabranch_storage::Storage;
use anabranch_types::{ClusterId, NodeId};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

const ROUND_TRIP: &str = "anabranch_peer_round_trip_seconds";

pub struct Reporter {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The plaintext port.
    pub listens_at: SocketAddr,
    pub profile: NodeProfile,
    pub metadata: Metadata,
    pub storage: Arc<Storage>,
    pub router: Router,
    pub health: Health,
    pub down: DownNodes,
    pub repairs: Repairs,
    pub upgrade: Arc<Upgrade>,
    pub env: Env,
}

impl Reporter {
    /// Queries the usage of the nodes that are not known to be down. A stopping node stops waiting for them.
    fn usage(&self) -> BTreeMap<NodeId, NodeUsage> {
        let down = self.down.lock().clone();
        let nodes =
            self.metadata.view().load().map.nodes().map(|node| node.id).filter(|id| !down.contains(id)).collect();
        let query = collect_usage(&self.router, nodes, UsageDetail::Streams, REPORT_TIMEOUT);
        tokio::runtime::Handle::current().block_on(self.env.tasks.until_stopped(query)).unwrap_or_default()
    }

    /// Renders this node's stored bytes, traffic and round trips as Prometheus text. Call it on a blocking thread.
    pub fn usage_metrics(&self) -> String {
        let paths = self.metadata.vitals().own(self.env.clock.monotonic()).paths;
        let times = paths.iter().filter_map(|(node, path)| Some((node.to_string(), path.round_trip?.as_secs_f64())));
        let round_trips = gauge(ROUND_TRIP, "Median round trip of the recent probes of the peer.", "peer", times);
        render_metrics(&self.metadata.view().load().map, &self.storage.measure(UsageDetail::Streams)) + &round_trips
    }

    /// Returns the node's current status. It waits for other nodes, so call it on the runtime's blocking pool.
    pub fn status(&self) -> NodeStatus {
        let usage = self.usage();
        let view = self.metadata.view().load();
        let readiness = self.health.is_ready();
        let now = self.env.clock.monotonic();
        let diagnosis = Diagnosis::new(self.node, &view.map, self.metadata.vitals(), now);
        let mut vitals = self.metadata.vitals().all(self.node, now);
        // The first request can precede the first evaluation.
        vitals.entry(self.node).or_default().condition.profile = Some(self.profile.clone());
        let entry = |node: &anabranch_catalog::Node| {
            let entry = node_entry(node, &view.map, self.down.lock().contains(&node.id), usage.get(&node.id));
            let entry = with_profile(entry, node, self.node, &vitals);
            let entry = NodeEntry { feature_level: Some(self.upgrade.build_level(node)), ..entry };
            if node.id != self.node {
                let micros = diagnosis.round_trip(node.id).and_then(|time| time.as_micros().try_into().ok());
                return NodeEntry { round_trip_micros: micros, ..entry };
            }
            // The catalog can still have the port of the previous start.
            let plain = std::iter::once(url("http", &self.listens_at.to_string(), node));
            let addresses = plain.chain(entry.addresses.iter().skip(1).cloned()).collect();
            // Only this process knows its pid.
            NodeEntry { pid: Some(std::process::id()), addresses, ..entry }
        };
        let shards = view.map.streams().flat_map(|stream| {
            stream.shards().iter().map(|shard| ShardEntry {
                stream: stream.stream.name.to_string(),
                shard: shard.id.to_string(),
                group: shard.group.0,
            })
        });
        let groups = std::iter::once(self.metadata.report()).chain(self.storage.reports());
        let mut groups: Vec<GroupStatus> = groups.map(group_status).collect();
        for replica in groups.iter_mut().flat_map(|group| &mut group.replicas) {
            let node = NodeId(replica.node);
            let is_lost = view.map.node(node).is_some_and(|node| node.state == anabranch_catalog::NodeState::Lost);
            replica.down = is_lost || self.down.lock().contains(&node);
        }
        NodeStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: self.cluster.to_string(),
            cluster_feature_level: Some(view.feature_level),
            upgrade: self.upgrade.status(),
            node: self.node.0,
            ready: readiness.ok,
            reasons: readiness.reasons,
            uptime_seconds: self.env.clock.monotonic().since_start().as_secs(),
            nodes: view.map.nodes().map(entry).collect(),
            groups,
            coordination_group: view.map.coordination_group().map(|group| group.0),
            repairs: self.repairs.lock().clone(),
            balancing: balancing(&view.map, &usage, self.env.now()),
            faults: diagnosis.faults(),
            slow: diagnosis.slow(),
            shards: shards.collect(),
            streams: stream_entries(&view.map, &usage),
            redacted: false,
        }
    }
}

pub(super) fn group_status(report: GroupReport) -> GroupStatus {
    GroupStatus {
        id: report.group.0,
        leader: report.leader_node().map(|node| node.0),
        term: report.term,
        applied: report.applied,
        flushed: report.flushed,
        failure: report.failure,
        replicas: report.members.iter().map(replica).collect(),
    }
}

fn replica(member: &MemberReport) -> ReplicaEntry {
    let state = if member.votes { ReplicaState::Voter } else { ReplicaState::Learner };
    ReplicaEntry { id: member.replica.0, node: member.node.0, state, lag_entries: member.lag_entries, down: false }
}

/// The URL of the listener of `node` on `address`. The host of its peer address replaces a wildcard.
fn url(scheme: &str, address: &str, node: &anabranch_catalog::Node) -> String {
    match (address.parse::<SocketAddr>(), node.addresses.peer().rsplit_once(':')) {
        (Ok(bound), Some((host, _))) if bound.ip().is_unspecified() => format!("{scheme}://{host}:{}", bound.port()),
        _ => format!("{scheme}://{address}"),
    }
}

/// Adds what `node` reports in its probes. The plain URL stays first, because the chart's hook of any version probes it.
pub(super) fn with_profile(
    mut entry: NodeEntry,
    node: &anabranch_catalog::Node,
    this: NodeId,
    vitals: &BTreeMap<NodeId, NodeVitals>,
) -> NodeEntry {
    let profile_of = |node: NodeId| vitals.get(&node)?.condition.profile.as_ref();
    let profile = profile_of(node.id);
    entry.version = profile.map(|profile| profile.version.clone());
    entry.addresses.extend(profile.and_then(|profile| Some(url("https", profile.tls_address.as_ref()?, node))));
    entry.requires_tls = profile.or(profile_of(this)).is_some_and(|profile| profile.requires_tls);
    entry
}

/// Returns the catalog's view of a node. `leads` is unset, because it needs reports from all nodes.
pub(super) fn node_entry(
    node: &anabranch_catalog::Node,
    map: &ShardMap,
    is_silent: bool,
    usage: Option<&NodeUsage>,
) -> NodeEntry {
    // Includes replicas that the node has yet to delete.
    let replicas = map.groups().filter(|group| group.replicas.iter().any(|replica| replica.node == node.id));
    NodeEntry {
        id: node.id.0,
        pid: None,
        name: node.name.as_str().to_owned(),
        roles: node.roles.iter().map(|role| role.name().to_owned()).collect(),
        feature_level: Some(node.feature_level),
        peer: node.addresses.peer().to_owned(),
        down: is_silent && node.state != anabranch_catalog::NodeState::Lost,
        addresses: vec![url("http", node.addresses.client(), node)],
        requires_tls: false,
        version: None,
        state: match node.state {
            anabranch_catalog::NodeState::Active => NodeState::Active,
            anabranch_catalog::NodeState::Draining => NodeState::Draining,
            anabranch_catalog::NodeState::Decommissioning | ScalingIn { .. } => NodeState::Decommissioning,
            anabranch_catalog::NodeState::Lost => NodeState::Lost,
        },
        state_before_scale_in: match node.state {
            ScalingIn { was_draining } => Some(if was_draining { NodeState::Draining } else { NodeState::Active }),
            _ => None,
        },
        zone: node.zone.as_str().to_owned(),
        replicas: u32::try_from(replicas.count()).ok(),
        leads: None,
        stored_bytes: usage.map(stored_bytes),
        free_bytes: usage.and_then(|usage| usage.free_bytes),
        round_trip_micros: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_catalog::{Bootstrap, Catalog, Command, FEATURE_LEVEL, NodeAddresses, RegisterNode, TokenSecret};
    use anabranch_types::{ClusterId, Incarnation, Timestamp};

    #[test]
    fn the_catalog_counts_as_a_replica() {
        let (feature_level, now) = (FEATURE_LEVEL, Timestamp::EPOCH);
        let addresses = |peer| NodeAddresses::new(peer, "").expect("valid");
        let bootstrap = Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(11),
            addresses: addresses("a:1"),
            feature_level,
            data_groups: 2,
            token_secret: TokenSecret::new([1; 32]),
            now,
        };
        let join = RegisterNode { incarnation: Incarnation(12), addresses: addresses("b:1"), feature_level, now };
        let mut catalog = Catalog::default();
        for (index, command) in (1..).zip([bootstrap.encode(), join.encode()]) {
            catalog.apply(index, &command, &mut Vec::new()).expect("a command of this build");
        }
        let map = catalog.shard_map();
        let replicas: Vec<_> = map.nodes().map(|node| node_entry(node, &map, false, None).replicas).collect();
        assert_eq!(replicas, [Some(3), Some(1)]);
    }
}
