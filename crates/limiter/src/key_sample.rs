//! A small sample of the hash keys that a shard was written to lately.
//!
//! Each record is in it with a chance in proportion to its weight, and what is older counts less. So
//! the sample's median is that of the load, whatever part of the range the keys are in, and a key that
//! has half of the load has half of the sample: buckets of the range would show neither. With 128 keys
//! the median is within 9 % of the load's in nineteen cases of twenty.
//!
//! How: weighted sampling without replacement (Efraimidis and Spirakis, 2006) with forward decay
//! (Cormode and others, 2009). Each record draws a rank, and the lowest ranks stay.

use crate::shard_load::{Cut, HeaviestKey};
use anabranch_types::HashKey;
use std::time::Duration;

/// Keys of a full sample: 4 KiB.
const KEYS_MAX: usize = 128;
/// Fewer keys say nothing. A shard that is full of records of 1 MiB gets so many in some seconds.
const KEYS_MIN: usize = 12;
/// What is so much older counts 1/e.
const DECAY_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
struct Sampled {
    rank: f64,
    key: HashKey,
}

/// Hash keys by their load. Takes memory with the first record.
#[derive(Debug, Clone)]
pub(crate) struct KeySample {
    /// In the order of their ranks.
    kept: Vec<Sampled>,
    /// xorshift64; never 0.
    rng_state: u64,
}

impl KeySample {
    /// An empty sample; `seed` decides its draws.
    pub fn new(seed: u64) -> Self {
        // Of a small number the generator's first draws are small as well.
        let mixed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        KeySample { kept: Vec::new(), rng_state: mixed | 1 }
    }

    /// A record of `weight`, at least 1, that came `now`. Times may not go back by much: an earlier one
    /// counts as older.
    pub fn add(&mut self, key: HashKey, weight: u64, now: Duration) {
        let fresh = now.as_secs_f64() / DECAY_TIME.as_secs_f64();
        let rank = (-self.draw().ln()).ln() - (weight.max(1) as f64).ln() - fresh;
        if self.kept.len() == KEYS_MAX {
            if self.kept[KEYS_MAX - 1].rank <= rank {
                return;
            }
            self.kept.pop();
        }
        let place = self.kept.partition_point(|kept| kept.rank < rank);
        self.kept.insert(place, Sampled { rank, key });
    }

    /// Forgets all keys and the memory that they take.
    pub fn clear(&mut self) {
        self.kept = Vec::new();
    }

    /// Where the load is cut most evenly, and its heaviest key. None while it has too few keys; no cut
    /// either when all are the same.
    pub fn shape(&self) -> (Option<Cut>, Option<HeaviestKey>) {
        if self.kept.len() < KEYS_MIN {
            return (None, None);
        }
        let mut keys: Vec<HashKey> = self.kept.iter().map(|sampled| sampled.key).collect();
        keys.sort_unstable();
        (cut(&keys), heaviest(&keys))
    }

    /// A number drawn evenly from between 0 and 1, both excluded.
    fn draw(&mut self) -> f64 {
        self.rng_state ^= self.rng_state << 13;
        self.rng_state ^= self.rng_state >> 7;
        self.rng_state ^= self.rng_state << 17;
        // 52 bits and a half: neither end can come out.
        ((self.rng_state >> 12) as f64 + 0.5) / (1u64 << 52) as f64
    }
}

fn per_mille(part: usize, whole: usize) -> u32 {
    u32::try_from(part * 1_000 / whole).expect("the part does not exceed the whole")
}

/// Between two different keys, in the middle of what lies between them: the sample knows of nothing
/// there.
fn cut(keys: &[HashKey]) -> Option<Cut> {
    let places = (1..keys.len()).filter(|place| keys[place - 1] < keys[*place]);
    let middle = places.min_by_key(|place| (2 * place).abs_diff(keys.len()))?;
    let (lower, upper) = (keys[middle - 1].0, keys[middle].0);
    let at = HashKey(lower + (upper - lower).div_ceil(2));
    Some(Cut { at, below_per_mille: per_mille(middle, keys.len()) })
}

fn heaviest(keys: &[HashKey]) -> Option<HeaviestKey> {
    let runs = keys.chunk_by(|one, other| one == other);
    let longest = runs.max_by_key(|run| run.len())?;
    Some(HeaviestKey { key: longest[0], per_mille: per_mille(longest.len(), keys.len()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Spreads numbers over the hash key space, as MD5 does with texts.
    fn hashed(number: u64) -> HashKey {
        let mut mixed = u128::from(number).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        mixed ^= mixed >> 61;
        HashKey(mixed.wrapping_mul(0xda94_2042_e4dd_58b5_2545_f491_4f6c_dd1d))
    }

    #[test]
    fn one_key_alone_is_no_place_to_cut() {
        let mut sample = KeySample::new(7);
        for nth in 0..KEYS_MIN as u64 {
            assert_eq!(sample.shape(), (None, None), "after {nth} records");
            sample.add(HashKey(5), 100, Duration::from_millis(nth));
        }
        assert_eq!(sample.shape(), (None, Some(HeaviestKey { key: HashKey(5), per_mille: 1_000 })));
    }

    #[test]
    fn a_heavy_key_among_many_has_its_part_of_the_sample() {
        let mut sample = KeySample::new(7);
        for nth in 0..20_000 {
            let key = if nth % 5 < 3 { HashKey(1 << 100) } else { hashed(nth) };
            sample.add(key, 100, Duration::from_micros(nth * 500));
        }
        let heaviest = sample.shape().1.expect("full");
        assert_eq!(heaviest.key, HashKey(1 << 100));
        assert!((450..750).contains(&heaviest.per_mille), "{heaviest:?} of 600");
    }

    #[test]
    fn a_key_of_few_large_records_weighs_what_its_bytes_do() {
        let mut sample = KeySample::new(7);
        for nth in 0..10_000 {
            let (key, weight) = if nth % 100 == 0 { (HashKey(9), 99_000) } else { (hashed(nth), 1_000) };
            sample.add(key, weight, Duration::from_millis(nth));
        }
        // Half of the load, in a hundredth of the records.
        let heaviest = sample.shape().1.expect("full");
        assert!(heaviest.key == HashKey(9) && (350..650).contains(&heaviest.per_mille), "{heaviest:?}");
    }

    #[test]
    fn what_was_written_a_minute_ago_is_forgotten() {
        let mut sample = KeySample::new(7);
        (0..5_000).for_each(|nth| sample.add(HashKey(3), 1, Duration::from_millis(nth)));
        (60_000..70_000).for_each(|nth| sample.add(HashKey(4), 1, Duration::from_millis(nth)));
        assert_eq!(sample.shape().1, Some(HeaviestKey { key: HashKey(4), per_mille: 1_000 }));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn the_cut_is_near_the_median_of_the_load_wherever_it_lies(
            seed in any::<u64>(), start in any::<u128>(), width_bits in 40u32..127, skew in 1u32..6,
        ) {
            let mut sample = KeySample::new(seed);
            let mut keys = Vec::new();
            for nth in 0..4_000u64 {
                // In a part of the space, and more of them at its lower end.
                let even = (hashed(nth ^ seed).0 >> 64) as f64 / (1u128 << 64) as f64;
                let offset = (even.powi(skew as i32) * (1u128 << width_bits) as f64) as u128;
                let key = HashKey(start.min(u128::MAX - (1 << width_bits)) + offset);
                keys.push(key);
                sample.add(key, 1_000, Duration::from_millis(nth));
            }
            let cut = sample.shape().0.expect("many keys");
            let below = keys.iter().filter(|key| **key < cut.at).count() * 1_000 / keys.len();
            // Five times the standard error of 128 draws.
            prop_assert!((280..=720).contains(&below), "{below} of 1000 are below {cut:?}");
            prop_assert!((450..=550).contains(&cut.below_per_mille), "{cut:?}");
        }

        #[test]
        fn the_sample_is_bounded_and_any_cut_parts_its_keys(
            records in prop::collection::vec((0u128..40, 0u64..5, 0u64..100_000), 0..600), seed in any::<u64>(),
        ) {
            let mut sample = KeySample::new(seed);
            for (key, weight, millis) in records {
                sample.add(HashKey(key), weight, Duration::from_millis(millis));
            }
            prop_assert!(sample.kept.len() <= KEYS_MAX);
            prop_assert!(sample.kept.is_sorted_by_key(|kept| kept.rank));
            if let (Some(cut), heaviest) = sample.shape() {
                let below = sample.kept.iter().filter(|kept| kept.key < cut.at).count();
                prop_assert!(below > 0 && below < sample.kept.len());
                prop_assert_eq!(cut.below_per_mille, per_mille(below, sample.kept.len()));
                prop_assert!(heaviest.is_some_and(|heaviest| heaviest.per_mille < 1_000));
            }
        }
    }
}
