//! Deliberate bugs that the simulation must find (`cargo xtask sim`).
//!
//! One bug can be planted per process, and only with the test-only feature `planted-bugs`.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Bug {
    /// A replica acknowledges entries before they are durable.
    AcknowledgesBeforeDurable = 1,
    /// The log is purged up to the applied index instead of the flushed one.
    PurgesBeforeFlush,
    /// Deduplicated request outcomes are not stored with the state.
    ForgetsRequests,
    /// The outcome of an entry depends on the process that applies it.
    AppliesByLocalCount,
    /// A leader serves reads without confirming its leadership.
    ReadsWithoutBarrier,
    /// A record with an unknown outcome is reported as not written.
    TellsUnknownAsNotWritten,
    /// A hash key routes to the range that ends before it.
    RoutesOffByOne,
    /// A node that lost its disk keeps its old identity.
    ReusesReplica,
    /// The result of a catalog command depends on the process that applies it.
    CatalogByLocalCount,
    /// Deduplicated request outcomes are missing from a snapshot.
    SnapshotForgetsRequests,
    /// A chunk of records is missing from a snapshot.
    SnapshotLosesAChunk,
    /// Corruption in the middle of the log is treated as its end.
    StopsAtDamage,
    /// A torn tail of the log is treated as corruption.
    DistrustsTornTail,
    /// A group's leader adds replicas based on a stale view of the catalog.
    AddsByOldView,
    /// The children of a reshard open while their parents still accept records.
    OpensUnsealed,
    /// A checkpoint is accepted whatever its epoch.
    NoFencing,
    /// A child shard is leased before its parents are finished.
    ChildBeforeParent,
    /// A node continues although a peer remembers a higher epoch of it.
    IgnoresEpochs,
    /// An SDK's invocation id is used as the request id, instead of identities of records.
    InvocationAsRequestId,
    /// A shard takes every number below a writer's highest for stored.
    KeepsHighestNumber,
    /// A resent record is not looked up in the ancestors of its shard.
    SkipsAncestors,
    /// A new leader measures a queue's deadlines by its own wall clock.
    QueueByWallClock,
    /// Records expire by their timestamps alone, whatever the running time.
    ExpiresByWallClock,
    /// A queue stops reading a shard when it closes.
    QueueSkipsClosedShards,
    /// An append times out while its bytes are still moving.
    AppendTimesOutBySize,
    /// A heartbeat response that takes longer than the heartbeat interval is discarded.
    DropsLateHeartbeats,
    /// A recovered group keeps its generation, so new records get the numbers of lost ones.
    ReusesSequenceNumbers,
    /// A split finishes once the leader has its seed, without those of the other members.
    FinishesWithOneSeed,
    /// The entries that a frozen group rejects raise the position that reads return.
    FrozenGroupAdvances,
    /// A put to a shard that has moved is rejected without a look at the recorded requests.
    TombstoneBeforeLookup,
    /// A gateway takes the records that its zone's replica has so far for all that the leader has found.
    TrustsZoneReplica,
    /// A reader joins a feed at the tip, whatever was written since its own read.
    JoinSkipsRecords,
    /// After a restart, a shard whose records are all in the tier looks empty.
    ForgetsReleasedRecords,
    /// A leader does not check whether a release has overtaken its scan.
    ScansReleasedBucket,
    /// A follower serves a read of released records from its first local one.
    FollowerSkipsTier,
    /// A leader releases records without a look at their objects.
    ReleasesUnchecked,
    /// A checkpoint renews only after its commit, and succeeds although its worker's expiry is proposed.
    ExpiresConfirmedLease,
}

impl Bug {
    pub const ALL: [Bug; 37] = [
        Bug::AcknowledgesBeforeDurable,
        Bug::PurgesBeforeFlush,
        Bug::ForgetsRequests,
        Bug::AppliesByLocalCount,
        Bug::ReadsWithoutBarrier,
        Bug::TellsUnknownAsNotWritten,
        Bug::RoutesOffByOne,
        Bug::ReusesReplica,
        Bug::CatalogByLocalCount,
        Bug::SnapshotForgetsRequests,
        Bug::SnapshotLosesAChunk,
        Bug::StopsAtDamage,
        Bug::DistrustsTornTail,
        Bug::AddsByOldView,
        Bug::OpensUnsealed,
        Bug::NoFencing,
        Bug::ChildBeforeParent,
        Bug::IgnoresEpochs,
        Bug::InvocationAsRequestId,
        Bug::KeepsHighestNumber,
        Bug::SkipsAncestors,
        Bug::QueueByWallClock,
        Bug::ExpiresByWallClock,
        Bug::QueueSkipsClosedShards,
        Bug::AppendTimesOutBySize,
        Bug::DropsLateHeartbeats,
        Bug::ReusesSequenceNumbers,
        Bug::FinishesWithOneSeed,
        Bug::FrozenGroupAdvances,
        Bug::TombstoneBeforeLookup,
        Bug::TrustsZoneReplica,
        Bug::JoinSkipsRecords,
        Bug::ForgetsReleasedRecords,
        Bug::ScansReleasedBucket,
        Bug::FollowerSkipsTier,
        Bug::ReleasesUnchecked,
        Bug::ExpiresConfirmedLease,
    ];
}

/// The planted bug, or 0 for none.
static PLANTED: AtomicU8 = AtomicU8::new(0);

/// Plants `bug`, replacing any other.
pub fn plant(bug: Bug) {
    PLANTED.store(bug as u8, Ordering::Relaxed);
}

pub fn is_planted(bug: Bug) -> bool {
    PLANTED.load(Ordering::Relaxed) == bug as u8
}

/// Returns `index`, plus a process-wide counter if `bug` is planted, which makes apply nondeterministic.
pub fn index_of(bug: Bug, index: u64) -> u64 {
    static APPLIED: AtomicU64 = AtomicU64::new(0);
    let own = if is_planted(bug) { APPLIED.fetch_add(1, Ordering::Relaxed) } else { 0 };
    index + own
}
