//! The delivery status of a channel.

use crate::Channel;
use anabranch_types::Timestamp;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelDescription {
    pub channel: Channel,
    /// `None` while the coordination group is unavailable.
    pub delivery: Option<ChannelDelivery>,
    /// A sentence about each problem of the delivery, if it has any.
    pub status_reason: Option<String>,
}

/// The counts are those since the channel was created. Each part of an aggregate counts as a record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChannelDelivery {
    /// The age of the oldest record that is not delivered. An upper bound while a shard cannot be read.
    pub lag: Duration,
    pub delivered_records: u64,
    /// The size of the objects, without those of dead letters.
    pub delivered_bytes: u64,
    pub delivered_objects: u64,
    pub dead_letter_records: u64,
    /// A lower bound, because records that were never read cannot be counted.
    pub expired_records: u64,
    /// A period that covers the arrival of all records that expired before their delivery.
    pub expired: Option<(Timestamp, Timestamp)>,
    /// Why delivery fails now.
    pub failure: Option<String>,
}
