//! Plans UpdateShardCount as rounds of disjoint splits and merges.
//!
//! Each round is a pure function of the open ranges and the target. docs/internals/design/resharding.md explains why.

use crate::stream::reshard::ReshardStep;
use crate::stream::shard::Shard;
use anabranch_types::HashKey;
use std::num::NonZeroU32;

/// An existing border within this many hash keys of a target border is kept. Source: a stream created with n shards, at
/// most 20,000, has borders up to n keys off, and a user's own midpoint is a few keys off.
const BORDER_SLACK: u128 = 1 << 16;

/// The next round of splits and merges towards `target` equal ranges. Empty once the target is reached. `open` must be
/// the open shards in range order.
///
/// The final widths differ by at most one hash key, or by less than 2^17 where a nearby border was kept. At most
/// ceil(log2 a) + ceil(log2 b) rounds are needed, where a is the most target ranges that overlap one shard, and b the
/// most shards that overlap one target range. Running only part of a round is safe, but takes more rounds.
pub fn scaling_steps<'a>(open: impl Iterator<Item = &'a Shard>, target: NonZeroU32) -> Vec<ReshardStep> {
    let open: Vec<&Shard> = open.collect();
    let wanted = wanted_borders(&open, target);
    let mut steps = Vec::new();
    // The previous shard, if it lies within one target range and is not in a step yet.
    let mut settled: Option<&Shard> = None;
    for shard in open {
        let inside = borders_inside(&wanted, shard);
        if let Some(middle) = inside.get(inside.len() / 2) {
            steps.push(ReshardStep::Split { parent: shard.id, at: HashKey(*middle) });
            settled = None;
            continue;
        }
        let is_wanted = wanted.binary_search(&shard.range.start().0).is_ok();
        match settled.filter(|_| !is_wanted) {
            Some(lower) => {
                steps.push(ReshardStep::Merge { parent: lower.id, adjacent: shard.id });
                settled = None;
            }
            None => settled = Some(shard),
        }
    }
    steps
}

/// How many shards all rounds towards `target` create: two for each new border, and one for each that is removed.
pub(crate) fn scaling_children<'a>(open: impl Iterator<Item = &'a Shard>, target: NonZeroU32) -> u32 {
    let open: Vec<&Shard> = open.collect();
    let wanted = wanted_borders(&open, target);
    let splits: usize = open.iter().map(|shard| borders_inside(&wanted, shard).len()).sum();
    let merges = open.iter().skip(1).filter(|shard| wanted.binary_search(&shard.range.start().0).is_err()).count();
    u32::try_from(2 * splits + merges).expect("the open shards and the target are bounded")
}

/// The sorted start keys of the target ranges after the first. Each is a nearby existing border, or else the exact one.
fn wanted_borders(open: &[&Shard], target: NonZeroU32) -> Vec<u128> {
    let starts: Vec<u128> = open.iter().skip(1).map(|shard| shard.range.start().0).collect();
    exact_borders(target).map(|exact| nearest(&starts, exact).unwrap_or(exact)).collect()
}

/// i * 2^128 / n, rounded down, for i from 1 to n - 1.
fn exact_borders(count: NonZeroU32) -> impl Iterator<Item = u128> {
    let count = u128::from(count.get());
    // Solves 2^128 = width * count + rest in 128 bits. A width of 2^128 is never used.
    let rest = (u128::MAX % count + 1) % count;
    let width = u128::MAX / count + u128::from(rest == 0 && count > 1);
    (1..count).map(move |nth| nth * width + nth * rest / count)
}

/// The element of the sorted `starts` that is nearest to `exact`, within the slack. Ties go to the lower one.
fn nearest(starts: &[u128], exact: u128) -> Option<u128> {
    let place = starts.partition_point(|start| *start < exact);
    let neighbours = [place.checked_sub(1), Some(place)].into_iter().flatten().filter_map(|place| starts.get(place));
    let near = neighbours.filter(|start| start.abs_diff(exact) <= BORDER_SLACK);
    near.min_by_key(|start| start.abs_diff(exact)).copied()
}

/// The borders that cut the shard's range.
fn borders_inside<'a>(wanted: &'a [u128], shard: &Shard) -> &'a [u128] {
    let first = wanted.partition_point(|border| *border <= shard.range.start().0);
    let end = wanted.partition_point(|border| *border <= shard.range.end().0);
    &wanted[first..end]
}
