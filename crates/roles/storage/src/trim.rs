//! The leader's part of a trim: it finds each shard's cut, and logs the cuts that the catalog has committed.

use crate::error::{corrupt, store_failed};
use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use crate::locate::locate;
use crate::queues::expiry::Undelivered;
use crate::tier::{FETCH_WAIT, Lookup};
use anabranch_cluster::{NodeError, ReadStart, ShardKey, TrimCall, TrimStep};
use anabranch_memory::Share;
use anabranch_shard::{ChunkKey, Extent, Shard, ShardCut, ShardNo, StoredChunk, Trim, plain_chunk_bytes};
use anabranch_store::{Direction, Family, Store, StoreError};
use anabranch_types::{Counter, RecordMark, Timestamp};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

const AWAIT_CHECKS: u32 = 50;
const AWAIT_PAUSE: Duration = Duration::from_millis(20);
/// How long a trim waits for each of its counts: the bytes that extents lose, and the records that queues lose.
const COUNT_TIME: Duration = Duration::from_secs(1);

pub(crate) async fn serve(host: &HostedGroup, call: TrimCall) -> Result<Option<RecordMark>, NodeError> {
    let key = ShardKey { stream: call.stream, shard: call.shard };
    let found = match call.step {
        TrimStep::FindBelow(counter) => find_below(host, key, counter).await,
        TrimStep::FindBefore(time) => {
            find_below(host, key, locate(host, key, ReadStart::AtTimestamp(time)).await?).await
        }
        TrimStep::Await(counter) => await_cut(host, key, counter).await,
    };
    host.unless_moved(key, found)
}

fn shard_of(host: &LocalReplica, key: ShardKey) -> Result<Shard, NodeError> {
    let shard = host.shared().state.read().shard(key.stream, key.shard).cloned();
    shard.ok_or(NodeError::NoSuchShard { group: host.id() })
}

async fn find_below(host: &HostedGroup, key: ShardKey, below: Counter) -> Result<Option<RecordMark>, NodeError> {
    host.read_barrier().await?;
    crate::tier::extension::before_read(host.for_tier(), key, Counter::ZERO).await?;
    last_below(host, key, below, None).await
}

/// The shard's last record below `below`. It takes two seeks under `permit`, or the page of the tier that a read from
/// `below` starts with.
pub(crate) async fn last_below(
    host: &LocalReplica,
    key: ShardKey,
    below: Counter,
    permit: Option<Share>,
) -> Result<Option<RecordMark>, NodeError> {
    let local = find_local_below(host, key, below, permit).await?;
    // Check this after the local search, to which a bucket that is released meanwhile looks empty.
    let released = shard_of(host, key)?.released();
    if let Some(lookup) = Lookup::released(&host.shared(), key, below, Timestamp::EPOCH) {
        return lookup.record_below(host.for_tier(), below, FETCH_WAIT).await;
    }
    let candidates = local.into_iter().chain(released).filter(|last| last.counter < below);
    Ok(candidates.max_by_key(|last| last.counter))
}

async fn find_local_below(
    host: &LocalReplica,
    key: ShardKey,
    below: Counter,
    permit: Option<Share>,
) -> Result<Option<RecordMark>, NodeError> {
    let shared = host.shared();
    if shared.state.read().unindexed_buckets().next().is_some() {
        return Err(NodeError::unavailable(format!("group {} is still indexing its records", host.id())));
    }

    let below = below.min(shared.published());
    let shard = shard_of(host, key)?;
    let whole = shard.extents.iter().rfind(|extent| extent.last < below);
    let whole = whole.map(|extent| RecordMark { counter: extent.last, arrival: extent.arrival });
    let Some(&extent) = shard.extents.iter().find(|extent| extent.first < below && below <= extent.last) else {
        return Ok(whole);
    };

    let store = Arc::clone(&shared.store);
    let search = move || {
        let _permit = permit;
        let chunk_in = |counters, direction| end_chunk(&*store, (extent.bucket.0, shard.no), counters, direction);
        let divided = chunk_in(below..Counter::END, Direction::Ascending)?.filter(|chunk| chunk.first() < below);
        let last = divided.or(chunk_in(extent.first..below, Direction::Descending)?);
        Ok(last.map(|chunk| RecordMark { counter: chunk.last().min(below.previous()), arrival: chunk.arrival() }))
    };
    Ok(host.read_store(&shared, search).await?.or(whole))
}

/// The first chunk in `direction` whose last record is in `counters`. A dropped bucket has none.
pub(crate) fn end_chunk(
    store: &dyn Store,
    (bucket, shard): (u32, ShardNo),
    counters: Range<Counter>,
    direction: Direction,
) -> Result<Option<StoredChunk>, NodeError> {
    let [from, to] = [counters.start, counters.end].map(|counter| ChunkKey::seek(shard, counter));
    let mut found = None;
    let scanned = store.scan(Family::Bucket(bucket), &from, &to, direction, &mut |key, value| {
        found = Some(StoredChunk::of_entry(key, value));
        ControlFlow::Break(())
    });
    match scanned {
        Ok(()) | Err(StoreError::UnknownBucket { .. }) => found.transpose().map_err(corrupt),
        Err(error) => Err(store_failed(error)),
    }
}

async fn await_cut(host: &HostedGroup, key: ShardKey, last: Counter) -> Result<Option<RecordMark>, NodeError> {
    host.read_barrier().await?;
    for _ in 0..AWAIT_CHECKS {
        if shard_of(host, key)?.kept_from() > last {
            break;
        }
        wake_if_due(host);
        host.env().sleep(AWAIT_PAUSE).await;
    }
    Ok(shard_of(host, key)?.cut)
}

fn is_due(host: &HostedGroup) -> bool {
    let wanted = host.view().map_or(0, |view| view.load().map.erasure().last_trim);
    wanted > host.shared().state.read().last_trim() && host.coordination().is_err() && host.is_leader()
}

/// Has the tick task call [`catch_up`] now.
pub(crate) fn wake_if_due(host: &HostedGroup) {
    if is_due(host) {
        host.erasure().trim_due.notify_one();
    }
}

/// Logs the catalog's latest trim, if this replica leads and the group lacks it.
pub(crate) async fn catch_up(host: &HostedGroup) -> Result<(), NodeError> {
    let Some(view) = host.view().filter(|_| is_due(host)) else { return Ok(()) };
    let view = view.load();
    // The state then has every shard that the view has a cut for.
    host.read_barrier().await?;

    let shared = host.shared();
    let new_cut = |shard: &Shard| {
        let cut = *view.map.stream(shard.stream)?.stream.cuts.get(&shard.epoch.shard)?;
        (cut.counter >= shard.kept_from()).then_some(cut)
    };
    let shards: Vec<_> =
        shared.state.read().shards().filter_map(|shard| new_cut(shard).map(|cut| (shard.clone(), cut))).collect();

    let store = Arc::clone(&shared.store);
    let clock = Arc::clone(&host.env().clock);
    let measure = move || {
        let until = clock.monotonic() + COUNT_TIME;
        let cuts = shards.into_iter().map(|(shard, last)| {
            let divided = shard.extents.iter().find(|extent| (extent.first..extent.last).contains(&last.counter));
            let is_late = || clock.monotonic() >= until;
            let bytes = divided.map_or(0, |extent| lost_bytes(&*store, shard.no, extent, last.counter.next(), is_late));
            ShardCut { stream: shard.stream, shard: shard.epoch.shard, last, bytes }
        });
        Ok(cuts.collect())
    };
    let trim = Trim { number: view.map.erasure().last_trim, cuts: host.read_store(&shared, measure).await? };

    let undelivered = Undelivered::count_trimmed(host.for_queues(), new_cut, COUNT_TIME).await;
    host.propose(trim.encode()).await?;
    undelivered.report(host.for_queues());
    Ok(())
}

/// The bytes of `extent` below `kept_from`. What cannot be read in time counts with its compressed size.
fn lost_bytes(
    store: &dyn Store,
    shard: ShardNo,
    extent: &Extent,
    kept_from: Counter,
    is_late: impl Fn() -> bool,
) -> u64 {
    let key = |counter| ChunkKey::seek(shard, counter).to_vec();
    let bytes_from = |chunk: &StoredChunk, from| {
        chunk.clone().starting_at(from).ok().flatten().map_or(0, |rest| plain_chunk_bytes(&rest.into_value()) as u64)
    };

    let mut bytes = 0;
    let mut next = extent.first;
    let family = Family::Bucket(extent.bucket.0);
    // Corrupt records must not prevent their own removal.
    let _ = store.scan(family, &key(next), &ChunkKey::end_of(shard), Direction::Ascending, &mut |key, value| {
        let Ok(chunk) = StoredChunk::of_entry(key, value) else { return ControlFlow::Break(()) };
        bytes += bytes_from(&chunk, extent.first).saturating_sub(bytes_from(&chunk, kept_from));
        next = chunk.last().next();
        if next >= kept_from || is_late() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });

    let unread = Vec::from_iter((next < kept_from).then(|| key(next)..key(kept_from)));
    bytes + store.range_bytes(extent.bucket.0, &unread).into_iter().flatten().sum::<u64>()
}
