//! Invariants of pending reshards.

use super::{Violation, ensure, lineage, streams};
use crate::catalog::Catalog;
use crate::commands::{Ending, shards_after};
use crate::limits::{RECENT_RESHARD_CALLS_MAX, SCALINGS_PER_DAY};
use crate::stream::reshard::Round;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{ShardId, Timestamp};
use std::collections::BTreeMap;

pub(super) fn check(catalog: &Catalog, stream: &StreamMap) -> Result<(), Violation> {
    let uid = stream.stream.uid;
    let pending = stream.stream.retention_changes.pending.is_some();
    let status = stream.stream.status;
    let busy = stream.round().is_some() || stream.scaling().is_some();
    let status_matches = match status {
        StreamStatus::Creating | StreamStatus::Active => !busy && !pending,
        // Never both, because each starts only on an active stream.
        StreamStatus::Updating => busy != pending,
        StreamStatus::Deleting => !(busy && pending),
    };
    ensure(status_matches, "a stream is updating while it is resharded or its retention changed", || {
        format!("stream {uid} is {status:?}")
    })?;

    history(stream)?;
    moves(catalog, stream)?;
    stream.round().map_or(Ok(()), |round| committable(catalog, stream, round))
}

fn history(stream: &StreamMap) -> Result<(), Violation> {
    let Some(history) = stream.history() else { return Ok(()) };
    let recent = history.recent.len();
    let scaled = history.scaled.len();
    ensure(
        recent <= RECENT_RESHARD_CALLS_MAX && scaled <= SCALINGS_PER_DAY && history.scaled.is_sorted(),
        "recent reshards are bounded and sorted",
        || format!("stream {}: {recent} calls, scaled at {:?}", stream.stream.uid, history.scaled),
    )?;
    ensure(history.scaling.is_none_or(|scaling| scaling.target > 0), "a scaling target is at least one shard", || {
        format!("stream {}", stream.stream.uid)
    })
}

fn moves(catalog: &Catalog, stream: &StreamMap) -> Result<(), Violation> {
    let moves = stream.moves();
    let is_sorted = moves.is_sorted_by(|one, next| one.0.end() < next.0.start());
    let has_groups =
        moves.iter().all(|(_, group)| catalog.map.group(*group).is_some() && catalog.map.is_data_group(*group));
    ensure(
        is_sorted && has_groups && (moves.is_empty() || stream.scaling().is_some()),
        "a rebalance in progress moves disjoint ranges to data groups",
        || format!("stream {}: {moves:?}", stream.stream.uid),
    )
}

/// Checks that committing the round would keep the invariants of streams.
fn committable(catalog: &Catalog, stream: &StreamMap, round: &Round) -> Result<(), Violation> {
    let uid = stream.stream.uid;
    ensure(round.id <= stream.stream.version, "a round's id is at most the stream's version", || {
        format!("stream {uid}: round {} at {}", round.id, stream.stream.version)
    })?;

    let parents = round.parents();
    let is_open = |id: &ShardId| stream.shard(*id).is_some_and(|parent| parent.is_open());
    ensure(parents.iter().all(is_open), "the parents of a round are open", || format!("stream {uid}: {parents:?}"))?;

    let last = stream.shards().last().map(|shard| shard.id);
    let has_new_children =
        round.children.iter().all(|child| child.parents.parent().is_some() && child.is_open() && Some(child.id) > last);
    ensure(has_new_children && !parents.is_empty(), "a round has open children with parents and new ids", || {
        format!("stream {uid}: {:?}", round.children)
    })?;

    let opened = stream.shards().iter().map(|shard| shard.opened);
    let at = opened.fold(Timestamp::EPOCH, Timestamp::max);
    let ending = |parent: ShardId| {
        let epoch = stream.shard(parent)?.epoch();
        Some((parent, Ending { epoch, closed: at }))
    };
    let endings: BTreeMap<ShardId, Ending> = parents.into_iter().filter_map(ending).collect();
    let committed = stream.with_shards(shards_after(stream, round, &endings, at));
    streams::shards(catalog, &committed)?;
    streams::tiling(&committed)?;
    lineage::check(&committed)
}
