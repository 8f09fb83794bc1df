//! The messages of [`StorageNode::tier`](crate::StorageNode::tier), in the `postcard` encoding. Add variants at the end,
//! and never add a field.

use anabranch_types::{Counter, ShardId, StreamUid};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A request to a group's leader. It is safe to repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierCall {
    /// Sums up the stream's shards in the group. It does not use the store.
    Measure(StreamUid),
    /// Reads a shard's objects from a counter on, for a few seconds or up to the first unreadable range.
    Verify(StreamUid, ShardId, Counter),
    /// Lets readers skip the unreadable range that has this counter, up to and including it.
    GiveUp(StreamUid, ShardId, Counter),
}

/// Only the fields of the call are set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierReply {
    /// The bytes in the tier, or those that were verified. Both are before compression.
    pub bytes: u64,
    /// An estimate of the local bytes that the tier lacks, or those that a verification has uploaded again.
    pub backlog_bytes: u64,
    /// Where the verification continues, unless it is complete.
    pub next: Option<Counter>,
    pub unreadable: Option<UnreadableRange>,
    /// Whether some objects belong to another cluster.
    pub has_borrowed: bool,
    /// In the last reply of a verification: a line for people for each range of objects that the stream does not use.
    /// It is sent after the other fields, where versions before 0.5.0 neither send nor read it.
    #[serde(skip)]
    pub unused: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableRange {
    pub counters: Range<Counter>,
    /// The object's key and its fault.
    pub reason: String,
    /// Whether readers may skip it.
    pub is_given_up: bool,
}
