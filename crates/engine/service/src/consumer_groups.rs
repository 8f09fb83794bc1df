//! The service behind `anabranch.v1.ConsumerGroups`. `proto/anabranch/v1/consumer_groups.proto` documents the contract.

use crate::trim::TrimGap;
use crate::{ApiError, Call, ReadRecords, RequestContext, StreamSelector};
pub use anabranch_lease::{Checkpoint, Epoch, GroupSummary, Release, WorkerId, limits as group_limits};
use anabranch_memory::Grant;
use anabranch_types::{ConsumerName, SequenceNumber, ShardId, Timestamp};
use futures::stream::BoxStream;
use std::time::Duration;

#[derive(Debug, Clone)]
pub struct GroupSelector {
    pub stream: StreamSelector,
    pub name: ConsumerName,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupStart {
    Oldest,
    /// After everything that is acknowledged now.
    Latest,
    /// At the first record that arrived at or after this time.
    Timestamp(Timestamp),
}

/// A request to join a group.
#[derive(Debug, Clone)]
pub struct Consume {
    pub group: GroupSelector,
    /// Generated if it is absent.
    pub worker_name: Option<String>,
    /// Used only if the group is created.
    pub start: GroupStart,
    /// Changes the group's lease time.
    pub lease_time: Option<Duration>,
    /// The most records in a batch, at least 1. If it is absent, batches start small and grow.
    pub records_max: Option<u32>,
}

/// One grant of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseId {
    pub shard: ShardId,
    /// The fencing token.
    pub epoch: Epoch,
}

/// What a worker receives.
#[derive(Debug, Clone)]
pub enum GroupEvent {
    /// The worker should renew its leases, which last this long.
    Heartbeat(WorkerId, Duration),
    Granted {
        lease: LeaseId,
        generation: u64,
        /// The previous owner's checkpoint.
        checkpoint: Option<Checkpoint>,
        /// Where reading starts if there is no checkpoint.
        start: Option<GroupStart>,
    },
    /// The next records of a shard.
    Records {
        lease: LeaseId,
        /// At least one.
        records: ReadRecords,
        /// How far the last record is behind the newest one.
        millis_behind_latest: u64,
        /// The memory of the records. Pass it to their message.
        grant: Option<Grant>,
    },
    /// The worker should hand the lease over.
    Revoked(LeaseId),
    /// All records of the closed shard have been delivered.
    ShardEnded(LeaseId),
    /// The lease has ended.
    Released(LeaseId),
    /// The next records of the shard cannot be read. The lease stays, and reading is retried.
    Unreadable(LeaseId, ApiError),
    /// The next records of the shard were trimmed. Reading continues after them.
    Trimmed(LeaseId, TrimGap),
}

/// A worker's events. An error is the last item. Dropping it leaves the leases to expire.
pub type GroupEvents = BoxStream<'static, Result<GroupEvent, ApiError>>;

#[derive(Debug, Clone, Copy)]
pub enum GroupUpdate {
    /// Stores a checkpoint, gives up the lease, or both.
    Checkpoint(LeaseId, Option<Checkpoint>, Release),
    Renew(WorkerId),
    /// Renews, and raises the limit of the handovers that wait for the worker.
    ProlongHandovers(WorkerId, Duration),
    Leave(WorkerId),
    /// Starts a new generation.
    Reset(GroupStart),
    Delete,
}

/// The progress of a group or of a KCL application.
#[derive(Debug, Clone, Default)]
pub struct GroupDescription {
    /// 0 for a KCL application.
    pub generation: u64,
    /// Absent for a KCL application.
    pub lease_time: Option<Duration>,
    /// The stream's retention period. Records are lost once a lag reaches it, unless expiry is delayed.
    pub retention: Duration,
    /// The time until an unprocessed record expires, if that is more than the retention period minus the largest lag.
    pub delayed_time_left: Option<Duration>,
    pub workers: Vec<String>,
    /// The unfinished shards.
    pub shards: Vec<ShardProgress>,
    pub gaps: Vec<ExpiryGap>,
}

/// The records that arrived in this period have expired unprocessed. There were none if the shard was idle.
#[derive(Debug, Clone, Copy)]
pub struct ExpiryGap {
    pub shard: ShardId,
    pub start: Timestamp,
    pub end: Timestamp,
}

#[derive(Debug, Clone)]
pub struct ShardProgress {
    pub shard: ShardId,
    /// The name of the worker that holds the lease.
    pub owner: Option<String>,
    /// The lease's epoch, or KCL's lease counter.
    pub epoch: u64,
    pub checkpoint: Option<Checkpoint>,
    /// The age of the oldest unprocessed record. Absent if the shard cannot be read.
    pub lag: Option<Duration>,
    /// Only with [`GroupDetail::Backlog`]. Absent if the shard cannot be read, and below feature level 30.
    pub backlog: Option<Backlog>,
}

/// What a description measures in each shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupDetail {
    Lag,
    /// Also the backlog, for which it reads many records.
    Backlog,
}

/// The unprocessed records of a shard. An aggregate is one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backlog {
    /// Absent if only the tier has records.
    pub records: Option<u64>,
    /// Data and key bytes.
    pub bytes: u64,
    pub is_estimate: bool,
    /// The shard's newest record, even if it is processed.
    pub newest: Option<SequenceNumber>,
}

/// Consumer groups with fenced leases (I7). Every method authorizes the caller first.
pub trait ConsumerGroups: Send + Sync + 'static {
    /// Joins a group, creating it if needed.
    fn consume<'a>(&'a self, context: &'a RequestContext, request: Consume) -> Call<'a, GroupEvents>;

    /// Changes a group. Returns true after a checkpoint under a lease that has been revoked.
    fn update<'a>(&'a self, context: &'a RequestContext, group: GroupSelector, update: GroupUpdate) -> Call<'a, bool>;

    /// Lists the groups of a stream by name.
    fn list<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, Vec<GroupSummary>>;

    /// Describes a group.
    fn describe<'a>(
        &'a self,
        context: &'a RequestContext,
        group: GroupSelector,
        detail: GroupDetail,
    ) -> Call<'a, GroupDescription>;

    /// Describes the KCL application whose lease table is `table` and which reads `stream`.
    fn describe_kcl<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamSelector,
        table: String,
        detail: GroupDetail,
    ) -> Call<'a, GroupDescription>;

    /// Replaces that application's leases of `stream`, unless a worker renews a lease in the table.
    fn reset_kcl<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamSelector,
        table: String,
        start: GroupStart,
    ) -> Call<'a, ()>;
}
