//! Requests about the data that a stream keeps. AWS has none of them.

use crate::stream_selector::StreamSelector;
use crate::tier::StreamTier;
use anabranch_types::StreamCap;
use std::num::NonZeroU64;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStreamStorage {
    pub stream: StreamSelector,
    /// Whether to refresh the view first, which fails on a node that is cut off.
    pub is_consistent: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamStorage {
    /// The bytes of one copy, before compression. `None` if no replica of some shard responded.
    pub stored_bytes: Option<u64>,
    pub cap: StreamCap,
    /// The cap in force, which may be the node's default.
    pub cap_bytes: Option<NonZeroU64>,
    pub is_protected: bool,
    /// `None` unless the stream is or was tiered. `stored_bytes` and the cap count only local records.
    pub tier: Option<StreamTier>,
    /// How long the oldest records can outlive the retention period.
    pub expiry_delay: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamCap {
    pub stream: StreamSelector,
    pub cap: StreamCap,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamProtection {
    pub stream: StreamSelector,
    pub is_protected: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetShortRetention {
    pub stream: StreamSelector,
    /// The service checks that it is from 1 to 23.
    pub hours: i64,
}
