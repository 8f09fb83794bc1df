//! Finds the counter at which a reader begins.

use crate::error::corrupt;
use crate::local_replica::LocalReplica;
use crate::read::{permits_for, read_any_copy, run_search, scan_permits};
use crate::tier::extension::before_read;
use crate::tier::{FETCH_WAIT, Lookup};
use crate::trim::last_below;
use anabranch_cluster::{Attempt, Cause, NodeError, ReadRequest, ReadStart, ShardKey};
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
    let found = match start {
        ReadStart::Latest => latest(replica, shard, Counter::END).await,
        ReadStart::AtTimestamp(at) => first_since(replica, shard, at, fetch_wait).await,
        ReadStart::Resume { next, unread_from } => Box::pin(resume(replica, shard, next, unread_from)).await,
    };
    replica.unless_moved(shard, found)
}

/// A counter after everything acknowledged before this call. Waits until the records at `from` can be read.
async fn latest(replica: &LocalReplica, key: ShardKey, from: Counter) -> Result<Counter, NodeError> {
    replica.read_barrier().await?;
    before_read(replica.for_tier(), key, from).await?;
    let shared = replica.shared();
    let state = shared.state.read();
    state.shard(key.stream, key.shard).map(|_| state.latest()).ok_or(NodeError::NoSuchShard { group: replica.id() })
}

/// Arrival times never decrease within a shard, so the last record below `next` shows whether any of them is unread.
async fn resume(
    replica: &LocalReplica,
    key: ShardKey,
    next: Counter,
    unread_from: Timestamp,
) -> Result<Counter, NodeError> {
    let next = next.min(latest(replica, key, next).await?);
    let may_skip = replica.shared().state.read().shard(key.stream, key.shard).is_some_and(|shard| {
        next > shard.kept_from() && shard.newest.is_some_and(|newest| newest.arrival >= unread_from)
    });
    if !may_skip {
        return Ok(next);
    }

    let permit = scan_permits::next(permits_for(replica, next), key.stream).await.ok_or_else(busy)?;
    let needs_search = match last_below(replica, key, next, Some(permit)).await {
        Ok(last) => last.is_some_and(|last| last.arrival >= unread_from),
        // A corrupt record must not stop a reader that has passed it.
        Err(NodeError::Corrupt { .. }) => false,
        // The search by time also works in a group that has no index yet.
        Err(NodeError::Unavailable(Cause::Other(_))) => true,
        Err(error) => return Err(error),
    };
    if needs_search { Ok(first_since(replica, key, unread_from, FETCH_WAIT).await?.min(next)) } else { Ok(next) }
}

async fn first_since(
    replica: &LocalReplica,
    shard: ShardKey,
    at: Timestamp,
    fetch_wait: Duration,
) -> Result<Counter, NodeError> {
    let local = find_local(replica, shard, at).await?;
    // Check this after the local search, to which a bucket that is released meanwhile looks empty.
    match Lookup::released(&replica.shared(), shard, Counter::ZERO, at) {
        // A result at the cut of a trim is lower, and lets the reader see that gap.
        Some(lookup) if !is_cut(replica, shard, local) => lookup.counter(replica.for_tier(), fetch_wait).await,
        Some(_) | None => Ok(local),
    }
}

fn busy() -> NodeError {
    NodeError::unavailable("the disk is busy with other reads")
}

fn is_cut(replica: &LocalReplica, key: ShardKey, counter: Counter) -> bool {
    replica.shared().state.read().shard(key.stream, key.shard).is_some_and(|shard| counter < shard.kept_from())
}

async fn find_local(replica: &LocalReplica, shard: ShardKey, at: Timestamp) -> Result<Counter, NodeError> {
    let no_such_shard = || NodeError::NoSuchShard { group: replica.id() };
    replica.read_barrier().await?;
    before_read(replica.for_tier(), shard, Counter::ZERO).await?;

    let shared = replica.shared();
    let published = shared.published();
    let (no, search) = {
        let state = shared.state.read();
        let shard = state.shard(shard.stream, shard.shard).ok_or_else(no_such_shard)?;
        (shard.no, state.time_search(shard.no, at).ok_or_else(no_such_shard)?)
    };

    let permit = scan_permits::next(&replica.options().scans, shard.stream).await.ok_or_else(busy)?;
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
            let request = ReadRequest {
                group,
                shard,
                from,
                records_max: 1,
                bytes_max: 1,
                wait_max,
                subscription: None,
                attempt,
                confirmation: None,
            };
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
