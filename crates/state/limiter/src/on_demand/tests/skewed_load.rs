//! Simulates a stream of four shards under a Zipf load, with the real meters, budgets and rules, in steps of 100 ms.

use super::*;
use crate::{LoadMeter, ShardBudget, ShardLimits};
use anabranch_types::Monotonic;

/// The number of keys. The nth has 1/n of the first key's load.
const KEYS: usize = 1_000;
/// The total rate. The first key gets 801 records a second, which fits one shard.
const RECORDS_PER_SECOND: f64 = 6_000.0;
const TICK: Duration = Duration::from_millis(100);
/// Throttling has ended after this long without a throttled record.
const CALM: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(300);

struct Shard {
    id: ShardId,
    range: HashKeyRange,
    opened: Monotonic,
    budget: ShardBudget,
    meter: LoadMeter,
}

impl Shard {
    fn open(id: u32, range: HashKeyRange, now: Monotonic) -> Self {
        let (budget, meter) =
            (ShardBudget::new(&ShardLimits::default(), now), LoadMeter::new(id.into(), ShardLimits::default(), now));
        Shard { id: ShardId(id), range, opened: now, budget, meter }
    }
}

/// The cost of scaling until throttling ended.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Growth {
    seconds: u64,
    /// The number of changes to the shard map.
    rounds: u32,
    /// The open shards when throttling ended.
    shards: usize,
    throttled: u64,
    /// Throttled records in each second.
    throttled_by_second: Vec<u64>,
}

fn hash_of(key: usize) -> HashKey {
    let mut mixed = (key as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    mixed ^= mixed >> 64;
    mixed = mixed.wrapping_mul(0xda94_2042_e4dd_58b5_2545_f491_4f6c_dd1d);
    HashKey(mixed ^ (mixed >> 64))
}

/// Runs the simulation. `choose` picks the split point from a shard's range and the planned point.
fn grow(choose: fn(HashKeyRange, HashKey) -> HashKey) -> Growth {
    let all: f64 = (1..=KEYS).map(|nth| 1.0 / nth as f64).sum();
    let mut due = vec![0.0f64; KEYS];
    let tiles = HashKeyRange::tiles(NonZeroU32::new(4).expect("4 > 0"));
    let mut shards: Vec<Shard> = (0..).zip(tiles).map(|(id, range)| Shard::open(id, range, Monotonic::ZERO)).collect();
    let (mut next, mut now, mut last_throttled) = (4, Monotonic::ZERO, Monotonic::ZERO);
    let mut growth = Growth { seconds: 0, rounds: 0, shards: 4, throttled: 0, throttled_by_second: Vec::new() };
    while now - last_throttled < CALM {
        assert!(now.since_start() < TIMEOUT, "throttling never ends: {growth:?}");
        for (nth, due) in due.iter_mut().enumerate() {
            *due += RECORDS_PER_SECOND / all / (nth + 1) as f64 * TICK.as_secs_f64();
            let key = hash_of(nth);
            let place = shards.partition_point(|shard| shard.range.end() < key);
            for _ in 0..due.trunc() as u64 {
                let throttled = shards[place].budget.admit_write(200, 1, now).is_err();
                shards[place].meter.note(key, 200, throttled, now);
                if throttled {
                    growth.throttled += 1;
                    last_throttled = now;
                    growth.seconds = now.since_start().as_secs();
                    growth.throttled_by_second.resize(growth.seconds as usize + 1, 0);
                    growth.throttled_by_second[growth.seconds as usize] += 1;
                }
            }
            *due = due.fract();
        }
        now += TICK;
        if now.since_start().subsec_millis() == 0 {
            let open: Vec<OpenShard> = shards.iter_mut().map(|shard| seen(shard, now)).collect();
            let steps = plan(&open, BOUNDS).steps;
            growth.rounds += u32::from(!steps.is_empty());
            for step in steps {
                let ShardChange::Split { shard, at } = step else { panic!("{step:?} within minutes") };
                let place = shards.iter().position(|open| open.id == shard).expect("open");
                let range = shards[place].range;
                let at = choose(range, at);
                let lower = HashKeyRange::new(range.start(), HashKey(at.0 - 1)).expect("not empty");
                let upper = HashKeyRange::new(at, range.end()).expect("not empty");
                let children = [Shard::open(next, lower, now), Shard::open(next + 1, upper, now)];
                drop(shards.splice(place..=place, children));
                next += 2;
            }
            // Shards opened after throttling ended do not count.
            if now - last_throttled <= Duration::from_secs(1) {
                growth.shards = shards.len();
            }
        }
    }
    growth
}

fn seen(shard: &mut Shard, now: Monotonic) -> OpenShard {
    let (id, range, open_for) = (shard.id, shard.range, now - shard.opened);
    OpenShard { id, range, open_for, limits: ShardLimits::default(), load: Some(shard.meter.load(now)) }
}

#[test]
fn throttling_ends_sooner_when_shards_are_split_at_the_median_of_their_load() {
    let median = grow(|_, at| at);
    let midpoint = grow(|range, _| HashKey(range.start().0 + (range.end().0 - range.start().0).div_ceil(2)));
    println!("at the median of the load: {median:?}");
    println!("at the middle of the range: {midpoint:?}");
    assert!(median.seconds <= midpoint.seconds && median.shards <= midpoint.shards, "{median:?}, {midpoint:?}");
    assert!(median.throttled <= midpoint.throttled, "{median:?}, {midpoint:?}");
    assert!(median.seconds <= 60 && median.shards <= 24, "{median:?}");
}
