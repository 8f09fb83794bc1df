//! The paths, requests and responses of the admin API.

use crate::{GroupStatus, NodeEntry, NodeState};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub const CLUSTER_HEALTH: &str = "/admin/v1/health";
pub const NODE_LIST: &str = "/admin/v1/node/list";
pub const NODE_STATE: &str = "/admin/v1/node/state";
pub const NODE_SCALE_IN: &str = "/admin/v1/node/scale-in";
pub const NODE_REJOIN: &str = "/admin/v1/node/rejoin";
pub const NODE_CLOCK_PLAN: &str = "/admin/v1/node/clock-plan";
pub const GROUP_LIST: &str = "/admin/v1/group/list";
pub const GROUP_VERIFY: &str = "/admin/v1/group/verify";
pub const GROUP_MOVE: &str = "/admin/v1/group/move";
pub const SHARD_HOT: &str = "/admin/v1/shard/hot";
pub const UPGRADE_FINISH: &str = "/admin/v1/upgrade/finish";

/// How long a node may take for [`GROUP_VERIFY`].
pub const COMPARE_MAX: Duration = Duration::from_secs(22);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Empty {}

/// The response is a [`ClockPlan`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanClock {
    /// The caller's time, in milliseconds since 1970. The node's clock must agree with it.
    pub now_ms: u64,
    /// Without it, nothing changes.
    #[serde(default)]
    pub confirm: bool,
}

/// What a confirmation of the clock deletes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockPlan {
    pub deleted: Vec<OverdueRecords>,
    /// Those of protected streams.
    pub spared: Vec<OverdueRecords>,
    /// The groups that the call did not reach.
    pub unknown_groups: Vec<u32>,
    /// A recovery has paused expiry, so a confirmation deletes nothing.
    pub is_paused: bool,
}

/// The records of a stream that have expired if the clock is right.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverdueRecords {
    pub account: String,
    pub stream: String,
    /// They arrived before this time, in milliseconds since 1970.
    pub before_ms: u64,
    /// An upper bound on the bytes of one copy on disk, before compression.
    pub bytes_max: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetNodeState {
    pub node: u64,
    pub state: NodeState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScaleInNode {
    pub node: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveReplica {
    pub group: u32,
    pub from: u64,
    pub to: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeList {
    /// Ordered by ID.
    pub nodes: Vec<NodeEntry>,
    /// As in [`NodeStatus`](crate::NodeStatus).
    pub cluster_feature_level: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupList {
    /// Ordered by ID.
    pub groups: Vec<GroupStatus>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeFinished {
    pub cluster_feature_level: u16,
}

/// All data groups, compared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparisons {
    /// Ordered by ID.
    pub groups: Vec<Comparison>,
}

/// The body of an error response.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ErrorBody {
    pub error: String,
    pub message: String,
    /// The name of a `Reason`, if the code leaves the cause open.
    pub reason: Option<String>,
}

/// A comparison of the applied state of a group's replicas (I9).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub group: u32,
    /// The replicas that responded.
    pub replicas: Vec<AppliedState>,
    /// True if all replicas have the same hash at the same log index. False if any two differ at one index. `None` if
    /// neither was observed, because the group is busy or a replica did not respond.
    pub agree: Option<bool>,
}

/// What one replica has applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedState {
    pub node: u64,
    /// The last applied log index.
    pub applied: u64,
    /// The hash of all entries up to that index, as 16 hexadecimal digits.
    pub hash: String,
}

/// The overloaded shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShards {
    /// Ordered by stream, then by hash key range.
    pub shards: Vec<HotShard>,
    /// The number of open shards with an unknown load, because their group did not respond or shard limits are off.
    pub unknown: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShard {
    pub stream: String,
    pub shard: String,
    /// The offered load, including throttled records, in percent of the shard's capacity.
    pub load_percent: u64,
    /// Throttled records per second.
    pub refused_per_second: u64,
    /// A key that exceeds a shard's capacity on its own. With `None`, a split would relieve the shard.
    pub hot_key: Option<HotKey>,
}

/// A key whose load a split cannot spread.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKey {
    /// Its hash key, in decimal.
    pub hash_key: String,
    /// The key's offered load in percent of a shard's capacity.
    pub load_percent: u64,
    /// The partition key with this hash, if a recent record has one. Records with an explicit hash key may not.
    pub partition_key: Option<String>,
}
