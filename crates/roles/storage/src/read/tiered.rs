//! Reads the records whose local copy was released.

use super::own_copy::{count_throttled, grant_for, read_own_copy};
use super::scan::{Found, Scan, ScanLimit, Stopped, within};
use super::{empty_reply, replicas, shard_no};
use crate::error::unknown;
use crate::local_replica::LocalReplica;
use crate::shared_state::SharedState;
use crate::tier::{FetchedPage, Lookup, Need};
use anabranch_cluster::{NodeError, ReadReply, ReadRequest};
use anabranch_runtime::{MOMENT, blocking};
use anabranch_shard::{ChunkKey, Page, ShardNo};
use anabranch_types::{Counter, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// The assumed size of a record until a read has one. It is low, because a read can fetch more but cannot undo a fetch.
const RECORD_BYTES: u64 = 256;
/// An estimated age may be too low by this much, or by the age divided by [`AGE_ERROR_DIVISOR`].
const AGE_ERROR_MS: u64 = 5_000;
const AGE_ERROR_DIVISOR: u64 = 100;

/// Like [`super::read_replica`], on the leader and from wherever the records are. It waits for the tier for at most
/// `fetch_wait`.
pub(crate) async fn read_any_copy(
    replica: &LocalReplica,
    request: ReadRequest,
    fetch_wait: Duration,
) -> Result<ReadReply, NodeError> {
    if crate::tier::extension::must_wait(replica.for_tier(), request.shard, request.from) {
        return Err(NodeError::fetching());
    }
    let shared = replica.shared();
    let no = shard_no(replica, &shared, &request)?;
    let reply = read_somewhere(replica, &shared, no, request, fetch_wait).await.inspect_err(count_throttled);
    replica.unless_moved(request.shard, reply)
}

/// Reads from the tier, from this replica, or else from another one.
pub(super) async fn read_somewhere(
    replica: &LocalReplica,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
    fetch_wait: Duration,
) -> Result<ReadReply, NodeError> {
    // Boxed, so that local reads stay small.
    if is_released(shared, no, request.from)
        && let Some(reply) = Box::pin(read(replica, shared, no, request, fetch_wait)).await?
    {
        return Ok(reply);
    }
    let own = read_own_copy(replica, shared, no, request).await;
    replicas::or_other_copy(replica, request, own).await
}

/// Whether a local scan from `from` would miss a visible record. It must be checked after the scan too, because a
/// dropped or rewritten bucket only looks empty.
pub(super) fn is_released(shared: &SharedState, no: ShardNo, from: Counter) -> bool {
    let state = shared.state.read();
    state.shard_by_no(no).is_some_and(|shard| state.released_target(shard, from, Timestamp::EPOCH).is_some())
}

/// Only a planted bug turns the check of [`is_released`] off.
#[cfg(not(feature = "planted-bugs"))]
pub(super) fn checks_releases(_: &LocalReplica) -> bool {
    true
}

#[cfg(feature = "planted-bugs")]
pub(super) fn checks_releases(replica: &LocalReplica) -> bool {
    use anabranch_runtime::planted::{Bug, is_planted};
    !is_planted(if replica.is_leader() { Bug::ScansReleasedBucket } else { Bug::FollowerSkipsTier })
}

/// `None` if the read starts at local records. A failure of the tier is not one of this replica, so this must not run
/// inside [`LocalReplica::read_store`].
async fn read(
    replica: &LocalReplica,
    shared: &SharedState,
    no: ShardNo,
    request: ReadRequest,
    wait: Duration,
) -> Result<Option<ReadReply>, NodeError> {
    let lookup = |from| Lookup::released(shared, request.shard, from, Timestamp::EPOCH);
    let now = || replica.monotonic();
    let Some(first) = lookup(request.from) else { return Ok(None) };
    let ends_at = now() + wait;
    if request.is_for_lag()
        && let Some(age) =
            estimate_age(&first.page(replica.for_tier(), Need::Bounds, wait).await?.page, replica.env().now())
    {
        let records = Default::default();
        return Ok(Some(ReadReply {
            records,
            next: request.from,
            millis_behind_latest: age,
            ended: false,
            trimmed: None,
        }));
    }

    let grant = grant_for(replica, &request);
    let mut copied = Copied { found: Found::new(&grant, request.from), is_whole: true };
    let mut fetched =
        first.page(replica.for_tier(), need(&request, &copied.found, wait), ends_at.saturating_sub(now())).await?;
    // It waits for more pages too, because KCL pauses between its calls and needs full responses.
    let ends_at = ends_at.min(now() + MOMENT);
    let request = within(&grant, request);
    loop {
        copied = copied.add(replica, shared, no, request, fetched).await?;
        let found = &copied.found;
        let has_room = copied.is_whole && found.count < request.records_max && found.bytes < request.bytes_max.max(1);
        let Some(more) = lookup(found.passed).filter(|_| has_room) else { break };
        let wait = ends_at.saturating_sub(now());
        // The next read reports a failure.
        let Ok(page) = more.page(replica.for_tier(), need(&request, found, wait), wait).await else { break };
        fetched = page;
    }

    let Found { records, passed, stopped, count, .. } = copied.found;
    let records = records.finish(stopped.is_some() && count < request.records_max);
    let next = records.last().filter(|_| !copied.is_whole).map_or(passed, |record| record.counter.next());
    match stopped.filter(|_| records.is_empty()) {
        Some(Stopped::NoMemory(spent)) => return Err(spent.into()),
        Some(Stopped::Corrupt(reason)) => return Err(NodeError::unreadable_object(&reason)),
        Some(Stopped::Full | Stopped::Late) | None => {}
    }
    Ok(Some(match empty_reply(shared, no, next) {
        Some(tip) => ReadReply { records, ..tip },
        None => {
            let behind = records.last().map_or(0, |record| replica.env().now().millis_since(record.arrival));
            ReadReply { records, next, millis_behind_latest: behind.max(1), ended: false, trimmed: None }
        }
    }))
}

/// The age of the page's records in milliseconds, if they are about equally old. Lag is measured every few seconds, at
/// checkpoints whose pages a replay has left.
fn estimate_age(page: &Page, now: Timestamp) -> Option<u64> {
    let age = now.millis_since(page.last().arrival).max(1);
    let error = page.last().arrival.millis_since(page.previous?.arrival);
    (error <= AGE_ERROR_MS.max(age / AGE_ERROR_DIVISOR)).then_some(age)
}

/// What a read needs of its next page, by the records and bytes that it has taken.
fn need(request: &ReadRequest, &Found { count, bytes, .. }: &Found, wait: Duration) -> Need {
    if request.records_max <= 1 {
        return Need::Record;
    }
    if wait.is_zero() {
        // A fetch could only serve a later call, and the cache may not keep much until then.
        return if count == 0 { Need::Replay(0) } else { Need::Cached };
    }
    let record_bytes = bytes.checked_div(count as u64).unwrap_or(RECORD_BYTES);
    let by_count = record_bytes.saturating_mul((request.records_max - count) as u64);
    Need::Replay(by_count.min(request.bytes_max - bytes) as usize)
}

/// A read between two pages.
struct Copied {
    found: Found,
    /// Whether no record of the last page was left out.
    is_whole: bool,
}

impl Copied {
    async fn add(
        self,
        replica: &LocalReplica,
        shared: &SharedState,
        no: ShardNo,
        request: ReadRequest,
        fetched: Arc<FetchedPage>,
    ) -> Result<Self, NodeError> {
        let published = shared.published();
        // Records may have expired during the wait.
        let plan = shared
            .state
            .read()
            .read_plan(no, self.found.passed)
            .ok_or(NodeError::NoSuchShard { group: replica.id() })?;
        let caller = Arc::new(());
        let limit = ScanLimit::new(Arc::clone(&replica.env().clock), Arc::downgrade(&caller));
        let from = plan.from;
        let scan = Scan { plan, request, published, limit };
        let mut found = Found { passed: from, stopped: None, ..self.found };

        let copy = move || {
            let flow = fetched.chunks.iter().filter(|chunk| chunk.last() >= from).try_for_each(|chunk| {
                let key = ChunkKey { shard: no, last: chunk.last(), arrival: chunk.arrival() }.encode();
                scan.collect_chunk(&key, chunk.value(), &mut found)
            });
            let is_whole = flow.is_continue();
            if is_whole {
                fetched.pass();
                found.passed = fetched.end.max(from);
            }
            Copied { found, is_whole }
        };
        blocking(copy).await.map_err(unknown)
    }
}
