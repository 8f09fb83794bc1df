//! A small sample of the hash keys recently written to a shard.
//!
//! Each record is sampled with a probability proportional to its weight, which decays with age. The sample's median
//! therefore estimates the load's median, and a key's share of the sample estimates its share of the load. A histogram
//! over the range would show neither. With 128 keys, the median is within 9 % of the load's at 95 % confidence.
//!
//! The method is weighted sampling without replacement (Efraimidis and Spirakis, 2006) with forward decay (Cormode et
//! al., 2009). Each record draws a rank, and the lowest ranks are kept.

use crate::shard_load::{Cut, HeaviestKey};
use anabranch_types::{HashKey, Monotonic};
use std::time::Duration;

/// The size of a full sample, which takes 4 KiB.
const KEYS_MAX: usize = 128;
/// The smallest usable sample. A shard at its limit with 1 MiB records reaches it within seconds.
const KEYS_MIN: usize = 12;
/// The time after which a record's weight has decayed to 1/e.
const DECAY_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
struct Sampled {
    rank: f64,
    key: HashKey,
}

/// A load-weighted sample of hash keys. Allocates on the first record.
#[derive(Debug, Clone)]
pub(crate) struct KeySample {
    /// Sorted by rank.
    kept: Vec<Sampled>,
    /// xorshift64; never 0.
    rng_state: u64,
}

impl KeySample {
    /// Creates an empty sample with a seeded generator.
    pub fn new(seed: u64) -> Self {
        // Mix the seed, because xorshift's first outputs are small for a small state.
        let mixed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        KeySample { kept: Vec::new(), rng_state: mixed | 1 }
    }

    /// Offers a record of `weight` (at least 1) that arrived at `now`. A `now` that goes backwards makes the record
    /// count as older.
    pub fn add(&mut self, key: HashKey, weight: u64, now: Monotonic) {
        let fresh = now.since_start().as_secs_f64() / DECAY_TIME.as_secs_f64();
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

    /// Clears the sample and frees its memory.
    pub fn clear(&mut self) {
        self.kept = Vec::new();
    }

    /// The most even split point and the heaviest key. Both are `None` if the sample is too small. There is no split
    /// point if all keys are equal.
    pub fn shape(&self) -> (Option<Cut>, Option<HeaviestKey>) {
        if self.kept.len() < KEYS_MIN {
            return (None, None);
        }
        let mut keys: Vec<HashKey> = self.kept.iter().map(|sampled| sampled.key).collect();
        keys.sort_unstable();
        (cut(&keys), heaviest(&keys))
    }

    /// A uniformly random number in the open interval (0, 1).
    fn draw(&mut self) -> f64 {
        self.rng_state ^= self.rng_state << 13;
        self.rng_state ^= self.rng_state >> 7;
        self.rng_state ^= self.rng_state << 17;
        // Adding a half to 52 bits excludes both ends.
        ((self.rng_state >> 12) as f64 + 0.5) / (1u64 << 52) as f64
    }
}

fn per_mille(part: usize, whole: usize) -> u32 {
    u32::try_from(part * 1_000 / whole).expect("the part does not exceed the whole")
}

/// Splits midway between the two distinct neighbouring keys nearest to the median.
fn cut(keys: &[HashKey]) -> Option<Cut> {
    let places = (1..keys.len()).filter(|place| keys[place - 1] < keys[*place]);
    let middle = places.min_by_key(|place| (2 * place).abs_diff(keys.len()))?;
    let lower = keys[middle - 1].0;
    let upper = keys[middle].0;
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
    fn a_single_key_gives_no_split_point() {
        let mut sample = KeySample::new(7);
        for nth in 0..KEYS_MIN as u64 {
            assert_eq!(sample.shape(), (None, None), "after {nth} records");
            sample.add(HashKey(5), 100, Monotonic::from_millis(nth));
        }
        assert_eq!(sample.shape(), (None, Some(HeaviestKey { key: HashKey(5), per_mille: 1_000 })));
    }

    #[test]
    fn a_heavy_key_has_its_share_of_the_sample() {
        let mut sample = KeySample::new(7);
        for nth in 0..20_000 {
            let key = if nth % 5 < 3 { HashKey(1 << 100) } else { hashed(nth) };
            sample.add(key, 100, Monotonic::from_micros(nth * 500));
        }
        let heaviest = sample.shape().1.expect("full");
        assert_eq!(heaviest.key, HashKey(1 << 100));
        assert!((450..750).contains(&heaviest.per_mille), "{heaviest:?} of 600");
    }

    #[test]
    fn a_key_with_few_large_records_is_weighted_by_bytes() {
        let mut sample = KeySample::new(7);
        for nth in 0..10_000 {
            let (key, weight) = if nth % 100 == 0 { (HashKey(9), 99_000) } else { (hashed(nth), 1_000) };
            sample.add(key, weight, Monotonic::from_millis(nth));
        }
        // The key has half of the load in 1 % of the records.
        let heaviest = sample.shape().1.expect("full");
        assert!(heaviest.key == HashKey(9) && (350..650).contains(&heaviest.per_mille), "{heaviest:?}");
    }

    #[test]
    fn records_from_a_minute_ago_are_forgotten() {
        let mut sample = KeySample::new(7);
        (0..5_000).for_each(|nth| sample.add(HashKey(3), 1, Monotonic::from_millis(nth)));
        (60_000..70_000).for_each(|nth| sample.add(HashKey(4), 1, Monotonic::from_millis(nth)));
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
                // The keys cover part of the space and are skewed towards its lower end.
                let even = (hashed(nth ^ seed).0 >> 64) as f64 / (1u128 << 64) as f64;
                let offset = (even.powi(skew as i32) * (1u128 << width_bits) as f64) as u128;
                let key = HashKey(start.min(u128::MAX - (1 << width_bits)) + offset);
                keys.push(key);
                sample.add(key, 1_000, Monotonic::from_millis(nth));
            }
            let cut = sample.shape().0.expect("many keys");
            let below = keys.iter().filter(|key| **key < cut.at).count() * 1_000 / keys.len();
            // Five times the standard error of 128 draws.
            prop_assert!((280..=720).contains(&below), "{below} of 1000 are below {cut:?}");
            prop_assert!((450..=550).contains(&cut.below_per_mille), "{cut:?}");
        }

        #[test]
        fn the_sample_is_bounded_and_any_cut_separates_its_keys(
            records in prop::collection::vec((0u128..40, 0u64..5, 0u64..100_000), 0..600), seed in any::<u64>(),
        ) {
            let mut sample = KeySample::new(seed);
            for (key, weight, millis) in records {
                sample.add(HashKey(key), weight, Monotonic::from_millis(millis));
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
