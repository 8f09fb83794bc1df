//! The configuration of the gRPC API.

use anabranch_http::Verification;
use anabranch_types::{AccountId, Region};
use std::time::Duration;

/// The configuration of a [`GrpcApi`](crate::GrpcApi).
#[derive(Debug, Clone)]
pub struct GrpcOptions {
    /// The account that is served. It appears in ARNs.
    pub account: AccountId,
    /// The only region that signatures may be scoped to. `None` accepts all regions.
    pub region: Option<Region>,
    /// How strictly signatures are checked. If any credentials are accepted, so are unsigned calls.
    pub verification: Verification,
    pub limits: GrpcLimits,
    pub timeouts: GrpcTimeouts,
}

impl GrpcOptions {
    /// Creates options with the default limits.
    pub fn new(account: AccountId, verification: Verification) -> Self {
        GrpcOptions {
            account,
            region: None,
            verification,
            limits: GrpcLimits::default(),
            timeouts: GrpcTimeouts::default(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct GrpcLimits {
    /// The largest request message, compressed or not. The default of 12 MiB fits 10 MiB of data in 5,000 records.
    pub message_bytes_max: usize,
    /// The Follow and SubscribeToShard streams that a user gets while it is alone, across all connections. The limits
    /// for several users, and for Produce and Consume, follow from it.
    pub long_streams_max: usize,
    /// The most health watches and reflection calls across all connections. They need no credentials and have no time
    /// limit.
    pub public_streams_max: usize,
    /// The data and key bytes that a Produce stream may have pending.
    pub produce_bytes: u64,
    /// The records that a Produce stream may have pending.
    pub produce_records: u64,
}

impl Default for GrpcLimits {
    fn default() -> Self {
        GrpcLimits {
            message_bytes_max: 12 << 20,
            long_streams_max: 4_096,
            public_streams_max: 1_024,
            produce_bytes: 4 << 20,
            produce_records: 10_000,
        }
    }
}

#[derive(Debug, Clone)]
pub struct GrpcTimeouts {
    /// The time for a unary call once its request has arrived, and the longest pause in that request. A client may set
    /// a shorter deadline.
    pub request: Duration,
    /// How long Produce retries a record by default.
    pub produce_record: Duration,
    /// The longest record timeout that a client may set.
    pub produce_record_max: Duration,
    /// The time that Produce gets to finish its pending records once the node drains.
    pub produce_drain: Duration,
}

impl Default for GrpcTimeouts {
    fn default() -> Self {
        GrpcTimeouts {
            request: Duration::from_secs(30),
            produce_record: Duration::from_secs(30),
            produce_record_max: Duration::from_secs(300),
            produce_drain: Duration::from_secs(5),
        }
    }
}
