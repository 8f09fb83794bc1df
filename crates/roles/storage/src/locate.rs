//! Finds the counter at which a LATEST or AT_TIMESTAMP iterator begins.

use crate::error::corrupt;
use crate::local_replica::LocalReplica;
use crate::read::{read_any_copy, run_search, scan_permits};
use crate::tier::{FETCH_WAIT, Lookup};
use anabranch_cluster::{Attempt, NodeError, ReadRequest, ReadStart, ShardKey};
use anabranch_shard::{ChunkKey, ShardNo, TimeSearch};
use anabranch_types::{Counter, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// The highest arrival time of a chunk key.
const NEVER: Timestamp = Timestamp::from_millis((1 << 48) - 1);

pub(crate) async fn locate(replica: &LocalReplica, shard: ShardKey, start: ReadStart) -> Result<Counter, NodeError> {
    locate_within(replica, shard, start, FETCH_WAIT).await
}

/// Like [`locate`], but waits for the tier for at most `fetch_wait`.
pub(crate) async fn locate_within(
    replica: &LocalReplica,
    shard: ShardKey,
    start: ReadStart,
    fetch_wait: Duration,
) -> Result<Counter, NodeError> {
    let found = async {
        let local = find(replica, shard, start).await?;
        // This follows the local search, which takes a bucket for empty if it is released meanwhile.
        let ReadStart::AtTimestamp(at) = start else { return Ok(local) };
        match Lookup::released(&replica.shared(), shard, Counter::ZERO, at) {
            // A result at the cut of a trim is lower, and lets the reader see that gap.
            Some(lookup) if !is_cut(replica, shard, local) => lookup.counter(replica.for_tier(), fetch_wait).await,
            Some(_) | None => Ok(local),
        }
    };
    replica.unless_moved(shard, found.await)
}

fn is_cut(replica: &LocalReplica, key: ShardKey, counter: Counter) -> bool {
    replica.shared().state.read().shard(key.stream, key.shard).is_some_and(|shard| counter < shard.kept_from())
}

async fn find(replica: &LocalReplica, shard: ShardKey, start: ReadStart) -> Result<Counter, NodeError> {
    let no_such_shard = || NodeError::NoSuchShard { group: replica.id() };
    // LATEST must lie after everything acknowledged before this call.
    replica.read_barrier().await?;
    let from = if matches!(start, ReadStart::Latest) { Counter::END } else { Counter::ZERO };
    crate::tier::extension::before_read(replica.for_tier(), shard, from).await?;
    let shared = replica.shared();
    let published = shared.published();
    let (no, search) = {
        let state = shared.state.read();
        let shard = state.shard(shard.stream, shard.shard).ok_or_else(no_such_shard)?;
        match start {
            ReadStart::Latest => return Ok(state.latest()),
            ReadStart::AtTimestamp(at) => (shard.no, state.time_search(shard.no, at).ok_or_else(no_such_shard)?),
        }
    };
    let busy = || NodeError::unavailable("the disk is busy with other reads");
    let permit = scan_permits::next(&replica.options().scans).await.ok_or_else(busy)?;
    let store = Arc::clone(&shared.store);
    // Dropped with this future, which signals the detached search to stop.
    let caller = Arc::new(());
    let waiting = Arc::downgrade(&caller);
    let mut own = search.clone();
    let scan = move || {
        let _permit = permit;
        run_search(&*store, &mut own, &waiting).map(|()| own.result())
    };
    let found = match replica.read_store(&shared, scan).await {
        Err(NodeError::Corrupt { .. }) => search_any_copy(replica, (shard, no), search, published).await?,
        found => found?,
    };
    // The search may have missed a record that is being applied. Do not skip past it.
    Ok(found.min(published))
}

/// Runs `search` with reads, which find an intact copy. Corrupt records count as recent enough unless a later record
/// is too old. The result can therefore lie at corrupt records, but never skips those that the reader may want.
async fn search_any_copy(
    replica: &LocalReplica,
    (shard, no): (ShardKey, ShardNo),
    mut search: TimeSearch,
    published: Counter,
) -> Result<Counter, NodeError> {
    let group = replica.id();
    let wait_max = Duration::ZERO;
    let attempt = Attempt::First;
    while let Some(step) = search.probe() {
        let mut from = step.start;
        let mut key = None;
        while from < published {
            let request =
                ReadRequest { group, shard, from, records_max: 1, bytes_max: 1, wait_max, subscription: None, attempt };
            from = match read_any_copy(replica, request, FETCH_WAIT).await {
                Ok(reply) => {
                    let Some(record) = reply.records.first() else {
                        from = reply.next;
                        continue;
                    };
                    // A shard's records in one log entry share their arrival time.
                    let last = Counter::from_bits(record.counter.bits() | 0xffff).expect("it still has 63 bits");
                    key = Some(ChunkKey { shard: no, last, arrival: record.arrival });
                    break;
                }
                Err(NodeError::CorruptRecords { next, .. }) => {
                    key = Some(ChunkKey { shard: no, last: next, arrival: NEVER });
                    next
                }
                Err(error) => return Err(error),
            };
        }
        let key = key.map(|key| key.encode());
        let found = search.found(key.as_ref().map(|key| &key[..]));
        found.map_err(corrupt)?;
    }
    Ok(search.result())
}
