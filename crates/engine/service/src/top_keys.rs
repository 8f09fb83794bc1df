//! The partition keys with the most traffic.

use crate::StreamSelector;
use anabranch_types::{ShardId, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTopKeys {
    pub stream: StreamSelector,
    /// `None` means one minute before the stream's newest record.
    pub start: Option<Timestamp>,
}

/// The records of a period. Each part of an aggregate is one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub records: u64,
    /// Data and key bytes.
    pub bytes: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopKeys {
    /// The arrival of the first and of the last record. `None` if the period has no record.
    pub period: Option<(Timestamp, Timestamp)>,
    pub total: Traffic,
    /// Whether the figures come from a sample.
    pub is_estimate: bool,
    /// The largest share of the records or of the bytes first.
    pub keys: Vec<KeyTraffic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyTraffic {
    pub partition_key: String,
    /// In all shards.
    pub of_key: Traffic,
    /// The open shard with most of its records, or else such a closed one.
    pub shard: ShardId,
    pub in_shard: Traffic,
    pub of_shard: Traffic,
}
