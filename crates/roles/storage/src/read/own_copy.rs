//! Reads this replica's store, within the node's permits and memory. It knows nothing of clients' limits.

use super::scan::{ScanLimit, scan, scan_held};
use super::{empty_reply, scan_permits, shard_no, tiered};
use crate::local_replica::LocalReplica;
use crate::metrics;
use crate::shared_state::SharedState;
use anabranch_cluster::{NodeError, ReadReply, ReadRequest};
use anabranch_limiter::Bucket;
use anabranch_memory::{Grant, Pool, Share};
use anabranch_shard::ShardNo;
use anabranch_types::{Counter, Timestamp};
use std::sync::Arc;

/// Reads what this replica has applied, without a barrier or a budget.
pub(crate) async fn read_replica(replica: &LocalReplica, request: ReadRequest) -> Result<ReadReply, NodeError> {
    crate::tier::extension::before_read(replica.for_tier(), request.shard, request.from).await?;
    let shared = replica.shared();
    let no = shard_no(replica, &shared, &request)?;
    let reply = read_own_copy(replica, &shared, no, request).await.inspect_err(count_throttled);
    replica.unless_moved(request.shard, reply)
}

/// For reads without a budget, which would do the counting.
pub(super) fn count_throttled(error: &NodeError) {
    if matches!(error, NodeError::Throttled { .. }) {
        metrics::reads_throttled().increment(1);
    }
}

/// Scans, waiting a bounded time for a permit.
pub(super) async fn read_own_copy(
    replica: &LocalReplica,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
) -> Result<ReadReply, NodeError> {
    if let Some(nothing) = empty_reply(shared, no, request.from) {
        return Ok(nothing);
    }

    // Report a saturated disk as throttling, which every client knows how to handle.
    let busy = NodeError::Throttled { bucket: Bucket::DiskReads, retry_after: scan_permits::SCAN_MAX };
    let permit = scan_permits::next(permits_for(replica, request.from), request.shard.stream).await.ok_or(busy)?;
    let scanned = scan_with_permit(replica, shared, no, request, replica.env().now(), permit).await?;
    scanned.ok_or(NodeError::NoSuchShard { group: replica.id() })
}

pub(super) fn grant_for(replica: &LocalReplica, request: &ReadRequest) -> Grant {
    replica.options().memory.of(request.holder()).grant_of_read()
}

pub(crate) fn permits_for(replica: &LocalReplica, from: Counter) -> &Pool {
    if replica.tip().holds(from) { &replica.options().tip_scans } else { &replica.options().scans }
}

/// Makes a small scan on this thread, which costs less than a task and a blocking thread. `None` if it could block.
pub(super) fn scan_in_memory(
    replica: &LocalReplica,
    shared: &SharedState,
    no: ShardNo,
    request: ReadRequest,
    now: Timestamp,
) -> Option<ReadReply> {
    let caller = Arc::new(());
    let limit = ScanLimit::new(Arc::clone(&replica.env().clock), Arc::downgrade(&caller));
    let reply = scan_held(shared, no, request, now, &grant_for(replica, &request), limit)?;
    (!tiered::is_released(shared, no, request.from)).then_some(reply)
}

pub(super) async fn scan_with_permit(
    replica: &LocalReplica,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
    now: Timestamp,
    permit: Share,
) -> Result<Option<ReadReply>, NodeError> {
    if let Some(reply) = scan_in_memory(replica, shared, no, request, now) {
        return Ok(Some(reply));
    }

    // Dropped with this future, which signals the detached scan to stop.
    let caller = Arc::new(());
    let waiting = Arc::downgrade(&caller);
    let state = Arc::clone(shared);
    let grant = grant_for(replica, &request);
    let clock = Arc::clone(&replica.env().clock);
    let checks = tiered::checks_releases(replica);
    let scanned = replica.read_store(shared, move || {
        let _permit = permit;
        let scanned = scan(&state, no, request, now, &grant, ScanLimit::new(clock, waiting));
        // The next attempt goes to the leader, which reads the tier.
        if checks && tiered::is_released(&state, no, request.from) { Err(NodeError::fetching()) } else { scanned }
    });
    scanned.await
}
