//! The status of a node and its cluster, for `anabranch status` and `GET /status`.
//!
//! 128-bit IDs are strings, because they do not fit in JSON numbers.

use crate::Balancing;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeStatus {
    pub version: String,
    /// 32 hexadecimal digits.
    pub cluster: String,
    /// The feature level that the cluster uses. Nodes before version 0.2.0 do not report it.
    pub cluster_feature_level: Option<u16>,
    /// Set while the cluster's feature level is below that of the reporting node's build.
    pub upgrade: Option<UpgradeStatus>,
    /// The ID of the reporting node.
    pub node: u64,
    /// Whether the node is ready for clients.
    pub ready: bool,
    /// Why it is not ready. Empty if it is.
    pub reasons: Vec<String>,
    pub uptime_seconds: u64,
    /// All nodes of the cluster, ordered by ID.
    pub nodes: Vec<NodeEntry>,
    /// The groups with a replica on the reporting node, ordered by ID.
    pub groups: Vec<GroupStatus>,
    /// The ID of the group that holds tables and consumer groups.
    pub coordination_group: Option<u32>,
    /// What the cluster is repairing, or needs to, in one sentence per group.
    #[serde(default)]
    pub repairs: Vec<String>,
    #[serde(default)]
    pub balancing: Balancing,
    /// Broken paths, groups that commit nothing and exhausted memory, in one sentence each.
    #[serde(default)]
    pub faults: Vec<String>,
    /// One sentence per slow path or disk.
    #[serde(default)]
    pub slow: Vec<String>,
    /// Which group holds which shard.
    pub shards: Vec<ShardEntry>,
    /// All streams, largest first.
    #[serde(default)]
    pub streams: Vec<StreamEntry>,
    /// Whether the caller had no valid credentials. See [`NodeStatus::redact`].
    #[serde(default)]
    pub redacted: bool,
}

/// An upgrade that can still be rolled back.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// The level that the cluster will have.
    pub feature_level: u16,
    /// The uptime until the upgrade finishes by itself. It passes only while both lists of nodes are empty.
    pub remaining_seconds: u64,
    /// The nodes that run a build below that level.
    pub older_nodes: Vec<u64>,
    /// The nodes that do not respond.
    pub down_nodes: Vec<u64>,
    /// The reporting node's settings and policies that the older build would reject, in one sentence each.
    pub warnings: Vec<String>,
    /// What must change before the upgrade can finish, in one sentence each. They can name users.
    #[serde(default)]
    pub obstacles: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeEntry {
    pub id: u64,
    /// Its name, by default its host name. Empty while the cluster has nodes below feature level 10.
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub roles: Vec<String>,
    /// The highest feature level that its build supported when it last started.
    pub feature_level: Option<u16>,
    /// Where other nodes reach it. Empty for a standalone node.
    #[serde(default)]
    pub peer: String,
    /// Whether it fails to respond to the reporting node.
    #[serde(default)]
    pub down: bool,
    /// The process ID. Set only for the reporting node.
    pub pid: Option<u32>,
    /// The URL of its plain port, and then that of its TLS port if known.
    pub addresses: Vec<String>,
    /// Whether its plain port serves only probes and metrics. If it does not say, the reporting node's setting.
    #[serde(default)]
    pub requires_tls: bool,
    /// The version of its build. Unknown while it is down, and before version 0.8.0.
    pub version: Option<String>,
    pub state: NodeState,
    /// Set while a scale-in, and not an operator, decommissions it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_before_scale_in: Option<NodeState>,
    /// Its failure domain. Empty if not set.
    pub zone: String,
    /// Its replica count if known, including the catalog and replicas that await deletion.
    pub replicas: Option<u32>,
    /// The number of groups that it leads, if known.
    pub leads: Option<u32>,
    /// The bytes of its replicas, if known. This excludes the catalog and the shared log.
    pub stored_bytes: Option<u64>,
    /// The bytes that it can still store before it rejects puts, if known.
    pub free_bytes: Option<u64>,
    /// The round trip from the reporting node, if it responds. Only `/status` sets this.
    pub round_trip_micros: Option<u64>,
}

/// The administrative state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// It can lead groups and get new replicas.
    #[default]
    Active,
    /// It keeps its replicas, but leads no group and gets no new ones.
    Draining,
    /// Its replicas are moving to other nodes. Once it has none, the cluster removes it and it can be shut down.
    Decommissioning,
    /// Its data is gone: a node with a new directory took its address. Its replicas are being replaced.
    Lost,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NodeState::Active => "active",
            NodeState::Draining => "draining",
            NodeState::Decommissioning => "decommissioning",
            NodeState::Lost => "lost",
        })
    }
}

/// A replication group, as the reporting node's replica sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group ID. The catalog is group 0.
    pub id: u32,
    pub replicas: Vec<ReplicaEntry>,
    /// The leader's node ID, if known.
    pub leader: Option<u64>,
    pub term: u64,
    /// The last applied log index.
    pub applied: Option<u64>,
    /// The last log index whose state is flushed to disk. `flushed <= applied`.
    pub flushed: Option<u64>,
    /// Why the replica stopped, or what is corrupt in its state.
    pub failure: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaEntry {
    /// The replica ID. IDs are never reused.
    pub id: u64,
    pub node: u64,
    pub state: ReplicaState,
    /// How many log entries it is behind, if known.
    pub lag_entries: Option<u64>,
    /// Whether it fails to respond, so that the other fields are only what the cluster remembers.
    #[serde(default)]
    pub down: bool,
}

/// A replica's role in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaState {
    /// It counts towards the quorum.
    Voter,
    /// It is catching up and has no vote.
    Learner,
    /// It is being removed, or will be once its replacement votes. Only `group ls` reports this.
    Leaving,
}

/// Where a shard lives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardEntry {
    pub stream: String,
    pub shard: String,
    pub group: u32,
}

/// The size of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamEntry {
    pub name: String,
    pub open_shards: u32,
    /// The uncompressed bytes of one copy of its records. Unknown if no replica of one of its groups responds.
    pub stored_bytes: Option<u64>,
}

/// The body of the health endpoints, and of `/status` while the node is starting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    pub ok: bool,
    /// Why the probe failed. Empty if it passed.
    pub reasons: Vec<String>,
}

impl NodeStatus {
    /// Removes the streams and shards, and replaces each sentence that can name a stream, a reader or a user. The others
    /// name only nodes, replication groups and settings.
    #[must_use]
    pub fn redact(mut self) -> Self {
        let failures = self.groups.iter_mut().filter_map(|group| group.failure.as_mut());
        let obstacles = self.upgrade.iter_mut().flat_map(|upgrade| &mut upgrade.obstacles);
        for sentence in failures.chain(obstacles).chain(&mut self.faults).chain(&mut self.balancing.cancelled_splits) {
            *sentence = "the details need the right kinesis:ListStreams".to_owned();
        }
        NodeStatus { shards: Vec::new(), streams: Vec::new(), redacted: true, ..self }
    }

    /// Serializes the status as a JSON document with a trailing newline.
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).expect("a status always serializes");
        text.push('\n');
        text
    }
}
