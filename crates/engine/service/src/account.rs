//! Requests and responses of the operations on an account.

use anabranch_types::Timestamp;

/// An account's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountSettings {
    /// The minimum throughput billing commitment.
    pub commitment: BillingCommitment,
}

/// A commitment to pay for a minimum throughput. AWS ties warm throughput and a higher consumer limit to it. Source:
/// AWS API model, shape MinimumThroughputBillingCommitmentOutput.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BillingCommitment {
    /// No commitment is in force.
    Disabled {
        /// When the last commitment ended, if there was one.
        ended: Option<Timestamp>,
    },
    /// A commitment is in force.
    Enabled {
        /// When it started.
        started: Timestamp,
        /// The earliest time at which it can end.
        earliest_end: Timestamp,
    },
    /// A commitment is in force, and the account has requested its end.
    Ending {
        /// When it started.
        started: Timestamp,
        /// When it ends.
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
    /// The quota of on-demand streams.
    pub on_demand_stream_limit: u32,
}

/// Changes an account's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateAccountSettings {
    /// Whether to enable the minimum throughput billing commitment.
    pub is_committed: bool,
}
