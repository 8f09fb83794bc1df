//! What an operator may ask of the cluster, through any of its nodes.
//!
//! The node implements it; `pages/admin.rs` takes the calls, `commands/` makes them. Asking is short:
//! what follows is done by the cluster, and seen by asking again.

use crate::status::{GroupStatus, NodeEntry, NodeState};
use anabranch_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

/// How long [`Operations::compare`] may take.
pub const COMPARE_MAX: Duration = Duration::from_secs(22);

/// The answer of an operation, when it comes.
pub type OperationFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, OperationError>> + Send + 'a>>;

/// A replica is to move from one node to another: the new one learns, and once it has caught up, it
/// takes the place of the old one in one change of the membership (D11).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaMove {
    /// The group.
    pub group: GroupId,
    /// The node that has a replica of it.
    pub from: NodeId,
    /// The node that has none yet.
    pub to: NodeId,
}

/// What the replicas of a group have applied, compared (I9).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The group's number.
    pub group: u32,
    /// Each replica that answered.
    pub replicas: Vec<AppliedState>,
    /// Whether all of the group's replicas answered and have the same hash at the same entry; false as soon
    /// as two differ at one. None where neither was seen, because the group is busy, or some do not answer.
    pub agree: Option<bool>,
}

/// What one replica has applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedState {
    /// Its node.
    pub node: u64,
    /// The newest entry.
    pub applied: u64,
    /// Of everything up to it, 16 hexadecimal digits.
    pub hash: String,
}

/// The shards of on-demand streams that have more to do than they should.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShards {
    /// By stream, in the order of their ranges.
    pub shards: Vec<HotShard>,
    /// Open shards of on-demand streams of which nobody tells: their groups do not answer, or shards have no
    /// limits.
    pub unknown: u32,
}

/// One of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShard {
    /// The stream's name.
    pub stream: String,
    /// The shard's id.
    pub shard: String,
    /// What it is asked to take, refused records included, in percent of what a shard takes.
    pub load_percent: u64,
    /// Records that were refused, per second.
    pub refused_per_second: u64,
    /// The key that alone is more than a shard takes. None where splits help, which then come by
    /// themselves.
    pub hot_key: Option<HotKey>,
}

/// A key that no split helps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKey {
    /// Its hash key, in decimal.
    pub hash_key: String,
    /// What it is asked to take, in percent of what a shard takes.
    pub load_percent: u64,
    /// Whose hash that is, where one of the shard's newest records says so: records may have hash keys that
    /// their writers chose.
    pub partition_key: Option<String>,
}

/// An operation was not done, and nothing was changed; of one that is [`OperationError::Unavailable`],
/// the outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// There is no such node or group.
    #[error("there is no {0}")]
    NotFound(String),
    /// It must not be done as things are, such as to drain the last active node.
    #[error("{0}")]
    Rejected(String),
    /// Not now: no leader, no quorum. To be asked again.
    #[error("not now: {0}")]
    Unavailable(String),
}

/// The operations of a cluster. Each may be asked of any node, and asking twice does no more than
/// asking once.
pub trait Operations: Send + Sync {
    /// Every node by its number, with how many replicas it has and how many groups it leads, where
    /// these are known. One that has left does not see that itself.
    fn nodes(&self) -> OperationFuture<'_, Vec<NodeEntry>>;

    /// Records in the catalog what is wanted of a node; returns once that is committed.
    fn set_node_state(&self, node: NodeId, state: NodeState) -> OperationFuture<'_, ()>;

    /// Every group of the cluster by its number, with its leader, and of each replica whether it
    /// votes and how far it is behind, where these are known.
    fn groups(&self) -> OperationFuture<'_, Vec<GroupStatus>>;

    /// Compares the replicas of every data group, within [`COMPARE_MAX`].
    fn compare(&self) -> OperationFuture<'_, Vec<Comparison>>;

    /// The shards of on-demand streams that have more to do than they should, as their leaders see it now.
    fn hot_shards(&self) -> OperationFuture<'_, HotShards>;

    /// Records in the catalog that a replica is to move; returns once this node sees that. The move is
    /// over when the group has a voter on `to` and no replica on `from`, and given up when the one on `from`
    /// is not leaving, or there is none on `to`.
    fn move_replica(&self, replica: ReplicaMove) -> OperationFuture<'_, ()>;
}
