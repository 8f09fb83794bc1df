//! Tests of the scaling rules.

mod skewed_load;

use super::*;
use crate::shard_load::{Cut, HeaviestKey, LoadRate};
use proptest::prelude::*;
use std::num::NonZeroU32;

const DAY: Duration = Duration::from_secs(24 * 3_600);
const BOUNDS: ShardBounds = ShardBounds { least: 4, most: 10_240 };

/// A steady load of `per_mille` of a shard's capacity, measured for `measured_for`.
fn load(per_mille: u64, measured_for: Duration) -> ShardLoad {
    let rate = LoadRate { bytes_per_second: 0, records_per_second: per_mille };
    ShardLoad { short: rate, long: rate, quiet_for: Duration::ZERO, ..ShardLoad::idle(measured_for) }
}

fn cut_at(load: ShardLoad, at: u128, below_per_mille: u32) -> ShardLoad {
    ShardLoad { cut: Some(Cut { at: HashKey(at), below_per_mille }), ..load }
}

/// Shards with equal ranges and these loads.
fn stream(loads: &[ShardLoad], open_for: Duration) -> Vec<OpenShard> {
    let count = NonZeroU32::new(loads.len() as u32).expect("a shard");
    let shards = (0..).map(ShardId).zip(HashKeyRange::tiles(count)).zip(loads);
    shards
        .map(|((id, range), load)| OpenShard { id, range, open_for, limits: ShardLimits::default(), load: Some(*load) })
        .collect()
}

fn split_at(shard: u32, at: u128) -> ShardChange {
    ShardChange::Split { shard: ShardId(shard), at: HashKey(at) }
}

#[test]
fn a_full_shard_is_split_at_the_median_of_its_load_after_some_seconds() {
    let second = |per_mille, seconds| {
        let full = cut_at(load(per_mille, Duration::from_secs(seconds)), (1 << 126) + 77, 480);
        plan(&stream(&[load(10, DAY), full, load(10, DAY), load(10, DAY)], DAY), BOUNDS).steps
    };
    assert_eq!(second(1_400, 4), [], "a short burst");
    assert_eq!(second(1_400, 5), [split_at(1, (1 << 126) + 77)]);
    assert_eq!(second(700, 59), [], "half full, but not for long");
    assert_eq!(second(700, 60), [split_at(1, (1 << 126) + 77)]);
    assert_eq!(second(499, 86_400), []);
}

#[test]
fn all_full_shards_are_split_at_once_and_the_hottest_first() {
    let full = |per_mille| cut_at(load(per_mille, DAY), 0, 500);
    let shards = stream(&[full(1_100), full(3_000), full(2_000), full(1_500)], DAY);
    let split: Vec<_> = plan(&shards, BOUNDS).steps;
    assert_eq!(split.len(), 4);
    assert!(matches!(split[0], ShardChange::Split { shard: ShardId(1), .. }), "{split:?}");
    let two_left = ShardBounds { most: 6, ..BOUNDS };
    let hottest = plan(&shards, two_left).steps;
    assert_eq!(hottest, split[..2]);
    assert_eq!(plan(&shards, ShardBounds { most: 4, ..BOUNDS }).steps, []);
    assert_eq!(plan(&shards, ShardBounds { most: 3, ..BOUNDS }).steps, []);
}

#[test]
fn a_hot_key_is_reported_and_causes_no_useless_split() {
    let of_one_key = |cut, per_mille| {
        let heaviest = Some(HeaviestKey { key: HashKey(9), per_mille });
        let full = ShardLoad { heaviest, cut, ..load(2_000, DAY) };
        plan(&stream(&[full, load(0, DAY), load(0, DAY), load(0, DAY)], DAY), BOUNDS)
    };
    let expected = HotKey { shard: ShardId(0), key: HashKey(9), per_mille: 2_000 };
    assert_eq!(of_one_key(None, 1_000), Plan { steps: Vec::new(), hot_keys: vec![expected] });
    // The other keys have almost no load.
    let cut_of = |at, below_per_mille| Some(Cut { at: HashKey(at), below_per_mille });
    let useless = of_one_key(cut_of(10, 970), 970);
    assert_eq!((useless.steps.len(), useless.hot_keys.len()), (0, 1));
    // The other keys have a third of the load. They are split off, and the key stays hot.
    let of_use = of_one_key(cut_of(10, 660), 660);
    assert_eq!((of_use.steps, of_use.hot_keys.len()), (vec![split_at(0, 10)], 1));
    // With 40 % of the load, the key fits one shard.
    assert_eq!(of_one_key(cut_of(10, 400), 400).hot_keys, []);
}

#[test]
fn a_key_that_was_sampled_once_is_not_hot_at_any_load() {
    let heaviest = Some(HeaviestKey { key: HashKey(9), per_mille: 7 });
    assert_eq!(stream(&[ShardLoad { heaviest, ..load(500_000, DAY) }], DAY)[0].hot_key(), None);
}

#[test]
fn idle_neighbours_are_merged_after_a_day_down_to_the_minimum() {
    let idle = [ShardLoad::idle(DAY); 7];
    let merge = |lower, upper| ShardChange::Merge { lower: ShardId(lower), upper: ShardId(upper) };
    assert_eq!(plan(&stream(&idle, DAY), BOUNDS).steps, [merge(0, 1), merge(2, 3), merge(4, 5)]);
    assert_eq!(plan(&stream(&idle[..5], DAY), BOUNDS).steps, [merge(0, 1)]);
    assert_eq!(plan(&stream(&idle[..4], DAY), BOUNDS).steps, []);
    let almost = DAY - Duration::from_secs(1);
    assert_eq!(plan(&stream(&idle, almost), BOUNDS).steps, [], "just opened");
    assert_eq!(
        plan(&stream(&[ShardLoad::idle(almost); 7], DAY), BOUNDS).steps,
        [],
        "a new leader has not measured for long enough"
    );
    let mut one_is_busy = idle;
    one_is_busy[1].quiet_for = almost;
    assert_eq!(plan(&stream(&one_is_busy, DAY), BOUNDS).steps, [merge(2, 3), merge(4, 5)]);
    let mut shards = stream(&idle, DAY);
    shards.iter_mut().for_each(|shard| shard.load = None);
    assert_eq!(plan(&shards, BOUNDS), Plan::default(), "shards with unknown load are not merged");
}

#[test]
fn a_stream_with_too_few_shards_gets_them_without_any_load() {
    let mut shards = stream(&[ShardLoad::idle(Duration::ZERO)], Duration::ZERO);
    assert_eq!(plan(&shards, BOUNDS).steps, [split_at(0, 1 << 127)]);
    shards = stream(&[ShardLoad::idle(DAY); 3], DAY);
    assert_eq!(plan(&shards, BOUNDS).steps.len(), 1);
    let warm = ShardBounds { least: 100, most: 10_240 };
    assert_eq!(plan(&shards, warm).steps.len(), 3);
    assert_eq!(plan(&stream(&[ShardLoad::idle(DAY); 99], DAY), warm).steps.len(), 1);
}

#[test]
fn a_few_stray_records_do_not_decide_where_a_shard_is_cut() {
    let only = |per_mille| plan(&stream(&[cut_at(load(per_mille, DAY), 77, 500)], DAY), BOUNDS).steps;
    assert_eq!(only(124), [split_at(0, 1 << 127)]);
    assert_eq!(only(125), [split_at(0, 77)]);
}

#[test]
fn a_shard_is_hot_by_the_limits_of_its_stream() {
    let is_hot = |records_per_second: u64, limit: u64| {
        let write_records_per_second = std::num::NonZeroU64::new(limit).expect("above 0");
        let limits = ShardLimits { write_records_per_second, ..ShardLimits::default() };
        let short = LoadRate { bytes_per_second: 0, records_per_second };
        let range = HashKeyRange::new(HashKey(0), HashKey(9)).expect("in order");
        let load = Some(ShardLoad { short, ..ShardLoad::idle(DAY) });
        OpenShard { id: ShardId(0), range, open_for: DAY, limits, load }.is_hot()
    };
    assert_eq!([is_hot(5_000, 1_000), is_hot(5_000, 20_000), is_hot(100, 100)], [true, false, true]);
}

#[test]
fn a_range_of_three_keys_stays_whole() {
    let full = cut_at(load(5_000, DAY), 5, 500);
    let of = |start, end| OpenShard {
        id: ShardId(0),
        range: HashKeyRange::new(HashKey(start), HashKey(end)).expect("in order"),
        open_for: DAY,
        limits: ShardLimits::default(),
        load: Some(full),
    };
    assert_eq!(splits(&[of(4, 6)], 9), []);
    assert_eq!(splits(&[of(4, 7)], 9), [split_at(0, 6)]);
}

proptest! {
    /// Every plan satisfies the catalog's preconditions and the bounds.
    #[test]
    fn every_plan_can_be_carried_out(
        shards in prop::collection::vec(
            (0u64..3_000, 0u64..200_000, 0u64..200_000, any::<u128>(), 0u32..=1_000, any::<bool>()), 1..80,
        ),
        least in 1u32..120, spare in 0u32..60,
    ) {
        let loads: Vec<ShardLoad> = shards.iter().map(|&(per_mille, measured, quiet, at, below, _)| {
            let measured = Duration::from_secs(measured);
            let quiet_for = Duration::from_secs(quiet).min(measured);
            ShardLoad { quiet_for, ..cut_at(load(per_mille, measured), at, below) }
        }).collect();
        let mut open = stream(&loads, DAY);
        for (shard, (.., is_reported)) in open.iter_mut().zip(&shards) {
            shard.load = shard.load.filter(|_| *is_reported);
        }
        let bounds = ShardBounds { least, most: least + spare };
        let steps = plan(&open, bounds).steps;
        prop_assert!(steps.len() <= STEPS_MAX);
        let mut seen = std::collections::BTreeSet::new();
        let mut count = open.len() as i64;
        for step in steps {
            match step {
                ShardChange::Split { shard, at } => {
                    let range = open[shard.0 as usize].range;
                    prop_assert!(at.0 > range.start().0 + 1 && at < range.end());
                    prop_assert!(seen.insert(shard));
                    count += 1;
                    prop_assert!(count <= i64::from(bounds.most));
                }
                ShardChange::Merge { lower, upper } => {
                    prop_assert_eq!(lower.0 + 1, upper.0);
                    prop_assert!(seen.insert(lower) && seen.insert(upper));
                    count -= 1;
                    prop_assert!(count >= i64::from(bounds.least));
                }
            }
        }
    }
}
