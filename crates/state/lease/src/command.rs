//! The logged changes of a consumer group, and why one can be rejected.

use crate::group::{Checkpoint, Epoch, Start, WorkerId};
use crate::limits::{GROUPS_MAX, GROUPS_PER_STREAM_MAX, WORKERS_MAX};
use anabranch_types::{MapVersion, ShardId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A change of one group. Renewals are not logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Adds a worker. It replaces a worker of the same name and inherits its leases under new epochs.
    Join {
        name: String,
        /// Creates the group if it does not exist. The version is that of the catalog in which the stream was found.
        create: Option<(Start, MapVersion)>,
        /// Changes the group's lease time.
        lease_time: Option<Duration>,
    },
    /// Removes a worker and frees its leases.
    Leave(WorkerId),
    /// Records progress under a lease, gives the lease up, or both.
    Checkpoint {
        shard: ShardId,
        /// The epoch under which the worker holds the lease.
        epoch: Epoch,
        checkpoint: Option<Checkpoint>,
        /// What happens to the lease.
        release: Release,
    },
    /// Carries out a plan of the coordinator.
    Adjust {
        /// The group's plan number when this plan was made.
        plan: u64,
        /// The catalog version that the plan is based on.
        map_version: MapVersion,
        /// The steps. One that no longer applies is skipped.
        changes: Vec<Change>,
    },
    /// Fences all owners, drops all checkpoints and starts a new generation.
    Reset(Start, MapVersion),
    Delete,
}

/// What a checkpoint does to its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Release {
    /// The worker keeps the lease.
    Keep,
    /// The lease becomes free for the next owner.
    HandOver,
    /// The shard is finished, so its children can start.
    Finish,
}

/// One step of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Gives a free shard to a worker.
    Grant(ShardId, WorkerId),
    /// Asks the owner under this epoch to release its lease.
    Revoke(ShardId, Epoch),
    /// Frees a revoked lease that its owner did not release in time.
    Seize(ShardId, Epoch),
    /// Removes a worker that did not renew in time.
    Expire(WorkerId),
    /// Removes the lease of a finished or expired shard.
    Forget(ShardId),
}

/// Why a request was rejected. Nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LeaseError {
    /// There is no such group.
    #[error("the group does not exist")]
    GroupNotFound,
    #[error("the worker has left, its leases have expired, or another worker has joined under its name; join again")]
    WorkerNotFound,
    /// The epoch is not the current one.
    #[error("the lease on {0} has ended; stop processing the shard")]
    Fenced(ShardId),
    #[error("the checkpoint is before the current position in {0}; reset the group to read records again")]
    Backwards(ShardId),
    #[error("a stream can have {GROUPS_PER_STREAM_MAX} groups and a cluster {GROUPS_MAX}; delete a group")]
    TooManyGroups,
    #[error("a group can have {WORKERS_MAX} workers")]
    TooManyWorkers,
    /// Another plan or a reset came first.
    #[error("the plan is stale")]
    StalePlan,
}
