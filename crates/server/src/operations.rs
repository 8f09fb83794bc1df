//! The admin operations that any node offers for its cluster.
//!
//! `node/admin.rs` implements them, `endpoints/admin.rs` serves them, and `commands/` calls them. An operation only
//! starts a change. Clients poll to follow its progress.

use crate::status::{GroupStatus, NodeEntry, NodeState};
use anabranch_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

/// How long [`Operations::compare`] may take.
pub const COMPARE_MAX: Duration = Duration::from_secs(22);

/// The future result of an operation.
pub type OperationFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, OperationError>> + Send + 'a>>;

/// A request to move a replica. The new replica catches up as a learner, then replaces the old one in a single
/// membership change (D11).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaMove {
    /// The group.
    pub group: GroupId,
    /// The source node.
    pub from: NodeId,
    /// The target node, which has no replica of the group yet.
    pub to: NodeId,
}

/// A comparison of the applied state of a group's replicas (I9).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The group ID.
    pub group: u32,
    /// The replicas that responded.
    pub replicas: Vec<AppliedState>,
    /// True if all replicas have the same hash at the same log index. False if any two differ at one index. `None` if
    /// neither was observed, because the group is busy or a replica did not respond.
    pub agree: Option<bool>,
}

/// What one replica has applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedState {
    /// Its node.
    pub node: u64,
    /// The last applied log index.
    pub applied: u64,
    /// The hash of all entries up to that index, as 16 hexadecimal digits.
    pub hash: String,
}

/// The overloaded shards of on-demand streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShards {
    /// Ordered by stream, then by hash key range.
    pub shards: Vec<HotShard>,
    /// The number of open on-demand shards with an unknown load, because their group did not respond or shard limits
    /// are off.
    pub unknown: u32,
}

/// An overloaded shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShard {
    /// The stream's name.
    pub stream: String,
    /// The shard's id.
    pub shard: String,
    /// The offered load, including throttled records, in percent of the shard's capacity.
    pub load_percent: u64,
    /// Throttled records per second.
    pub refused_per_second: u64,
    /// A key that exceeds a shard's capacity on its own. With `None`, an automatic split will relieve the shard.
    pub hot_key: Option<HotKey>,
}

/// A key whose load a split cannot spread.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKey {
    /// Its hash key, in decimal.
    pub hash_key: String,
    /// The key's offered load in percent of a shard's capacity.
    pub load_percent: u64,
    /// The partition key with this hash, if a recent record has one. Records with an explicit hash key may not.
    pub partition_key: Option<String>,
}

/// The cluster's health, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterHealth {
    /// The nodes that are not lost.
    pub nodes: usize,
    /// Those that do not respond, except gateways.
    pub nodes_down: usize,
    /// All groups, including the catalog.
    pub groups: usize,
    /// Those that cannot commit.
    pub groups_without_leader: usize,
    /// Those with fewer healthy replicas than the nodes allow.
    pub groups_under_replicated: usize,
    /// The most log entries that a voter of a data group lacks.
    pub replica_lag_entries: u64,
    /// One sentence per fault. Empty if the cluster is healthy.
    pub problems: Vec<String>,
}

/// An operation failed. Nothing changed, except that the outcome of [`OperationError::Unavailable`] is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// There is no such node or group.
    #[error("there is no {0}")]
    NotFound(String),
    /// The cluster's state forbids the operation, such as draining the last active node.
    #[error("{0}")]
    Rejected(String),
    /// There is no leader or no quorum. Retry later.
    #[error("temporarily unavailable: {0}")]
    Unavailable(String),
}

/// The admin operations of a cluster. Any node serves them, and all are idempotent.
pub trait Operations: Send + Sync {
    /// Asks all nodes about their replicas. Needs no quorum.
    fn health(&self) -> OperationFuture<'_, ClusterHealth>;

    /// Lists the nodes by ID, with their replica and leader counts where known. A removed node does not see its own
    /// removal.
    fn nodes(&self) -> OperationFuture<'_, Vec<NodeEntry>>;

    /// Sets a node's state in the catalog. Returns once the change is committed.
    fn set_node_state(&self, node: NodeId, state: NodeState) -> OperationFuture<'_, ()>;

    /// Lists the groups by ID, with the leader and each replica's role and lag where known.
    fn groups(&self) -> OperationFuture<'_, Vec<GroupStatus>>;

    /// Compares the replicas of every data group, within [`COMPARE_MAX`].
    fn compare(&self) -> OperationFuture<'_, Vec<Comparison>>;

    /// Lists the overloaded shards of on-demand streams, as their leaders see them now.
    fn hot_shards(&self) -> OperationFuture<'_, HotShards>;

    /// Starts a replica move. Returns once this node's catalog shows it.
    ///
    /// The move is complete when the group has a voter on `to` and no replica on `from`. It was aborted if the replica
    /// on `from` is no longer leaving, or there is none on `to`.
    fn move_replica(&self, replica: ReplicaMove) -> OperationFuture<'_, ()>;
}
