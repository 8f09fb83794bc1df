//! The error of calls between roles.

use anabranch_limiter::Bucket;
use anabranch_types::{Counter, GroupId, NodeId};
use std::time::Duration;

/// Why a call was not served.
#[derive(Debug, Clone, thiserror::Error)]
pub enum NodeError {
    /// Not executed: another node leads the group, or none does.
    #[error("this node is not the leader of group {group}; leader: {leader:?}")]
    NotLeader { group: GroupId, leader: Option<NodeId> },
    /// The call may or may not have been executed. Retrying with the same request id is safe (I12).
    #[error("outcome unknown: {reason}")]
    Unknown { reason: String },
    /// Not executed, and an immediate retry would not help: the disk is full, the node is draining, or it is out of
    /// memory.
    #[error("not available: {reason}")]
    Unavailable { reason: String },
    /// The stream or shard does not exist.
    #[error("no such shard in group {group}")]
    NoSuchShard { group: GroupId },
    /// Not executed: a split has moved the shard out of `group`. A newer view of the catalog has its new group.
    #[error("the shard is moving from group {group} to another group")]
    Moved { group: GroupId },
    /// A shard's read budget is exhausted, or its leader's disk is saturated.
    #[error("rate exceeded ({bucket}), retry after {retry_after:?}")]
    Throttled {
        /// The exhausted budget.
        bucket: Bucket,
        /// How long until the same request would be admitted.
        retry_after: Duration,
    },
    /// The consumer's current subscription to the shard is too recent to be taken over.
    #[error("the consumer has a subscription, retry after {retry_after:?}")]
    SubscriptionInUse {
        /// How long until it may be taken over.
        retry_after: Duration,
    },
    /// A newer subscription of the same consumer has replaced this one.
    #[error("another subscription of the consumer has taken over")]
    SubscriptionTakenOver,
    /// Stored bytes are corrupt or unreadable. They are never served (I2).
    #[error("corrupt: {reason}")]
    Corrupt {
        /// The cause and its location.
        reason: String,
    },
    /// No record can be read from the requested counter up to `next`. From a leader, every voter has confirmed that.
    #[error("corrupt records: {reason}")]
    CorruptRecords {
        /// Where a read can continue.
        next: Counter,
        /// The cause and its location.
        reason: String,
    },
}

/// The reason of [`NodeError::plaintext_rejected`]. Peers compare it, so it is part of the peer protocol.
const PLAINTEXT_REJECTED: &str = "the nodes do not agree yet on whether the stream is encrypted";
/// The same for [`NodeError::stale_routing`].
const STALE_ROUTING: &str = "this node has not yet seen the stream's latest settings";
/// The same for [`NodeError::overloaded`].
const OVERLOADED: &str = "the shard's replication group is getting more writes than it can replicate";
/// The same for [`NodeError::fetching`].
const FETCHING: &str = "the records are still being fetched from the tier";
/// The start of the reason of [`NodeError::unreadable_object`].
const UNREADABLE_OBJECT: &str = "an object of the tier is missing or corrupt";

impl From<anabranch_types::InvalidChunk> for NodeError {
    fn from(error: anabranch_types::InvalidChunk) -> Self {
        NodeError::Corrupt { reason: error.to_string() }
    }
}

impl NodeError {
    /// A put is rejected because the earlier puts of its group wait too long for the network or the disks.
    pub fn overloaded() -> Self {
        NodeError::Unavailable { reason: OVERLOADED.to_owned() }
    }

    pub fn is_overloaded(&self) -> bool {
        matches!(self, NodeError::Unavailable { reason } if reason == OVERLOADED)
    }

    /// The records of a read are in the tier, and have not arrived yet. Their fetch continues, so the router repeats the
    /// call.
    pub fn fetching() -> Self {
        NodeError::Unavailable { reason: FETCHING.to_owned() }
    }

    pub fn is_fetching(&self) -> bool {
        matches!(self, NodeError::Unavailable { reason } if reason == FETCHING)
    }

    /// The object can come back, so unlike after [`NodeError::CorruptRecords`], no reader may skip its records.
    pub fn unreadable_object(details: &str) -> Self {
        NodeError::Unavailable { reason: format!("{UNREADABLE_OBJECT}: {details}") }
    }

    pub fn is_unreadable_object(&self) -> bool {
        matches!(self, NodeError::Unavailable { reason } if reason.starts_with(UNREADABLE_OBJECT))
    }

    /// A leader rejects plaintext because the stream is encrypted, or may be. The error is a kind of
    /// [`NodeError::Unavailable`], so that a gateway of any version reports it as retryable.
    pub fn plaintext_rejected() -> Self {
        NodeError::Unavailable { reason: PLAINTEXT_REJECTED.to_owned() }
    }

    pub fn is_plaintext_rejected(&self) -> bool {
        matches!(self, NodeError::Unavailable { reason } if reason == PLAINTEXT_REJECTED)
    }

    /// A leader rejects a put because the stream's record distribution has changed since it was routed, or may have.
    pub fn stale_routing() -> Self {
        NodeError::Unavailable { reason: STALE_ROUTING.to_owned() }
    }

    pub fn is_stale_routing(&self) -> bool {
        matches!(self, NodeError::Unavailable { reason } if reason == STALE_ROUTING)
    }
}
