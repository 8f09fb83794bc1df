//! The `[cluster]` table of the configuration file.

use super::{ClusterStart, HostPort, PeerSecret, StaticNode, Violation};
use anabranch_catalog::NodeName;
use anabranch_consensus::GroupOptions;
use anabranch_types::NodeId;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use std::borrow::Cow;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The table as it is deserialized.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ClusterFile {
    pub(super) peer_listen: Option<SocketAddr>,
    pub(super) advertise_peer: Option<HostPort>,
    pub(super) zone: String,
    pub(super) machine: String,
    #[serde(deserialize_with = "super::file::parsed")]
    pub(super) name: Option<NodeName>,
    pub(super) rejoin_when_removed: bool,
    pub(super) encrypt: Option<bool>,
    pub(super) tls: Option<super::PeerTlsConfig>,
    secret_file: Option<PathBuf>,
    election_timeout_ms: Option<u64>,
    pub(super) snapshot_bytes_per_second: Option<u64>,
    replace_down_after_seconds: Option<u32>,
    upgrade_wait_seconds: Option<u32>,
    connection_lifetime_seconds: Option<u32>,
    bootstrap: bool,
    join: Vec<HostPort>,
    node_id: Option<u64>,
    nodes: Vec<StaticNodeFile>,
}

/// An entry of `nodes`: `"HOST:PORT"`, or `{ id = 1, peer = "HOST:PORT" }`.
struct StaticNodeFile {
    /// Defaults to the position in the list, from 1.
    id: Option<u64>,
    peer: HostPort,
}

impl<'de> Deserialize<'de> for StaticNodeFile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(StaticNodeVisitor)
    }
}

struct StaticNodeVisitor;

impl<'de> Visitor<'de> for StaticNodeVisitor {
    type Value = StaticNodeFile;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HOST:PORT, or a table with id and peer")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<StaticNodeFile, E> {
        Ok(StaticNodeFile { id: None, peer: text.parse().map_err(E::custom)? })
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<StaticNodeFile, A::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Entry {
            id: u64,
            peer: HostPort,
        }
        let Entry { id, peer } = Entry::deserialize(MapAccessDeserializer::new(table))?;
        Ok(StaticNodeFile { id: Some(id), peer })
    }
}

impl ClusterFile {
    /// How a node with an empty data directory gets a cluster.
    ///
    /// # Errors
    /// The keys conflict or are incomplete.
    pub(super) fn start(&self, host_name: &str) -> Result<ClusterStart, Violation> {
        let violation = |key, rule| Err(Violation { key, element: 0, rule: Cow::Borrowed(rule) });
        match (self.bootstrap, self.join.as_slice(), self.nodes.as_slice(), self.node_id) {
            (true, [_, ..], _, _) => violation("cluster.join", "cannot be used with bootstrap"),
            (true, _, [_, ..], _) => violation("cluster.nodes", "cannot be used with bootstrap"),
            (_, [_, ..], [_, ..], _) => violation("cluster.nodes", "cannot be used with join"),
            (_, _, [], Some(_)) => violation("cluster.node_id", "needs nodes"),
            (true, [], [], None) => Ok(ClusterStart::Bootstrap),
            (false, [], [], None) => Ok(ClusterStart::Existing),
            (false, join, [], None) => Ok(ClusterStart::Join(join.to_vec())),
            (false, [], _, _) => self.start_from_list(host_name),
        }
    }

    /// Finds this node in `nodes`: by `node_id`, else by `advertise_peer`, else by its host name or `peer_listen`.
    fn start_from_list(&self, host_name: &str) -> Result<ClusterStart, Violation> {
        let node = |(position, node): (u64, &StaticNodeFile)| StaticNode {
            id: NodeId(node.id.unwrap_or(position)),
            peer: node.peer.clone(),
        };
        let nodes: Vec<_> = (1..).zip(&self.nodes).map(node).collect();
        let own = match (self.node_id, &self.advertise_peer) {
            (Some(own), _) => NodeId(own),
            (None, Some(advertised)) => match nodes.iter().find(|node| node.peer.is_same(advertised)) {
                Some(own) => own.id,
                None => return Ok(ClusterStart::Join(nodes.into_iter().map(|node| node.peer).collect())),
            },
            (None, None) => self.entry_of_host(&nodes, host_name)?,
        };
        Ok(ClusterStart::Static { own, nodes })
    }

    fn entry_of_host(&self, nodes: &[StaticNode], host_name: &str) -> Result<NodeId, Violation> {
        let is_listener = |peer: &HostPort| self.peer_listen.is_some_and(|own| peer.as_str().parse() == Ok(own));
        let mut found: Vec<_> =
            nodes.iter().filter(|node| node.peer.names_host(host_name) || is_listener(&node.peer)).collect();
        let count = if found.is_empty() { "no entry" } else { "several entries" };
        // Several nodes can run on one host.
        if found.len() > 1 {
            found.retain(|node| self.peer_listen.is_some_and(|own| own.port() == node.peer.port()));
        }
        let [own] = found[..] else {
            let rule =
                format!("has {count} for the host name {host_name:?}: set advertise_peer to this node's address");
            return Err(Violation { key: "cluster.nodes", element: 0, rule: Cow::Owned(rule) });
        };
        Ok(own.id)
    }

    /// The peer addresses of `nodes`.
    pub(super) fn listed_peers(&self) -> Vec<HostPort> {
        self.nodes.iter().map(|node| node.peer.clone()).collect()
    }

    /// `election_timeout_ms`, or its default.
    pub(super) fn election_timeout(&self) -> Duration {
        self.election_timeout_ms.map_or(GroupOptions::ELECTION_TIMEOUT, Duration::from_millis)
    }

    /// `replace_down_after_seconds`, or its default. `None` for 0.
    pub(super) fn replace_down_after(&self) -> Option<Duration> {
        let seconds = self.replace_down_after_seconds.map(u64::from);
        Some(seconds.map_or(super::REPLACE_DOWN_AFTER_DEFAULT, Duration::from_secs)).filter(|after| !after.is_zero())
    }

    /// `upgrade_wait_seconds`, or its default.
    pub(super) fn upgrade_wait(&self) -> Duration {
        self.upgrade_wait_seconds.map_or(super::UPGRADE_WAIT_DEFAULT, |seconds| Duration::from_secs(seconds.into()))
    }

    /// `connection_lifetime_seconds`, or its default. `None` for 0.
    pub(super) fn connection_lifetime(&self) -> Option<Duration> {
        let set = self.connection_lifetime_seconds.map(|seconds| Duration::from_secs(seconds.into()));
        set.or(self.peer_listen.and(Some(super::CONNECTION_LIFETIME_DEFAULT))).filter(|lifetime| !lifetime.is_zero())
    }

    /// Reads `secret_file` if it is set.
    ///
    /// # Errors
    /// The file is unreadable or holds no valid secret.
    pub(super) fn secret(&self) -> Result<Option<PeerSecret>, Violation> {
        let secret = self.secret_file.as_deref().map(PeerSecret::from_file).transpose();
        secret.map_err(|error| Violation {
            key: "cluster.secret_file",
            element: 0,
            rule: Cow::Owned(error.to_string()),
        })
    }
}
