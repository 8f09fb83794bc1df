//! Finds twins among the target's shards, and plans the splits and merges that create the missing ones.
//!
//! Plans depend only on hash key ranges. For a child, that repeats the source's own step. The same rules lay out the
//! first shards, and those whose parents have expired.

use crate::stream::{Range, Shards};
use anabranch_types::HashKeyRange;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

/// The target's shards that are twins, and whether each is completely written.
pub(crate) type Twins = BTreeMap<String, bool>;

#[derive(Debug)]
pub(crate) enum Step<'a> {
    Split(&'a str, u128),
    Merge(&'a str, &'a str),
}

/// The shard count for CreateStream. Uneven ranges are split from one shard.
pub(crate) fn initial_count(source: &Shards) -> u32 {
    let roots = source.values().filter(|shard| !shard.parents.iter().any(|parent| source.contains_key(parent)));
    let starts: BTreeSet<u128> = roots.map(|shard| shard.hash_keys.0).collect();
    let count = NonZeroU32::new(starts.len() as u32).unwrap_or(NonZeroU32::MIN);
    if HashKeyRange::tiles(count).iter().map(|tile| tile.start().0).eq(starts) { count.get() } else { 1 }
}

/// The oldest shard of this range that is newer than all twins that overlap it. With a stale state, it may be closed.
pub(crate) fn find<'a>(target: &'a Shards, twins: &Twins, range: Range) -> Option<&'a String> {
    let overlapping = target.iter().rev().filter(|(_, shard)| shard.hash_keys.overlaps(range));
    let unused = overlapping.take_while(|(id, _)| !twins.contains_key(*id));
    unused.filter(|(_, shard)| shard.hash_keys == range).map(|(id, _)| id).min()
}

/// The listed shards from which a twin descends.
pub(crate) fn ancestors(target: &Shards, is_twin: impl Fn(&String) -> bool) -> BTreeSet<&String> {
    let mut ancestors = BTreeSet::new();
    for (id, shard) in target.iter().rev() {
        if is_twin(id) || ancestors.contains(id) {
            ancestors.extend(shard.parents.iter().filter(|parent| target.contains_key(*parent)));
        }
    }
    ancestors
}

/// The next step towards shards of the `wanted` ranges. It never closes a twin that is still being written.
pub(crate) fn plan<'a>(target: &'a Shards, twins: &Twins, wanted: &[Range]) -> Option<Step<'a>> {
    wanted.iter().find_map(|range| {
        let open = target.iter().filter(|(_, shard)| shard.ending.is_none() && shard.hash_keys.overlaps(*range));
        let mut open: Vec<_> = open.map(|(id, shard)| (id.as_str(), shard.hash_keys)).collect();
        open.sort_by_key(|(_, keys)| keys.0);
        match open[..] {
            _ if open.iter().any(|(id, _)| twins.get(*id) == Some(&false)) => None,
            [] => None,
            [(id, Range(start, end))] => {
                let bounds = wanted.iter().flat_map(|range| [range.0, range.1.wrapping_add(1)]);
                let cuts: BTreeSet<u128> = bounds.filter(|key| start < *key && *key <= end).collect();
                // The median keeps the lineage shallow. Without a cut, the shard is an older twin of the same range.
                Some(Step::Split(id, cuts.iter().nth(cuts.len() / 2).copied().unwrap_or(start.midpoint(end))))
            }
            [(left, _), (right, _), ..] => Some(Step::Merge(left, right)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::Shard;
    use anabranch_runtime::{Random, SeededRandom};

    fn add(shards: &mut Shards, hash_keys: Range) {
        shards.insert(format!("{:06}", shards.len()), Shard { hash_keys, parents: Vec::new(), ending: None });
    }

    fn after(before: &Shards, step: Step<'_>) -> Shards {
        let mut shards = before.clone();
        let (closed, children) = match step {
            Step::Split(id, at) => {
                ([id, id], vec![Range(before[id].hash_keys.0, at - 1), Range(at, before[id].hash_keys.1)])
            }
            Step::Merge(left, right) => {
                assert_eq!(before[left].hash_keys.1 + 1, before[right].hash_keys.0);
                ([left, right], vec![Range(before[left].hash_keys.0, before[right].hash_keys.1)])
            }
        };
        closed.into_iter().for_each(|id| shards.get_mut(id).unwrap().ending = Some(String::new()));
        children.into_iter().for_each(|range| add(&mut shards, range));
        shards
    }

    #[test]
    fn any_layout_is_reached_from_any_other_without_closing_an_unfinished_twin() {
        for seed in 0..100 {
            let (random, mut target, mut twins) = (SeededRandom::new(seed), Shards::new(), Twins::new());
            add(&mut target, Range(0, u128::MAX));
            for _ in 0..3 {
                let cuts = (1..8_u128).filter(|_| random.u64() & 1 == 0).map(|eighth| eighth << 125);
                let cuts: Vec<u128> = [0].into_iter().chain(cuts).chain([0]).collect();
                let mut wanted: Vec<_> = cuts.windows(2).map(|pair| Range(pair[0], pair[1].wrapping_sub(1))).collect();
                for _ in 0..30 {
                    wanted.retain(|range| {
                        find(&target, &twins, *range).map(|id| twins.insert(id.clone(), false)).is_none()
                    });
                    let Some(step) = plan(&target, &twins, &wanted) else { break };
                    target = after(&target, step);
                }
                assert!(wanted.is_empty(), "{seed}");
                assert!(twins.iter().all(|(id, done)| *done == target[id].ending.is_some()), "{seed}");
                twins.values_mut().for_each(|done| *done = true);
            }
        }
    }
}
