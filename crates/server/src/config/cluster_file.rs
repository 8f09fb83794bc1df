//! The `[cluster]` table of the configuration file.

use super::{ClusterStart, HostPort, PeerSecret, StaticNode, Violation};
use anabranch_catalog::NodeName;
use anabranch_types::NodeId;
use serde::Deserialize;
use std::borrow::Cow;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The table as it is deserialized.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ClusterFile {
    pub(super) peer_listen: Option<SocketAddr>,
    pub(super) advertise_peer: Option<HostPort>,
    pub(super) zone: String,
    #[serde(deserialize_with = "super::file::parsed")]
    pub(super) name: Option<NodeName>,
    pub(super) rejoin_when_removed: bool,
    secret_file: Option<PathBuf>,
    bootstrap: bool,
    join: Vec<HostPort>,
    node_id: Option<u64>,
    nodes: Vec<StaticNodeFile>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StaticNodeFile {
    id: u64,
    peer: HostPort,
}

impl ClusterFile {
    /// How a node with an empty data directory gets a cluster.
    ///
    /// # Errors
    /// The keys conflict or are incomplete.
    pub(super) fn start(&self) -> Result<ClusterStart, Violation> {
        let violation = |key, rule| Err(Violation { key, element: 0, rule: Cow::Borrowed(rule) });
        match (self.bootstrap, self.join.as_slice(), self.nodes.as_slice(), self.node_id) {
            (true, [_, ..], _, _) => violation("cluster.join", "cannot be used with bootstrap"),
            (true, _, [_, ..], _) => violation("cluster.nodes", "cannot be used with bootstrap"),
            (_, [_, ..], [_, ..], _) => violation("cluster.nodes", "cannot be used with join"),
            (_, _, [], Some(_)) => violation("cluster.node_id", "needs nodes"),
            (_, _, [_, ..], None) => violation("cluster.nodes", "needs node_id"),
            (true, [], [], None) => Ok(ClusterStart::Bootstrap),
            (false, [], [], None) => Ok(ClusterStart::Existing),
            (false, join, [], None) => Ok(ClusterStart::Join(join.to_vec())),
            (false, [], nodes, Some(own)) => {
                let node = |node: &StaticNodeFile| StaticNode { id: NodeId(node.id), peer: node.peer.clone() };
                Ok(ClusterStart::Static { own: NodeId(own), nodes: nodes.iter().map(node).collect() })
            }
        }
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
