//! Requests and responses of the operations on an account.

use anabranch_types::Timestamp;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountSettings {
    /// The minimum throughput billing commitment.
    pub commitment: BillingCommitment,
}

/// A commitment to pay for a minimum throughput. AWS ties warm throughput and a higher consumer limit to it. Source:
/// AWS API model, shape MinimumThroughputBillingCommitmentOutput.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BillingCommitment {
    Disabled {
        /// When the last commitment ended, if there was one.
        ended: Option<Timestamp>,
    },
    Enabled {
        started: Timestamp,
        earliest_end: Timestamp,
    },
    /// A commitment is in force, and the account has requested its end.
    Ending {
        started: Timestamp,
        earliest_end: Timestamp,
    },
}

/// An account's quotas and their usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountLimits {
    /// Open shards, including those of streams that are being created or deleted.
    pub open_shards: u32,
    /// The quota of open shards.
    pub shard_limit: u32,
    /// On-demand streams.
    pub on_demand_streams: u32,
    pub on_demand_stream_limit: u32,
    pub channels: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateAccountSettings {
    /// Whether to enable the minimum throughput billing commitment.
    pub is_committed: bool,
}
