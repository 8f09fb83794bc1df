//! Requests about a stream's records in object storage. AWS has none of them.

use crate::stream_selector::StreamSelector;
use anabranch_types::{Counter, SequenceNumber, ShardId};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateLocalRetention {
    pub stream: StreamSelector,
    /// `None` stops the stream's tiering.
    pub local_retention: Option<Duration>,
}

/// A stream that is or was tiered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamTier {
    /// `None` if its tiering was stopped.
    pub local_retention: Option<Duration>,
    /// Before compression. `None` if the leader of some shard did not respond.
    pub tiered_bytes: Option<u64>,
    /// An estimate of the local bytes that the tier lacks. `None` as above.
    pub backlog_bytes: Option<u64>,
    /// Whether some of its objects belong to the cluster that it was restored from.
    pub has_borrowed_objects: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifyTier {
    pub stream: StreamSelector,
    pub shard: ShardId,
    pub from: Counter,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierVerified {
    /// The intact bytes that this call has read, before compression.
    pub bytes: u64,
    /// The bytes that this call has uploaded again.
    pub repaired_bytes: u64,
    /// Where the next call starts, unless the shard is complete.
    pub next: Option<Counter>,
    pub unreadable: Option<TierRange>,
    /// A line for people for each range of objects that a recovery has left unused.
    pub unused_objects: Vec<String>,
}

/// Records whose object is missing or corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierRange {
    pub first: SequenceNumber,
    /// A read at this number starts after the range.
    pub last: SequenceNumber,
    pub reason: String,
    pub is_given_up: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GiveUpTierRange {
    pub stream: StreamSelector,
    pub through: SequenceNumber,
}
