//! Cluster settings: how a node gets a cluster, and how other nodes reach it.
//!
//! A data directory that already belongs to a cluster always rejoins that cluster, regardless of these settings (D14).

use super::{HostPort, NodeConfig, Violation};
use anabranch_types::NodeId;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The maximum length of a static node list.
pub const STATIC_NODES_MAX: usize = 64;
/// The maximum length of a zone name.
const ZONE_CHARS_MAX: usize = 64;

/// How a node with an empty data directory gets a cluster. A node that has one never bootstraps again (D14).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterStart {
    /// Bootstrap a new cluster. The default of `dev`.
    Alone,
    /// Bootstrap a new cluster. `server` does this only on request.
    Bootstrap,
    /// Fail. Only a directory that already belongs to a cluster can start.
    Existing,
    /// Join through these peer addresses, tried in order. Never empty. A node that is already a member sends them its
    /// current address at each start.
    Join(Vec<HostPort>),
    /// Form a cluster from a list that is the same on all nodes. The node with the lowest ID bootstraps it.
    Static {
        /// This node. It is in `nodes`.
        own: NodeId,
        /// All nodes, with unique IDs and addresses.
        nodes: Vec<StaticNode>,
    },
}

/// A node of a static list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaticNode {
    /// The node ID, from 1.
    pub id: NodeId,
    pub peer: HostPort,
}

impl ClusterStart {
    /// This node's entry in the static list, if there is a list.
    fn own_entry(&self) -> Option<&StaticNode> {
        match self {
            ClusterStart::Static { own, nodes } => nodes.iter().find(|node| node.id == *own),
            ClusterStart::Alone | ClusterStart::Bootstrap | ClusterStart::Existing | ClusterStart::Join(_) => None,
        }
    }

    /// Whether the node has a cluster to join, and never creates one.
    fn only_joins(&self) -> bool {
        match self {
            ClusterStart::Join(_) => true,
            ClusterStart::Static { own, nodes } => nodes.iter().any(|node| node.id < *own),
            ClusterStart::Alone | ClusterStart::Bootstrap | ClusterStart::Existing => false,
        }
    }

    /// The static list, or an empty slice.
    fn static_nodes(&self) -> &[StaticNode] {
        match self {
            ClusterStart::Static { nodes, .. } => nodes,
            ClusterStart::Alone | ClusterStart::Bootstrap | ClusterStart::Existing | ClusterStart::Join(_) => &[],
        }
    }
}

impl NodeConfig {
    /// Returns the address at which other nodes reach this one: `advertise_peer`, else its entry in the static list,
    /// else `bound`, the address of its peer listener.
    pub fn advertised_peer(&self, bound: SocketAddr) -> String {
        let advertised = self.advertise_peer.as_ref().or_else(|| self.cluster.own_entry().map(|own| &own.peer));
        advertised.map_or_else(|| bound.to_string(), |address| address.as_str().to_owned())
    }

    /// Returns the first cluster rule that this configuration violates.
    pub(super) fn cluster_violation(&self) -> Option<Violation> {
        let listens = self.peer_listen.is_some();
        let rules = [
            ("cluster.peer_listen", !self.peers_share_a_port(), "must not be the same as listen or tls_listen"),
            (
                "cluster.peer_listen",
                self.secret.is_some() || self.peers_are_local(),
                "needs secret_file unless it is a loopback address",
            ),
            ("cluster.peer_listen", self.is_reachable_by_peers(), "needs advertise_peer if it is a wildcard address"),
            ("cluster.advertise_peer", listens || self.advertise_peer.is_none(), "needs peer_listen"),
            ("cluster.join", listens || !matches!(self.cluster, ClusterStart::Join(_)), "needs peer_listen"),
            ("cluster.nodes", listens || self.cluster.static_nodes().is_empty(), "needs peer_listen"),
            (
                "roles",
                !self.roles.is_gateway_only() || self.cluster.only_joins(),
                "needs metadata or storage on the node that creates the cluster: a gateway can only join",
            ),
            ("cluster.tls", listens || self.peer_tls.is_none(), "needs peer_listen"),
            ("cluster.tls", self.secret.is_some() || self.peer_tls.is_none(), "needs a cluster secret"),
            ("cluster.encrypt", self.encrypts_peers || self.peer_tls.is_none(), "cannot be false with cluster.tls"),
            ("cluster.zone", zone_fits(&self.zone), "must be at most 64 characters of [A-Za-z0-9._-]"),
            (
                "cluster.election_timeout_ms",
                (200..=5_000).contains(&self.election_timeout.as_millis()),
                "must be from 200 to 5000",
            ),
            (
                "cluster.snapshot_bytes_per_second",
                !(1..1 << 20).contains(&self.snapshot_bytes_per_second),
                "must be at least 1048576, or 0 for no limit",
            ),
        ];
        let violation = rules.into_iter().find(|(_, holds, _)| !holds);
        let violation = violation.map(|(key, _, rule)| Violation { key, element: 0, rule: Cow::Borrowed(rule) });
        violation.or_else(|| self.static_list_violation())
    }

    fn static_list_violation(&self) -> Option<Violation> {
        let ClusterStart::Static { nodes, .. } = &self.cluster else { return None };
        let violation = |key, element, rule| Some(Violation { key, element, rule: Cow::Borrowed(rule) });
        if nodes.len() > STATIC_NODES_MAX {
            return violation("cluster.nodes", STATIC_NODES_MAX, "must have at most 64 entries");
        }
        let mut ids = BTreeSet::new();
        let mut peers = BTreeSet::new();
        for (element, node) in nodes.iter().enumerate() {
            if node.id.0 == 0 || !ids.insert(node.id) {
                return violation("cluster.nodes.id", element, "must be unique and at least 1");
            }
            if !peers.insert(&node.peer) {
                return violation("cluster.nodes.peer", element, "must be unique");
            }
        }
        let Some(own) = self.cluster.own_entry() else {
            return violation("cluster.node_id", 0, "must be the id of an entry in nodes");
        };
        if self.advertise_peer.as_ref().is_some_and(|advertised| !advertised.is_same(&own.peer)) {
            return violation("cluster.advertise_peer", 0, "must match this node's entry in nodes");
        }
        None
    }

    /// Port 0 picks a free port, so it never conflicts.
    fn peers_share_a_port(&self) -> bool {
        let Some(address) = self.peer_listen.filter(|address| address.port() != 0) else { return false };
        address == self.listen || self.tls_listen == Some(address)
    }

    fn peers_are_local(&self) -> bool {
        self.peer_listen.is_none_or(|address| address.ip().is_loopback())
    }

    /// Other nodes cannot connect to a wildcard address such as `0.0.0.0`.
    fn is_reachable_by_peers(&self) -> bool {
        let advertised = self.advertise_peer.is_some() || self.cluster.own_entry().is_some();
        advertised || self.peer_listen.is_none_or(|address| !address.ip().is_unspecified())
    }
}

fn zone_fits(zone: &str) -> bool {
    zone.len() <= ZONE_CHARS_MAX && zone.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}
