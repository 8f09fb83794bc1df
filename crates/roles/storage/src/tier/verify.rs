//! Serves an operator's calls: measures a stream, verifies a shard's objects, and gives a range up.
//!
//! A release uses the same [`check`].

use super::lookup::{GAP_REASON, Lookup, unreachable_error};
use super::misnamed::copy_from_other_generation;
use super::objects::{Fault, PageChunks, READ_BACK_BYTES};
use super::repair::repair;
use super::unused;
use super::upload::backlog_bytes;
use super::{Tier, TierReplica};
use anabranch_cluster::{NodeError, ShardKey, TierCall, TierReply, UnreadableRange};
use anabranch_shard::{
    LOST_RANGES_MAX, ObjectHeader, ObjectSearch, ObjectStep, Page, Source, Target, TierStep, counter_after,
    plain_chunk_bytes,
};
use anabranch_types::{Counter, StreamUid, Timestamp};
use std::ops::Range;
use std::time::Duration;

/// A call reads no further page after this time.
const VERIFY_TIME: Duration = Duration::from_secs(3);
/// Below the caller's timeout, so that its error names the tier.
const MARKER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a check waits for memory. New requests cannot take it meanwhile.
const MEMORY_WAIT: Duration = Duration::from_secs(1);
/// The pause between the two checks of a range that is to be given up. A short failure of one disk must not pass both.
const GIVE_UP_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    Verify,
    /// Makes one request for pages.
    GiveUp,
    /// Reads the records below `end`. It passes the gaps that an upload has recorded.
    Release {
        end: Counter,
    },
}

pub(crate) async fn serve(replica: TierReplica<'_>, call: TierCall) -> Result<TierReply, NodeError> {
    replica.read_barrier().await?;
    match call {
        TierCall::Measure(stream) => Ok(measure(replica, stream)),
        TierCall::Verify(stream, shard, from) => {
            let key = ShardKey { stream, shard };
            replica.unless_moved(key, verify_and_list(replica, key, from).await)
        }
        TierCall::GiveUp(stream, shard, through) => {
            let key = ShardKey { stream, shard };
            replica.unless_moved(key, give_up(replica, key, through).await)
        }
    }
}

fn measure(replica: TierReplica<'_>, stream: StreamUid) -> TierReply {
    let shared = replica.shared();
    let state = shared.state.read();
    let shards = || state.shards().filter(|shard| shard.stream == stream);
    let rows = shards().filter_map(|shard| shard.tier.as_deref());
    let mut runs = rows.flat_map(|row| row.runs().filter(|(_, numbers)| numbers.end > row.deleted));
    let is_foreign = |(cluster, _): Source| replica.tier().is_none_or(|tier| tier.owned_from(cluster).is_none());

    TierReply {
        has_borrowed: runs.any(|(run, _)| run.source.is_some_and(is_foreign)),
        bytes: shards().filter_map(|shard| Some(shard.tier.as_ref()?.bytes())).sum(),
        backlog_bytes: shards().map(|shard| backlog_bytes(&state, shard)).sum(),
        ..TierReply::default()
    }
}

/// In a wrong or emptied store every object is missing, and none of them must be given up.
pub(super) async fn confirmed_tier(replica: TierReplica<'_>) -> Result<&Tier, NodeError> {
    let marker = replica.view().and_then(|view| view.load().map.tier().map(|tier| tier.marker));
    let Some((tier, marker)) = replica.tier().zip(marker) else {
        return Err(unreachable_error("the shard's leader has no tier in its configuration"));
    };
    let late = |_| Err(format!("no response within {MARKER_TIMEOUT:?}"));
    let found = tokio::time::timeout(MARKER_TIMEOUT, tier.objects.has_marker(marker)).await.unwrap_or_else(late);
    if !found.map_err(|cause| unreachable_error(&cause))? {
        return Err(unreachable_error("the leader's store lacks the cluster's marker; see `anabranch health`"));
    }
    Ok(tier)
}

async fn verify_and_list(replica: TierReplica<'_>, key: ShardKey, from: Counter) -> Result<TierReply, NodeError> {
    let mut reply = verify(replica, key, from, Check::Verify).await?;
    if reply.next.is_none() {
        reply.unused = unused::describe(replica, key).await?;
    }
    Ok(reply)
}

/// Bypasses the cache, and includes the records that still have a local copy.
async fn verify(replica: TierReplica<'_>, key: ShardKey, from: Counter, kind: Check) -> Result<TierReply, NodeError> {
    let lookup = {
        let shared = replica.shared();
        let state = shared.state.read();
        let shard = state.shard(key.stream, key.shard).ok_or(NodeError::NoSuchShard { group: replica.id() })?;
        Lookup::of(&state, shard, state.target(shard, from, Timestamp::EPOCH))
    };
    let Some(mut lookup) = lookup else { return Ok(TierReply::default()) };
    let tier = confirmed_tier(replica).await?;
    check(replica, tier, &mut lookup, kind).await
}

/// Reads from the record of `lookup` on, for a few seconds or up to the first bad object. It repairs that object if it can.
/// An unreadable range in the reply has no local copy.
pub(super) async fn check(
    replica: TierReplica<'_>,
    tier: &Tier,
    lookup: &mut Lookup,
    kind: Check,
) -> Result<TierReply, NodeError> {
    let mut reply = TierReply::default();
    let (mut counters, reason) = match read_pages(tier, lookup, kind, &mut reply).await {
        Ok(()) => return Ok(reply),
        // The next call meets a lasting failure again.
        Err(Fault::Unreachable(_)) if reply.bytes > 0 => {
            return Ok(TierReply { next: Some(lookup.target.from), ..reply });
        }
        Err(Fault::Unreachable(cause)) => return Err(unreachable_error(&cause)),
        Err(Fault::Unreadable { counters, reason }) => (counters, reason),
    };

    let is_released =
        lookup.row.released.is_some_and(|last| lookup.target.is_reached_by(last) && counters.start <= last.counter);
    if is_released {
        counters.end = counters.end.min(counter_after(lookup.row.released));
        reply.unreadable = Some(unreadable_range(tier, lookup, counters, reason));
        reply.next = reply.unreadable.as_ref().map(|range| range.counters.end);
        return Ok(reply);
    }

    match repair(replica, tier, lookup, &reason, None).await {
        Ok((bytes, end)) => {
            tier.status.note_passed(lookup.key, counters.start);
            // The upload has read all of these records back.
            Ok(TierReply { backlog_bytes: bytes, next: Some(end.max(lookup.target.from)), ..reply })
        }
        // A verification has reported those records already.
        Err(Fault::Unreadable { counters: released, reason }) => {
            let range = UnreadableRange { counters: released, reason, is_given_up: false };
            let unreadable = matches!(kind, Check::Release { .. }).then_some(range);
            Ok(TierReply { next: Some(counters.end), unreadable, ..reply })
        }
        Err(Fault::Unreachable(cause)) => {
            let reason = format!("{reason}. Its records are still on disk, but cannot be uploaded again: {cause}");
            tier.status.note_unreadable(lookup.key, counters, &reason);
            Err(NodeError::unavailable(reason))
        }
    }
}

/// Ends where a range that was given up ends.
fn unreadable_range(tier: &Tier, lookup: &Lookup, mut counters: Range<Counter>, reason: String) -> UnreadableRange {
    let given_up_until = lookup.given_up_until(&counters);
    if given_up_until.is_none() {
        lookup.note_unreadable(tier, &counters, &reason);
    }
    counters.end = given_up_until.unwrap_or(counters.end);
    UnreadableRange { counters, reason, is_given_up: given_up_until.is_some() }
}

/// Moves the target of `lookup` past each page that is intact.
async fn read_pages(tier: &Tier, lookup: &mut Lookup, kind: Check, reply: &mut TierReply) -> Result<(), Fault> {
    let until = tier.env.clock.monotonic() + VERIFY_TIME;
    let mut previous = None;
    while let Some(mut search) = ObjectSearch::new(&lookup.row, lookup.target) {
        match &previous {
            Some(header) => drop(search.recall(header)),
            None if matches!(kind, Check::Release { .. }) => search.start_at_newest(),
            None => {}
        }
        let found = tier.objects.search(lookup.key, &lookup.row, &mut search, |_| {}).await;
        if matches!((&found, kind), (Err(Fault::Unreadable { .. }), Check::Verify | Check::GiveUp))
            && let Some(bytes) = copy_from_other_generation(tier, lookup, &search).await?
        {
            reply.backlog_bytes = bytes;
            reply.next = Some(lookup.target.from);
            return Ok(());
        }
        let header = found?;

        while let Some(page) = header.page_of(lookup.target) {
            for (page, chunks) in read_run(tier, &header, page).await? {
                tier.status.note_passed(lookup.key, page.last().counter);
                reply.bytes += chunks.iter().map(|chunk| plain_chunk_bytes(chunk.value()) as u64).sum::<u64>();
                lookup.target = Target { from: page.counters().end, ..lookup.target };
            }

            let is_done = if let Check::Release { end } = kind {
                lookup.target.from >= end
            } else {
                let gap =
                    || UnreadableRange { counters: page.counters(), reason: GAP_REASON.to_owned(), is_given_up: true };
                reply.unreadable = page.is_gap().then(gap);
                page.is_gap() || kind == Check::GiveUp
            };
            if is_done || tier.env.clock.monotonic() >= until {
                reply.next = Some(lookup.target.from);
                return Ok(());
            }
        }
        previous = Some(header);
    }
    Ok(())
}

/// The caller must drop the result before it waits again, because its memory is no longer charged.
async fn read_run(tier: &Tier, header: &ObjectHeader, first: Page) -> Result<Vec<PageChunks>, Fault> {
    let bytes: usize = header.run_from(first).iter().map(Page::list_bytes).sum();
    let _permit = tier.checks.acquire_many(bytes.min(READ_BACK_BYTES / 2) as u32).await;
    let charge = tokio::time::timeout(MEMORY_WAIT, tier.memory.charge_when_free(bytes)).await;
    let _charge = charge.ok().and_then(Result::ok).ok_or_else(|| "the request memory is exhausted".to_owned())?;
    tier.objects.run_from(header, first).await
}

/// The reply has no range if the record can be read, from the tier or from disk.
async fn give_up(replica: TierReplica<'_>, key: ShardKey, through: Counter) -> Result<TierReply, NodeError> {
    let has_record = |range: &UnreadableRange| range.counters.contains(&through);
    let Some(earlier) = verify(replica, key, through, Check::GiveUp).await?.unreadable.filter(has_record) else {
        return Ok(TierReply::default());
    };
    replica.env().sleep(GIVE_UP_PAUSE).await;
    let Some(mut range) = verify(replica, key, through, Check::GiveUp).await?.unreadable.filter(has_record) else {
        return Ok(TierReply::default());
    };

    range.counters.start = range.counters.start.max(earlier.counters.start);
    // The operator has seen no later record.
    range.counters.end = through.next();
    replica.propose(vec![TierStep::Shard(key.stream, key.shard, ObjectStep::GiveUp(range.counters.clone()))]).await?;

    let shared = replica.shared();
    let lost = shared.state.read().shard(key.stream, key.shard).and_then(|shard| shard.tier.as_ref()?.lost_at(through));
    if lost.is_none() {
        let reason =
            format!("{LOST_RANGES_MAX} separate ranges of the shard are given up already; trim the oldest ones");
        return Err(NodeError::unavailable(reason));
    }

    replica.tier().iter().for_each(|tier| tier.status.note_passed(key, through));
    let from = range.counters.start.bits();
    let until = range.counters.end.bits();
    tracing::warn!(stream_uid = %key.stream, shard = %key.shard, from, until, "an operator gave up records in the tier");
    Ok(TierReply { unreadable: Some(UnreadableRange { is_given_up: true, ..range }), ..TierReply::default() })
}
