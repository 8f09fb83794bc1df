//! The admin operations that any node offers for its cluster.
//!
//! `admin.rs` implements them, the server's endpoints serve them, and `anabranch-cli` calls them. An operation only
//! starts a change. Clients poll to follow its progress.

use anabranch_admin_api::{
    ClockPlan, ClusterHealth, Comparison, GroupStatus, HotShards, NodeList, NodeState, RecoverGroups, RecoveryStatus,
    Split, SplitGroup, SplitState, UpgradeFinished,
};
use anabranch_types::{GroupId, NodeId, Timestamp};
use std::future::Future;
use std::pin::Pin;

pub type OperationFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, OperationError>> + Send + 'a>>;

/// A request to move a replica. The new replica catches up as a learner, then replaces the old one in a single
/// membership change (D11).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaMove {
    pub group: GroupId,
    pub from: NodeId,
    /// The target node, which has no replica of the group yet.
    pub to: NodeId,
}

/// An operation failed. Nothing changed, except that the outcome of [`OperationError::Unavailable`] is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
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
    fn nodes(&self) -> OperationFuture<'_, NodeList>;

    /// Sets a node's state in the catalog. Returns once the change is committed.
    fn set_node_state(&self, node: NodeId, state: NodeState) -> OperationFuture<'_, ()>;

    /// Decommissions a node, and records that a scale-in did. Has no effect on a node that is already leaving.
    fn scale_in(&self, node: NodeId) -> OperationFuture<'_, ()>;

    /// Lists the groups by ID, with the leader and each replica's role and lag where known.
    fn groups(&self) -> OperationFuture<'_, Vec<GroupStatus>>;

    /// Compares the replicas of every data group, within [`anabranch_admin_api::COMPARE_MAX`].
    fn compare(&self) -> OperationFuture<'_, Vec<Comparison>>;

    /// Lists the overloaded shards, as their leaders see them now.
    fn hot_shards(&self) -> OperationFuture<'_, HotShards>;

    /// Counts past shutdowns for the expiry of unprotected streams, if this node's clock agrees with the caller's `now`.
    fn confirm_clock(&self, now: Timestamp, is_dry_run: bool) -> OperationFuture<'_, ClockPlan>;

    /// Raises the cluster's feature level to that of its nodes. All must respond, and run builds of one level.
    fn finish_upgrade(&self) -> OperationFuture<'_, UpgradeFinished>;

    /// Plans the recovery of the groups that have lost their majority, and begins it if the plan is confirmed.
    fn recover_groups(&self, request: RecoverGroups) -> OperationFuture<'_, RecoveryStatus>;

    /// Starts a split of a data group, or returns the one that is pending.
    fn split_group(&self, request: SplitGroup) -> OperationFuture<'_, Split>;

    /// Waits a few seconds for the end of a split.
    fn split_state(&self, split: Split) -> OperationFuture<'_, SplitState>;

    /// Pauses or resumes balancing. Returns once the change is committed.
    fn set_balancing(&self, is_paused: bool) -> OperationFuture<'_, ()>;

    /// Starts a replica move. Returns once this node's catalog shows it.
    ///
    /// The move is complete when the group has a voter on `to` and no replica on `from`. It was aborted if the replica
    /// on `from` is no longer leaving, or there is none on `to`.
    fn move_replica(&self, replica: ReplicaMove) -> OperationFuture<'_, ()>;
}
