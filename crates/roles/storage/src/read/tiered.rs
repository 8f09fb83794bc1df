//! Reads the records whose local copy was released, one page of the tier at a time.

use super::collected::Collected;
use super::{MEMORY_PAUSE, ReadBudget, SCAN_MAX, ScanLimit, ScanProgress, Stopped};
use super::{collect_chunk, empty_reply, read_own_copy, replicas, shard_no};
use crate::hosted_group::HostedGroup;
use crate::shared_state::SharedState;
use crate::tier::Lookup;
use anabranch_cluster::{NodeError, ReadReply, ReadRequest};
use anabranch_runtime::blocking;
use anabranch_shard::{ChunkKey, ShardNo};
use anabranch_types::{Counter, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// Like [`super::read_replica`], on the leader and from wherever the records are. It waits for the tier for at most
/// `fetch_wait`.
pub(crate) async fn read_any_copy(
    host: &HostedGroup,
    request: ReadRequest,
    fetch_wait: Duration,
) -> Result<ReadReply, NodeError> {
    let shared = host.current.load();
    let no = shard_no(host, &shared, &request)?;
    let reply = read_somewhere(host, &shared, no, request, &ReadBudget::LongPoll, fetch_wait).await;
    host.unless_moved(request.shard, reply)
}

/// Reads from the tier, from this replica, or else from another one.
pub(super) async fn read_somewhere(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
    budget: &ReadBudget,
    fetch_wait: Duration,
) -> Result<ReadReply, NodeError> {
    // Boxed, so that local reads stay small.
    if is_released(shared, no, request.from)
        && let Some(reply) = Box::pin(read(host, shared, no, request, fetch_wait)).await?
    {
        return Ok(reply);
    }
    let own = read_own_copy(host, shared, no, request, budget).await;
    replicas::or_other_copy(host, request, own).await
}

/// Whether a local scan from `from` would miss a visible record. It must be checked after the scan too, because a
/// dropped or rewritten bucket only looks empty.
pub(super) fn is_released(shared: &SharedState, no: ShardNo, from: Counter) -> bool {
    let state = shared.state.read();
    state.shard_by_no(no).is_some_and(|shard| state.released_target(shard, from, Timestamp::EPOCH).is_some())
}

/// Only a planted bug turns the check of [`is_released`] off.
#[cfg(not(feature = "planted-bugs"))]
pub(super) fn checks_releases(_: &HostedGroup) -> bool {
    true
}

#[cfg(feature = "planted-bugs")]
pub(super) fn checks_releases(host: &HostedGroup) -> bool {
    use anabranch_runtime::planted::{Bug, is_planted};
    !is_planted(if host.group.is_leader() { Bug::ScansReleasedBucket } else { Bug::FollowerSkipsTier })
}

/// `None` if the read starts at local records. A failure of the tier is not one of this replica, so this must not run
/// inside [`HostedGroup::read_store`].
async fn read(
    host: &HostedGroup,
    shared: &SharedState,
    no: ShardNo,
    request: ReadRequest,
    wait: Duration,
) -> Result<Option<ReadReply>, NodeError> {
    let Some(lookup) = Lookup::released(shared, request.shard, request.from, Timestamp::EPOCH) else { return Ok(None) };
    let fetched = lookup.page(host, request.records_max > 1, wait).await?;
    let published = shared.published();
    // Records may have expired during the wait.
    let plan = shared.state.read().read_plan(no, request.from).ok_or(NodeError::NoSuchShard { group: host.id() })?;
    let memory = host.options.memory.clone();
    let caller = Arc::new(());
    let until = host.env.clock.monotonic() + SCAN_MAX;
    let limit = ScanLimit { clock: Arc::clone(&host.env.clock), until, caller: Arc::downgrade(&caller) };
    let copy = move || {
        let records = Collected::new(&memory);
        let mut found = ScanProgress { limit: &limit, records, taken: (0, 0), passed: plan.from, stopped: None };
        let flow = fetched.chunks.iter().filter(|chunk| chunk.last() >= plan.from).try_for_each(|chunk| {
            let key = ChunkKey { shard: no, last: chunk.last(), arrival: chunk.arrival() }.encode();
            collect_chunk(&plan, &request, published, &key, chunk.value(), &mut found)
        });
        let records = found.records.finish();
        let next = if flow.is_continue() {
            fetched.page.counters().end.max(plan.from)
        } else {
            records.last().map_or(found.passed, |record| record.counter.next())
        };
        (records, next, found.stopped)
    };
    let (records, next, stopped) =
        blocking(copy).await.map_err(|error| NodeError::Unknown { reason: error.to_string() })?;
    match stopped.filter(|_| records.is_empty()) {
        Some(Stopped::NoMemory(_)) => {
            host.env.sleep(MEMORY_PAUSE.min(wait)).await;
            return Err(NodeError::fetching());
        }
        Some(Stopped::Corrupt(reason)) => return Err(NodeError::unreadable_object(&reason)),
        Some(Stopped::Full | Stopped::Late) | None => {}
    }
    Ok(Some(match empty_reply(shared, no, next) {
        Some(tip) => ReadReply { records, ..tip },
        None => {
            let behind = records.last().map_or(0, |record| host.env.now().millis_since(record.arrival));
            ReadReply { records, next, millis_behind_latest: behind.max(1), ended: false, trimmed: None }
        }
    }))
}
