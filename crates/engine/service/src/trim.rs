//! Requests and responses of TrimStream and DescribeTrim.

use crate::stream_selector::StreamSelector;
use anabranch_types::{NodeId, RecordMark, SequenceNumber, ShardEpoch, Timestamp};
use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrimStream {
    pub stream: StreamSelector,
    pub before: TrimPoint,
}

/// The records from this point on stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrimPoint {
    /// An arrival time, in all shards.
    Time(Timestamp),
    /// A position in the number's own shard.
    SequenceNumber(SequenceNumber),
}

impl fmt::Display for TrimPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TrimPoint::Time(time) => write!(f, "before {}", time.to_rfc3339()),
            TrimPoint::SequenceNumber(number) => write!(f, "before {number}"),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Trimmed {
    /// Identifies the trim in [`DescribeTrim`].
    pub trim: u64,
    /// The number of shards that have lost records.
    pub shards: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeTrim {
    pub stream: StreamSelector,
    pub trim: u64,
}

/// A node whose disk may still hold trimmed records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasingNode {
    pub id: NodeId,
    pub name: String,
    pub is_down: bool,
    /// Why it cannot finish, and the remedy.
    pub obstacle: Option<String>,
}

/// The last of the trimmed records that a read has passed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrimGap {
    pub last: SequenceNumber,
    pub arrival: Timestamp,
}

impl TrimGap {
    pub fn new(shard: ShardEpoch, last: RecordMark) -> Self {
        TrimGap { last: SequenceNumber::of_record(shard, last.counter, last.arrival), arrival: last.arrival }
    }
}
