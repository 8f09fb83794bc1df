//! Validates the splits and merges of a round, and computes its child shards.

use crate::catalog::Catalog;
use crate::commands::declare::encoded;
use crate::limits::{CREATED_SECONDS_MAX, STREAM_SHARDS_KEPT_MAX};
use crate::placement::place_children;
use crate::stream::StreamMap;
use crate::stream::reshard::ReshardStep;
use crate::stream::shard::{Parents, Shard, joined};
use anabranch_types::{HashKey, HashKeyRange, ShardId, Timestamp};
use std::collections::BTreeSet;

encoded! {
    #[derive(thiserror::Error)]
    pub enum StepsError {
        /// There is nothing to do.
        #[error("a round has at least one step")]
        1 => NoSteps,
        #[error("there is no shard {shard}")]
        2 => NoShard { shard: ShardId },
        /// The shard was already split or merged.
        #[error("shard {shard} is closed")]
        3 => Closed { shard: ShardId },
        #[error("shard {shard} is in two steps")]
        4 => Repeated { shard: ShardId },
        /// The split point must exceed the first hash key by more than one, and be below the last. Source: AWS's error
        /// message.
        #[error("shard {shard} of {start} to {end} cannot be split at {at}")]
        5 => HashKey {
            shard: ShardId,
            start: HashKey,
            end: HashKey,
            /// The requested split point.
            at: HashKey,
        },
        /// Only neighbours can be merged.
        #[error("shards {parent} and {adjacent} are not adjacent")]
        6 => NotAdjacent { parent: ShardId, adjacent: ShardId },
        /// The stream would have too many open shards.
        #[error("the stream would have {requested} open shards of {limit}")]
        7 => StreamShardLimit {
            /// The resulting number of open shards.
            requested: u32,
            limit: u32,
        },
        /// The stream would have too many shards, closed ones included, until some have expired.
        #[error("the stream would have {requested} shards of {limit}, closed ones included")]
        8 => KeptShardLimit {
            /// The resulting number of shards.
            requested: u32,
            limit: u32,
        },
        /// The stream's shard ids are used up.
        #[error("shard ids end at 2^31, the next is {next}")]
        9 => ShardIds { next: ShardId },
        /// The creation second does not fit a sequence number, so the proposer's clock is centuries off.
        #[error("the creation second {created_s} does not fit a sequence number: check the node's clock")]
        10 => Time { created_s: u64 },
    }
}

fn parents_of(step: &ReshardStep) -> impl Iterator<Item = ShardId> {
    let (first, second) = match *step {
        ReshardStep::Split { parent, .. } => (parent, None),
        ReshardStep::Merge { parent, adjacent } => (parent, Some(adjacent)),
    };
    std::iter::once(first).chain(second)
}

/// The net change in open shards if the steps succeed.
pub(crate) fn open_shard_delta(steps: &[ReshardStep]) -> i64 {
    let added = |step: &ReshardStep| match step {
        ReshardStep::Split { .. } => 1,
        ReshardStep::Merge { .. } => -1,
    };
    steps.iter().map(added).sum()
}

/// Checks that the shards exist, open or closed.
pub(crate) fn check_known(stream: &StreamMap, steps: &[ReshardStep]) -> Result<(), StepsError> {
    let unknown = steps.iter().flat_map(parents_of).find(|shard| stream.shard(*shard).is_none());
    unknown.map_or(Ok(()), |shard| Err(StepsError::NoShard { shard }))
}

/// Computes the children of a round that starts at `now`. The stream may then have at most `open_max` open shards.
pub(crate) fn children(
    catalog: &Catalog,
    stream: &StreamMap,
    steps: &[ReshardStep],
    now: Timestamp,
    open_max: u32,
) -> Result<Vec<Shard>, StepsError> {
    check_known(stream, steps)?;
    let parents = distinct_parents(stream, steps)?;

    let mut ranges = Vec::new();
    for step in steps {
        ranges.extend(ranges_of(stream, step)?);
    }
    let count = u32::try_from(ranges.len()).expect("two for each open shard at most");
    check_limits(stream, &parents, count, open_max)?;

    // All children get one creation second, which is higher than every parent's (I3).
    let latest = parents.iter().filter_map(|id| stream.shard(*id)).map(|parent| parent.created_s).max();
    let created_s = latest.map_or(0, |latest| latest + 1).max(now.as_secs());
    if created_s > CREATED_SECONDS_MAX {
        return Err(StepsError::Time { created_s });
    }

    let groups = place_children(catalog, stream, &parents, count);
    let children = (stream.stream.next_shard.0..).map(ShardId).zip(ranges.into_iter().zip(groups));
    let children = children.map(|(id, ((range, parents), group))| Shard {
        id,
        range,
        parents,
        group: stream.move_target(range).unwrap_or(group),
        created_s,
        opened: now,
        closed: None,
    });
    Ok(children.collect())
}

/// Returns the parents, and checks that each is open and appears once.
fn distinct_parents(stream: &StreamMap, steps: &[ReshardStep]) -> Result<BTreeSet<ShardId>, StepsError> {
    let mut parents = BTreeSet::new();
    for step in steps {
        if let ReshardStep::Merge { parent, adjacent } = *step
            && parent == adjacent
        {
            return Err(StepsError::NotAdjacent { parent, adjacent });
        }
        for shard in parents_of(step) {
            if stream.shard(shard).is_none_or(|found| !found.is_open()) {
                return Err(StepsError::Closed { shard });
            }
            if !parents.insert(shard) {
                return Err(StepsError::Repeated { shard });
            }
        }
    }
    if parents.is_empty() { Err(StepsError::NoSteps) } else { Ok(parents) }
}

/// The ranges of a step's children, the lower first.
fn ranges_of(stream: &StreamMap, step: &ReshardStep) -> Result<Vec<(HashKeyRange, Parents)>, StepsError> {
    let range = |shard| stream.shard(shard).map(|found| found.range).ok_or(StepsError::NoShard { shard });
    match *step {
        ReshardStep::Split { parent, at } => {
            let whole = range(parent)?;
            let start = whole.start();
            let end = whole.end();
            if at.0 <= start.0.saturating_add(1) || at >= end {
                return Err(StepsError::HashKey { shard: parent, start, end, at });
            }

            let halves = [(start, HashKey(at.0 - 1)), (at, end)];
            let parents = Parents::Split { parent };
            let halves = halves.map(|(start, end)| HashKeyRange::new(start, end).expect("split between its ends"));
            Ok(halves.map(|half| (half, parents)).to_vec())
        }
        ReshardStep::Merge { parent, adjacent } => {
            let merged = joined(range(parent)?, range(adjacent)?);
            let merged = merged.ok_or(StepsError::NotAdjacent { parent, adjacent })?;
            Ok(vec![(merged, Parents::Merge { parent, adjacent })])
        }
    }
}

fn check_limits(
    stream: &StreamMap,
    parents: &BTreeSet<ShardId>,
    children: u32,
    open_max: u32,
) -> Result<(), StepsError> {
    let number = |count: usize| u32::try_from(count).expect("shard ids have 31 bits");
    let open = stream.open_count() - number(parents.len()) + children;
    if open > open_max && open > stream.open_count() {
        return Err(StepsError::StreamShardLimit { requested: open, limit: open_max });
    }
    check_kept(stream, children)
}

/// Checks that the stream can keep and number this many further shards.
pub(crate) fn check_kept(stream: &StreamMap, children: u32) -> Result<(), StepsError> {
    let kept = u32::try_from(stream.shards().len()).expect("shard ids have 31 bits") + children;
    if kept > STREAM_SHARDS_KEPT_MAX {
        return Err(StepsError::KeptShardLimit { requested: kept, limit: STREAM_SHARDS_KEPT_MAX });
    }
    let next = stream.stream.next_shard;
    // The counter must itself remain a valid id.
    if next.0 >= (1 << 31) - children { Err(StepsError::ShardIds { next }) } else { Ok(()) }
}
