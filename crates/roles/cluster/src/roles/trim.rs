//! The messages of [`StorageNode::trim`](crate::StorageNode::trim), in the `postcard` encoding. Add variants at the end.

use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use serde::{Deserialize, Serialize};

/// A request to a shard's leader. It is safe to repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimCall {
    pub stream: StreamUid,
    pub shard: ShardId,
    pub step: TrimStep,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrimStep {
    /// Returns the last stored record below the counter.
    FindBelow(Counter),
    /// Returns the last stored record that arrived before the time, or has expired.
    FindBefore(Timestamp),
    /// Waits about a second for the group to hide the record with this counter. Returns the last trimmed record.
    Await(Counter),
}
