//! A follower's part of a read that the leader has granted.
//!
//! A follower's applied records are a prefix of the shard. It returns no records unless it is certain that the leader
//! would return the same ones (docs/internals/design/records.md#follower-reads).

use super::backlog::Backlog;
use super::feed::BLOCKING_MAX;
use super::own_copy::{permits_for, scan_in_memory, scan_with_permit};
use super::{cut_from, scan_permits};
use crate::hosted_group::HostedGroup;
use crate::metrics;
use crate::shared_state::SharedState;
use anabranch_cluster::{GrantedRead, NodeError, ReadGrant, ReadReply, ReadRequest};
use anabranch_shard::ShardNo;
use anabranch_types::{Chunks, Counter};

pub(crate) fn has_backlog(host: &HostedGroup, request: &ReadRequest) -> bool {
    Backlog::of(host, &host.shared(), request).is_some() && !host.is_leader() && !is_faulty(host)
}

fn is_faulty(host: &HostedGroup) -> bool {
    let faults = host.shared().faults();
    faults.was_corrupt || faults.corruption.initialized() || host.log_hangs()
}

pub(crate) async fn read(host: &HostedGroup, read: GrantedRead) -> Result<ReadReply, NodeError> {
    let GrantedRead { request, grant, awaited, is_for_feed } = read;
    if is_faulty(host) {
        return Err(NodeError::unavailable("the replica is corrupt, or its log hangs"));
    }
    if let Some(record) = awaited.filter(|record| host.shared().published() <= *record) {
        let applied = tokio::time::timeout(BLOCKING_MAX, until_applied(host, ShardNo(grant.shard_no), record));
        applied.await.map_err(|_| NodeError::unavailable("the replica lags"))?;
    }

    // The leader reports a move.
    let Ok(Some(reply)) = host.unless_moved(request.shard, Ok(scan(host, &read).await?)) else {
        let records = Chunks::default();
        return Ok(ReadReply { records, next: request.from, millis_behind_latest: 1, ended: false, trimmed: None });
    };

    let bytes = reply.records.counted_bytes();
    host.count_read(request.shard, bytes);
    if !is_for_feed {
        metrics::read_served(reply.records.len(), bytes);
    }
    if !host.is_leader() {
        metrics::follower_read_bytes().increment(bytes);
    }
    Ok(reply)
}

async fn until_applied(host: &HostedGroup, no: ShardNo, record: Counter) {
    while host.shared().published() <= record {
        let shared = host.shared();
        let signal = shared.waiters.register(no);
        if shared.published() <= record {
            signal.wait().await;
        }
    }
}

/// Scans this replica. `None` if the leader must serve the read.
async fn scan(host: &HostedGroup, read: &GrantedRead) -> Result<Option<ReadReply>, NodeError> {
    let GrantedRead { request, ref grant, is_for_feed, .. } = *read;
    let shared = host.shared();
    let no = ShardNo(grant.shard_no);
    if !has_prefix(&shared, no, request.from, grant) {
        return Ok(None);
    }

    // A wait for one stream's permit would delay the whole feed.
    let scanned = if is_for_feed && let Some(reply) = scan_in_memory(host, &shared, no, request, grant.now) {
        Ok(Some(reply))
    } else {
        let permit = scan_permits::next(permits_for(host, request.from), request.shard.stream).await;
        let permit = permit.ok_or_else(|| NodeError::unavailable("the replica's disk is busy"))?;
        scan_with_permit(host, &shared, no, request, grant.now, permit).await
    };
    match scanned {
        // The leader reports the gap.
        Ok(_) if cut_from(&shared, no, request.from).is_some() => Ok(None),
        // This replica may not know yet that its first records have expired or are trimmed (I11).
        Ok(reply) => {
            Ok(reply.filter(|reply| reply.records.first().is_some_and(|first| first.arrival >= grant.visible_from)))
        }
        // A read from the leader can wait for memory, shrink, or use the tier.
        Err(NodeError::Unavailable { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether a scan from `from` finds the granted shard's records without a gap.
///
/// The shard is found by its number, because a restored stream can have the uid of a deleted one. Restored records have
/// counters of earlier generations, so the published counter does not hide an import that is partly stored.
fn has_prefix(shared: &SharedState, no: ShardNo, from: Counter, grant: &ReadGrant) -> bool {
    let published = shared.published();
    let state = shared.state.read();
    let shard = state.shard_by_no(no).filter(|shard| !state.awaits_extension(shard, from));
    let Some(newest) = shard.and_then(|shard| shard.newest) else { return false };
    let restored_below = Counter::new(state.generation(), 0, 0);
    // A replica that has missed a recovery may have records that the group has lost.
    if grant.published > Counter::new(state.generation(), Counter::LOG_INDEX_MAX, 0) {
        return false;
    }
    let has_all_imports = newest.last >= restored_below || Some(newest.last) >= grant.newest;
    from >= restored_below || (has_all_imports && published == state.latest())
}
