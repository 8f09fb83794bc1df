//! Serves an operator's calls: measures a stream, verifies a shard's objects, and gives a range up.

use super::lookup::{GAP_REASON, Lookup, unreachable_error};
use super::objects::Fault;
use super::upload::backlog_bytes;
use super::{Tier, propose};
use crate::backup::PAGE_BYTES;
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, ShardKey, TierCall, TierReply, UnreadableRange};
use anabranch_shard::{LOST_RANGES_MAX, ObjectSearch, ObjectStep, Source, Target, TierStep, plain_chunk_bytes};
use anabranch_types::{Counter, StreamUid, Timestamp};
use std::time::Duration;

/// A call reads no further page after this time.
const VERIFY_TIME: Duration = Duration::from_secs(3);
/// Below the caller's timeout, so that its error names the tier.
const MARKER_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn serve(host: &HostedGroup, call: TierCall) -> Result<TierReply, NodeError> {
    host.read_barrier().await?;
    match call {
        TierCall::Measure(stream) => Ok(measure(host, stream)),
        TierCall::Verify(stream, shard, from) => {
            let key = ShardKey { stream, shard };
            host.unless_moved(key, verify(host, key, from, VERIFY_TIME).await)
        }
        TierCall::GiveUp(stream, shard, through) => {
            let key = ShardKey { stream, shard };
            host.unless_moved(key, give_up(host, key, through).await)
        }
    }
}

fn measure(host: &HostedGroup, stream: StreamUid) -> TierReply {
    let shared = host.current.load();
    let state = shared.state.read();
    let shards = || state.shards().filter(|shard| shard.stream == stream);
    let rows = shards().filter_map(|shard| shard.tier.as_deref());
    let mut runs = rows.flat_map(|row| row.runs().filter(|(_, numbers)| numbers.end > row.deleted));
    let is_foreign =
        |(cluster, _): Source| host.options.tier.as_ref().is_none_or(|tier| tier.owned_from(cluster).is_none());
    TierReply {
        has_borrowed: runs.any(|(run, _)| run.source.is_some_and(is_foreign)),
        bytes: shards().filter_map(|shard| Some(shard.tier.as_ref()?.bytes())).sum(),
        backlog_bytes: shards().map(|shard| backlog_bytes(&state, shard)).sum(),
        ..TierReply::default()
    }
}

/// In a wrong or emptied store every object is missing, and none of them must be given up.
pub(super) async fn confirmed_tier(host: &HostedGroup) -> Result<&Tier, NodeError> {
    let marker = host.options.view.as_ref().and_then(|view| view.load().map.tier().map(|tier| tier.marker));
    let Some((tier, marker)) = host.options.tier.as_deref().zip(marker) else {
        return Err(unreachable_error("the shard's leader has no tier in its configuration"));
    };
    let late = |_| Err(format!("no response within {MARKER_TIMEOUT:?}"));
    let found = tokio::time::timeout(MARKER_TIMEOUT, tier.objects.has_marker(marker)).await.unwrap_or_else(late);
    if !found.map_err(|cause| unreachable_error(&cause))? {
        return Err(unreachable_error("the leader's store lacks the cluster's marker; see `anabranch health`"));
    }
    Ok(tier)
}

/// Bypasses the cache, and includes the records that still have a local copy.
async fn verify(host: &HostedGroup, key: ShardKey, from: Counter, time: Duration) -> Result<TierReply, NodeError> {
    let lookup = {
        let shared = host.current.load();
        let state = shared.state.read();
        let shard = state.shard(key.stream, key.shard).ok_or(NodeError::NoSuchShard { group: host.id() })?;
        Lookup::of(&state, shard, state.target(shard, from, Timestamp::EPOCH))
    };
    let mut reply = TierReply::default();
    let Some(mut lookup) = lookup else { return Ok(reply) };
    let tier = confirmed_tier(host).await?;
    let _charge =
        tier.memory.charge(PAGE_BYTES).map_err(|spent| NodeError::Unavailable { reason: spent.to_string() })?;
    match read_pages(tier, &mut lookup, host.env.clock.monotonic() + time, &mut reply).await {
        Ok(()) => {}
        Err(Fault::Unreachable(cause)) => return Err(unreachable_error(&cause)),
        Err(Fault::Unreadable { mut counters, reason }) => {
            let given_up_until = lookup.given_up_until(&counters);
            if given_up_until.is_none() {
                lookup.note_unreadable(tier, &counters, &reason);
            }
            counters.end = given_up_until.unwrap_or(counters.end);
            reply.next = Some(counters.end);
            reply.unreadable = Some(UnreadableRange { counters, reason, is_given_up: given_up_until.is_some() });
        }
    }
    Ok(reply)
}

/// Moves the target of `lookup` past each page that is intact.
async fn read_pages(tier: &Tier, lookup: &mut Lookup, until: Duration, reply: &mut TierReply) -> Result<(), Fault> {
    let mut previous = None;
    while let Some(mut search) = ObjectSearch::new(&lookup.row, lookup.target) {
        if let Some(header) = &previous {
            search.recall(header);
        }
        let header = tier.objects.search(lookup.key, &lookup.row, &mut search, |_| {}).await?;
        while let Some(page) = header.page_of(lookup.target) {
            for (page, chunks) in tier.objects.run_from(&header, page).await? {
                tier.status.note_passed(lookup.key, page.last().counter);
                reply.bytes += chunks.iter().map(|chunk| plain_chunk_bytes(chunk.value()) as u64).sum::<u64>();
                lookup.target = Target { from: page.counters().end, ..lookup.target };
            }
            let gap =
                || UnreadableRange { counters: page.counters(), reason: GAP_REASON.to_owned(), is_given_up: true };
            reply.unreadable = page.is_gap().then(gap);
            if page.is_gap() || tier.env.clock.monotonic() >= until {
                reply.next = Some(lookup.target.from);
                return Ok(());
            }
        }
        previous = Some(header);
    }
    Ok(())
}

/// The reply has no range if the record can be read.
async fn give_up(host: &HostedGroup, key: ShardKey, through: Counter) -> Result<TierReply, NodeError> {
    let found = verify(host, key, through, Duration::ZERO).await?.unreadable;
    let Some(mut range) = found.filter(|range| range.counters.contains(&through)) else {
        return Ok(TierReply::default());
    };
    // The operator has seen no later record.
    range.counters.end = through.next();
    propose(host, vec![TierStep::Shard(key.stream, key.shard, ObjectStep::GiveUp(range.counters.clone()))]).await?;
    let shared = host.current.load();
    let lost = shared.state.read().shard(key.stream, key.shard).and_then(|shard| shard.tier.as_ref()?.lost_at(through));
    if lost.is_none() {
        let reason =
            format!("{LOST_RANGES_MAX} separate ranges of the shard are given up already; trim the oldest ones");
        return Err(NodeError::Unavailable { reason });
    }
    host.options.tier.iter().for_each(|tier| tier.status.note_passed(key, through));
    let (from, until) = (range.counters.start.bits(), range.counters.end.bits());
    tracing::warn!(stream_uid = %key.stream, shard = %key.shard, from, until, "an operator gave up records in the tier");
    Ok(TierReply { unreadable: Some(UnreadableRange { is_given_up: true, ..range }), ..TierReply::default() })
}
