//! The error of calls between roles.

use anabranch_catalog::CreateStreamError;
use anabranch_limiter::Bucket;
use anabranch_memory::BudgetExhausted;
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
    #[error("not available: {0}")]
    Unavailable(Cause),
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

/// The cause of [`NodeError::Unavailable`]. Peers send it as its message, so these messages must never change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// The earlier puts of a group wait too long for the network or the disks.
    #[error("the shard's replication group is getting more writes than it can replicate")]
    Overloaded,
    /// The fetch continues, so the router repeats the call.
    #[error("the records are still being fetched from the tier")]
    Fetching,
    /// The object can come back, so unlike after [`NodeError::CorruptRecords`], no reader may skip its records.
    #[error("an object of the tier is missing or corrupt: {0}")]
    UnreadableObject(String),
    /// A leader rejects plaintext because the stream is encrypted, or may be.
    #[error("the nodes do not agree yet on whether the stream is encrypted")]
    PlaintextRejected,
    /// The stream's record distribution has changed since a put was routed, or may have.
    #[error("this node has not yet seen the stream's latest settings")]
    StaleRouting,
    #[error("too many expensive table requests are waiting")]
    TablesBusy,
    /// No data group can accept the shards of a new stream.
    #[error("{}", CreateStreamError::NoGroup)]
    NoGroup,
    #[error("the new cluster has not replicated its groups yet, which needs the nodes of `cluster.nodes` to run")]
    Forming,
    #[error("{}", BudgetExhausted)]
    NoMemory,
    /// The disk or the log has no space. On the wire, only the start of the text shows that.
    #[error("{0}")]
    Full(String),
    /// A cause that callers only report.
    #[error("{0}")]
    Other(String),
}

impl From<String> for Cause {
    fn from(text: String) -> Self {
        Cause::Other(text)
    }
}

impl From<BudgetExhausted> for NodeError {
    fn from(_: BudgetExhausted) -> Self {
        NodeError::Unavailable(Cause::NoMemory)
    }
}

impl From<anabranch_types::InvalidChunk> for NodeError {
    fn from(error: anabranch_types::InvalidChunk) -> Self {
        NodeError::Corrupt { reason: error.to_string() }
    }
}

impl NodeError {
    pub fn full(cause: impl ToString) -> Self {
        NodeError::Unavailable(Cause::Full(cause.to_string()))
    }

    pub fn unavailable(reason: impl std::fmt::Display) -> Self {
        NodeError::Unavailable(Cause::Other(reason.to_string()))
    }

    pub fn overloaded() -> Self {
        NodeError::Unavailable(Cause::Overloaded)
    }

    pub fn is_overloaded(&self) -> bool {
        matches!(self, NodeError::Unavailable(Cause::Overloaded))
    }

    pub fn fetching() -> Self {
        NodeError::Unavailable(Cause::Fetching)
    }

    pub fn is_fetching(&self) -> bool {
        matches!(self, NodeError::Unavailable(Cause::Fetching))
    }

    pub fn unreadable_object(details: &str) -> Self {
        NodeError::Unavailable(Cause::UnreadableObject(details.to_owned()))
    }

    pub fn is_unreadable_object(&self) -> bool {
        matches!(self, NodeError::Unavailable(Cause::UnreadableObject(_)))
    }

    pub fn plaintext_rejected() -> Self {
        NodeError::Unavailable(Cause::PlaintextRejected)
    }

    pub fn is_plaintext_rejected(&self) -> bool {
        matches!(self, NodeError::Unavailable(Cause::PlaintextRejected))
    }

    pub fn stale_routing() -> Self {
        NodeError::Unavailable(Cause::StaleRouting)
    }

    pub fn is_stale_routing(&self) -> bool {
        matches!(self, NodeError::Unavailable(Cause::StaleRouting))
    }
}
