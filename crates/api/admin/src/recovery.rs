//! The recovery of groups that have lost their majority.

use serde::{Deserialize, Serialize};

pub const GROUP_RECOVER: &str = "/admin/v1/group/recover";

/// Changes nothing without `confirmed`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RecoverGroups {
    pub lost_nodes: Vec<u64>,
    pub discard_corrupt: bool,
    /// The plan of an earlier response. The recovery begins only if that plan still holds.
    pub confirmed: Option<RecoveryPlan>,
    /// Replaces the generation that a recovery of the catalog would take.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u8>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryStatus {
    /// What has not begun. It has no groups if none needs a recovery.
    pub plan: RecoveryPlan,
    /// The streams that have shards in the planned groups, or else in the recovered ones, by name.
    pub streams: Vec<AffectedStream>,
    /// One sentence for each thing that a running recovery waits for, or that the catalog's recovery will leave to do.
    pub waiting: Vec<String>,
    /// The nodes that are not named and do not respond either.
    pub silent_nodes: Vec<u64>,
    /// The groups that the latest recovery has resumed.
    pub recovered: Vec<RecoveredGroup>,
    /// Set if the plan includes the catalog, which is group 0.
    pub catalog: Option<PlannedCatalog>,
    /// The survivors of the planned data groups. Those on an older build are missing.
    #[serde(default)]
    pub last_records: Vec<LastRecord>,
    /// When the last backup that the catalog knows of began, in RFC 3339.
    pub last_backup: Option<String>,
    /// The planned groups whose survivors have no record from after that time, or from after a later continuous backup
    /// that the catalog may have missed. The backup may have more.
    #[serde(default)]
    pub behind_backup: Vec<u32>,
    /// The folders in the tier whose streams or shards the planned catalog lacks. Their records stay unreadable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_folders: Vec<LostFolder>,
    /// Whether `lost_folders` is unknown, because no survivor could list the tier.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_tier_unlisted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostFolder {
    /// Below the tier's location.
    pub folder: String,
    /// The stream that has lost a shard, and that shard. Both are `None` if a whole stream is lost.
    pub stream: Option<String>,
    pub shard: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedCatalog {
    pub generation: u8,
    /// Whether the nodes are marked as restored, so that all groups are recovered.
    pub is_restored: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRecord {
    pub group: u32,
    pub node: u64,
    /// In RFC 3339. `None` if the replica has no records.
    pub arrival: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// The members that are given up.
    pub lost_nodes: Vec<u64>,
    pub groups: Vec<DeadGroup>,
    /// Whether the recovery first raises the cluster to the lowest feature level that this build runs at.
    pub finishes_upgrade: bool,
    /// The active storage nodes that remain.
    pub storage_nodes: usize,
}

/// Replicas are given by their nodes. A group without `survivors` and `learners` continues empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadGroup {
    pub group: u32,
    pub is_coordination: bool,
    pub survivors: Vec<u64>,
    /// Surviving replicas that were still being filled.
    pub learners: Vec<u64>,
    /// Corrupt replicas, which are deleted.
    pub discarded: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AffectedStream {
    pub stream: String,
    pub group: u32,
    pub shards: Vec<String>,
    /// Whether these shards take over their objects in the tier.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_tier: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredGroup {
    pub group: u32,
    pub is_coordination: bool,
    pub generation: u8,
    /// False if the group has continued empty.
    pub had_survivor: bool,
    /// When the newest surviving record arrived, in RFC 3339. `None` if the group has no records.
    pub newest_arrival: Option<String>,
}
