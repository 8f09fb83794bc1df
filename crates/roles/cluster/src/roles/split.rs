//! The messages of [`StorageNode::split`](crate::StorageNode::split).
//!
//! They travel in the `postcard` encoding. Add variants at the end, and never add a field.

use anabranch_types::GroupId;
use serde::{Deserialize, Serialize};

/// A request about the split that creates this child group. All are idempotent, and wait for up to a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitCall {
    /// Has the parent's leader carry out the split. It freezes the group only while these calls keep arriving.
    Run(GroupId),
    /// Has the parent's leader cancel the split, unless it has finished.
    Cancel(GroupId),
    /// From that leader to each member: waits until its seed has applied this index of the parent's log.
    AwaitIndex(GroupId, u64),
    /// Likewise, until its seed is complete and durable.
    AwaitSeed(GroupId),
}

/// The result of a split, or of the step of one member. Only `Pending` can change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitVerdict {
    Pending,
    Finished,
    Cancelled { reason: String },
}
