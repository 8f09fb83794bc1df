//! The documents about group splits and balancing.

use serde::{Deserialize, Serialize};

pub const GROUP_SPLIT: &str = "/admin/v1/group/split";
pub const GROUP_SPLIT_STATE: &str = "/admin/v1/group/split-state";
pub const BALANCE_STATE: &str = "/admin/v1/balance/state";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitGroup {
    pub group: u32,
    /// The highest group ID that the caller has seen. With it, a repeated request cannot split the group twice.
    pub newest_group: Option<u32>,
}

/// One attempt to split a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    pub group: u32,
    /// The ID of the new group.
    pub child: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "lowercase")]
pub enum SplitState {
    Pending,
    Finished,
    Cancelled { reason: String },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetBalancing {
    pub paused: bool,
}

/// The splits and replica moves of the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Balancing {
    pub paused: bool,
    pub splits: Vec<SplitEntry>,
    /// The replicas that are being copied, also for repairs and decommissions.
    pub moves: Vec<MoveEntry>,
    /// An estimate of the moves that have not begun.
    pub moves_waiting: usize,
    /// An estimate of the bytes that the begun and the waiting moves have yet to copy.
    pub bytes_left: u64,
    /// One sentence for each group whose latest split was recently cancelled.
    pub cancelled_splits: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitEntry {
    pub group: u32,
    pub child: u32,
    /// How many shards go to the child.
    pub shards: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveEntry {
    pub group: u32,
    /// The node that gives up its replica, if that is decided.
    pub from: Option<u64>,
    pub to: u64,
    /// The size of the group's largest replica, if one responds.
    pub bytes: Option<u64>,
}
