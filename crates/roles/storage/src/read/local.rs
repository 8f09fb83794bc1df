//! Serves catch-up reads from this node's follower, so that their records do not cross the network.
//!
//! A follower's applied records are a prefix of the shard. Everything else comes from the leader: whether the read may
//! happen, what has expired, and where the shard ends. Any doubt sends the read to the leader
//! (docs/internals/adr/0021-follower-reads.md).

use super::{cut_from, scan_permits, scan_with_permit};
use crate::hosted_group::HostedGroup;
use crate::metrics;
use crate::shared_state::SharedState;
use anabranch_cluster::{Attempt, NodeError, ReadGrant, ReadReply, ReadRequest, StorageNode};
use anabranch_shard::{Extent, ShardNo};
use anabranch_types::{Chunks, Counter};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The assumed size of a record, for a read that is limited by their number.
const RECORD_BYTES: u64 = 1 << 10;
/// How long a scan may take, with the wait for its permit. The leader needs the rest of the router's two seconds.
const SCAN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long reads avoid a replica after its disk was slow or failed.
const PAUSE: Duration = Duration::from_secs(10);
/// Keeps a long poll from being charged as a GetRecords call.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// Returns what a read from `leader` would.
pub(crate) async fn read(
    host: &HostedGroup,
    leader: &dyn StorageNode,
    request: ReadRequest,
) -> Result<ReadReply, NodeError> {
    let grant = if is_worthwhile(host, &request) { leader.grant_read(request).await? } else { None };
    let Some(grant) = grant else { return leader.read(request).await };
    // The grant has admitted the read, so the leader must not throttle or count it again.
    let request = ReadRequest { attempt: Attempt::Retry, ..request };
    let Some(local) = scan(host, request, &grant).await else { return leader.read(request).await };
    let local = host.unless_moved(request.shard, Ok(local))?;
    let Some(last) = local.records.last() else { return leader.read(request).await };
    let bytes = local.records.counted_bytes();
    if grant.is_metered {
        leader.charge_read(request, bytes).await?;
    }
    host.count_read(request.shard, bytes);
    metrics::follower_read_served(local.records.len(), bytes);
    // Only the records count. The follower's own position and end describe the follower.
    let (records, next) = (local.records, last.counter.next());
    let millis_behind_latest = grant.now.millis_since(last.arrival).max(1);
    let behind = ReadReply { records, next, millis_behind_latest, ended: false, trimmed: None };
    Ok(if local.millis_behind_latest > 0 {
        behind
    } else if Some(last.counter) >= grant.newest {
        ReadReply { next: next.max(grant.published), millis_behind_latest: 0, ended: grant.is_sealed, ..behind }
    } else {
        with_tip(leader, request, behind).await
    })
}

/// Whether this replica is a healthy follower with enough of the records to repay the further calls to the leader. It
/// reads only memory.
fn is_worthwhile(host: &HostedGroup, request: &ReadRequest) -> bool {
    let bytes_min = host.options.follower_read_bytes_min;
    let bytes_max = request.bytes_max.min(RECORD_BYTES.saturating_mul(request.records_max as u64));
    // The first read of a subscription claims its slot only when it succeeds, which a grant cannot know.
    let begins = request.subscription.is_some_and(|subscription| subscription.begins);
    if request.attempt == Attempt::Retry || begins || bytes_max < bytes_min || host.group.is_leader() {
        return false;
    }
    let shared = host.current.load();
    let is_paused = host.env.clock.monotonic() < *host.follower_reads_from.lock();
    let faults = shared.faults();
    if is_paused || faults.was_corrupt || faults.corruption.initialized() || host.log_hangs.load(Ordering::Relaxed) {
        return false;
    }
    let state = shared.state.read();
    let shard = state.shard(request.shard.stream, request.shard.shard);
    shard.is_some_and(|shard| bytes_from(&shard.extents, request.from) >= bytes_min)
}

/// Estimates a shard's bytes from `from` on. It assumes that the log entries of an extent are of equal size.
fn bytes_from(extents: &[Extent], from: Counter) -> u64 {
    let entries =
        |first: Counter, last: Counter| u128::from((last.bits() >> 16).saturating_sub(first.bits() >> 16) + 1);
    let bytes =
        extents.iter().rev().take_while(|extent| extent.last >= from).map(|&Extent { first, last, bytes, .. }| {
            (u128::from(bytes) * entries(from.max(first), last)).div_ceil(entries(first, last)) as u64
        });
    bytes.fold(0, u64::saturating_add)
}

/// Scans this replica. `None` if the leader must serve the read.
async fn scan(host: &HostedGroup, request: ReadRequest, grant: &ReadGrant) -> Option<ReadReply> {
    let (shared, no) = (host.current.load(), ShardNo(grant.shard_no));
    if !has_prefix(&shared, no, request.from, grant) {
        return None;
    }
    let scanned = tokio::time::timeout(SCAN_TIMEOUT, async {
        let permit = scan_permits::next(&host.options.scans).await?;
        Some(scan_with_permit(host, &shared, no, request, grant.now, permit).await)
    });
    match scanned.await {
        // The leader reports the gap.
        Ok(Some(Ok(_))) if cut_from(&shared, no, request.from).is_some() => None,
        // This replica may not know yet that its first records have expired or are trimmed (I11).
        Ok(Some(Ok(reply))) => {
            reply.filter(|reply| reply.records.first().is_some_and(|first| first.arrival >= grant.visible_from))
        }
        // A read from the leader can wait for memory, or shrink.
        Ok(Some(Err(NodeError::Unavailable { .. }))) => None,
        _ => {
            *host.follower_reads_from.lock() = host.env.clock.monotonic() + PAUSE;
            None
        }
    }
}

/// Whether a scan from `from` finds the granted shard's records without a gap.
///
/// The shard is found by its number, because a restored stream can have the uid of a deleted one. Restored records have
/// counters of earlier generations, so the published counter does not hide an import that is partly stored.
fn has_prefix(shared: &SharedState, no: ShardNo, from: Counter, grant: &ReadGrant) -> bool {
    let published = shared.published();
    let state = shared.state.read();
    let Some(newest) = state.shard_by_no(no).and_then(|shard| shard.newest) else { return false };
    let restored_below = Counter::new(state.generation(), 0, 0);
    let has_all_imports = newest.last >= restored_below || Some(newest.last) >= grant.newest;
    from >= restored_below || (has_all_imports && published == state.latest())
}

/// Adds the records that this replica has not applied yet. If the leader cannot, the next read starts with them.
async fn with_tip(leader: &dyn StorageNode, request: ReadRequest, behind: ReadReply) -> ReadReply {
    let rest = ReadRequest {
        from: behind.next,
        records_max: request.records_max.saturating_sub(behind.records.len()),
        bytes_max: request.bytes_max.saturating_sub(behind.records.counted_bytes()),
        wait_max: request.wait_max.min(WAIT_MIN),
        ..request
    };
    if rest.records_max == 0 || rest.bytes_max == 0 {
        return behind;
    }
    match leader.read(rest).await {
        Ok(tip) if tip.trimmed.is_some() => tip,
        // A read returns its first record even if that exceeds the limit.
        Ok(tip) if !tip.records.is_empty() && tip.records.counted_bytes() <= rest.bytes_max => {
            let lists = [behind.records, tip.records].into_iter().flat_map(Chunks::into_lists);
            ReadReply { records: Chunks::from_lists(lists.collect()), ..tip }
        }
        _ => behind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_shard::BucketId;
    use anabranch_types::Timestamp;

    #[test]
    fn a_backlog_is_the_unread_share_of_each_extent() {
        let at = |index| Counter::new(0, index, 0);
        let extent = |first, last| Extent {
            bucket: BucketId(0),
            first: at(first),
            last: at(last),
            arrival: Timestamp::EPOCH,
            bytes: 1_000,
        };
        let extents = [extent(1, 10), extent(21, 120)];
        assert_eq!([0, 6, 15, 120, 121].map(|from| bytes_from(&extents, at(from))), [2_000, 1_500, 1_000, 10, 0]);
    }
}
