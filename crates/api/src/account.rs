//! Requests and responses of the operations on an account.

use anabranch_types::Timestamp;

/// What an account has settled for all of its streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountSettings {
    /// Whether it pays for a minimum of throughput.
    pub commitment: BillingCommitment,
}

/// Whether an account pays for a minimum of throughput, for which AWS gives on-demand streams warm
/// throughput and more consumers. Source: AWS API model, shape MinimumThroughputBillingCommitmentOutput.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BillingCommitment {
    /// It does not.
    Disabled {
        /// When the last commitment ended, where there was one.
        ended: Option<Timestamp>,
    },
    /// It does.
    Enabled {
        /// Since when.
        started: Timestamp,
        /// When it may end, at the earliest.
        earliest_end: Timestamp,
    },
    /// It does, and has asked for the end.
    Ending {
        /// Since when.
        started: Timestamp,
        /// When it ends: as early as it may.
        earliest_end: Timestamp,
    },
}

/// What an account has of what it may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountLimits {
    /// Open shards of its streams, those being created or deleted included.
    pub open_shards: u32,
    /// Open shards that it may have.
    pub shard_limit: u32,
    /// Its on-demand streams.
    pub on_demand_streams: u32,
    /// On-demand streams that it may have.
    pub on_demand_stream_limit: u32,
}

/// Changes what an account has settled for all of its streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateAccountSettings {
    /// Whether it is to pay for a minimum of throughput.
    pub is_committed: bool,
}
