//! Measures the write demand on one shard.

use crate::key_sample::KeySample;
use crate::shard_load::{LoadRate, ShardLoad};
use anabranch_types::{HashKey, Monotonic, ShardLimits};
use std::time::Duration;

/// The window of [`ShardLoad::short`].
const SHORT: Duration = Duration::from_secs(10);
/// The window of [`ShardLoad::long`].
const LONG: Duration = Duration::from_secs(600);
/// A shard is quiet below this share of its capacity, in thousandths. Two quiet neighbours together have at most half
/// the load that triggers a split.
pub(crate) const QUIET_BELOW_PER_MILLE: u64 = 125;
/// Records within this interval count as simultaneous.
const STEP: Duration = Duration::from_millis(100);
/// The shortest time over which a rate is computed. Otherwise a single record would give an unbounded rate.
const MEASURED_MIN: Duration = Duration::from_secs(1);
/// The key sample is cleared after this long without a record.
const KEYS_KEPT_FOR: Duration = Duration::from_secs(60);

/// Exponentially decaying sums. A value counts 1/e after one window.
#[derive(Debug, Clone)]
struct DecayingSum {
    window: Duration,
    bytes: f64,
    records: f64,
}

impl DecayingSum {
    fn new(window: Duration) -> Self {
        DecayingSum { window, bytes: 0.0, records: 0.0 }
    }

    /// The decay factor after `elapsed`.
    fn left(&self, elapsed: Duration) -> f64 {
        (-elapsed.as_secs_f64() / self.window.as_secs_f64()).exp()
    }

    fn decay(&mut self, elapsed: Duration) {
        let left = self.left(elapsed);
        self.bytes *= left;
        self.records *= left;
    }

    /// The rate per second, corrected for `age` so that a steady load reads accurately from its first second.
    fn rate(&self, age: Duration) -> LoadRate {
        let seconds = self.window.as_secs_f64() * (1.0 - self.left(age.max(MEASURED_MIN)));
        let per_second = |sum: f64| (sum / seconds).round() as u64;
        LoadRate { bytes_per_second: per_second(self.bytes), records_per_second: per_second(self.records) }
    }
}

/// The load of one shard.
#[derive(Debug, Clone)]
pub struct LoadMeter {
    began: Monotonic,
    /// The time up to which the sums have decayed. Never before `began`.
    decayed_to: Monotonic,
    /// When the last record arrived.
    written: Monotonic,
    /// When the shard was last not quiet.
    busy: Monotonic,
    short: DecayingSum,
    long: DecayingSum,
    /// Counts only records, not bytes.
    throttled: DecayingSum,
    keys: KeySample,
    limits: ShardLimits,
    /// Added to each record's bytes as its sample weight, so that the byte limit and the record limit weigh the same.
    record_weight: u64,
}

impl LoadMeter {
    /// Creates a meter for a shard that is first written at `now`. `seed` drives the key sample.
    pub fn new(seed: u64, limits: ShardLimits, now: Monotonic) -> Self {
        LoadMeter {
            began: now,
            decayed_to: now,
            written: now,
            busy: now,
            short: DecayingSum::new(SHORT),
            long: DecayingSum::new(LONG),
            throttled: DecayingSum::new(SHORT),
            keys: KeySample::new(seed),
            limits,
            record_weight: limits.write_bytes_per_second.get() / limits.write_records_per_second,
        }
    }

    /// Marks the shard as quiet since `since`.
    pub fn quiet_since(self, since: Monotonic) -> Self {
        LoadMeter { busy: self.busy.min(since), ..self }
    }

    /// Counts a record of `bytes` data and key bytes, whether or not the shard's limits throttled it.
    pub fn note(&mut self, key: HashKey, bytes: u64, is_throttled: bool, now: Monotonic) {
        if now.saturating_sub(self.decayed_to) >= STEP {
            self.decay_to(now);
        }
        self.written = self.written.max(now);
        for sums in [&mut self.short, &mut self.long] {
            sums.bytes += bytes as f64;
            sums.records += 1.0;
        }
        self.throttled.records += f64::from(u8::from(is_throttled));
        self.keys.add(key, bytes.saturating_add(self.record_weight), now);
    }

    /// The shard's current demand and key distribution.
    pub fn load(&mut self, now: Monotonic) -> ShardLoad {
        self.decay_to(now);
        let age = self.decayed_to - self.began;
        let (cut, heaviest) = self.keys.shape();
        ShardLoad {
            measured_for: age,
            short: self.short.rate(age),
            long: self.long.rate(age),
            refused_per_second: self.throttled.rate(age).records_per_second,
            quiet_for: self.decayed_to - self.busy,
            cut,
            heaviest,
        }
    }

    /// Decays the sums up to `now`. An earlier `now` decays nothing.
    fn decay_to(&mut self, now: Monotonic) {
        // Check before decaying, because the latest records have not been evaluated yet. Use the full window even for a
        // young meter, so that an occasional batch counts as quiet.
        if self.short.rate(Duration::MAX).per_mille(&self.limits) >= QUIET_BELOW_PER_MILLE {
            self.busy = self.decayed_to;
        }
        let elapsed = now.saturating_sub(self.decayed_to);
        self.decayed_to += elapsed;
        for sums in [&mut self.short, &mut self.long, &mut self.throttled] {
            sums.decay(elapsed);
        }
        if now.saturating_sub(self.written) >= KEYS_KEPT_FOR {
            self.keys.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const START: Monotonic = Monotonic::from_secs(1_000);

    /// Writes at a steady rate, with `throttled` of every thousand records throttled. Returns the end time.
    fn write(
        meter: &mut LoadMeter,
        from: Monotonic,
        seconds: u64,
        per_second: u64,
        bytes: u64,
        throttled: u64,
    ) -> Monotonic {
        for nth in 0..seconds * per_second {
            let now = from + Duration::from_micros(nth * 1_000_000 / per_second);
            meter.note(HashKey(u128::from(nth) << 90), bytes, nth % 1_000 < throttled, now);
        }
        from + Duration::from_secs(seconds)
    }

    #[test]
    fn an_even_load_has_its_rate_after_a_second_and_after_an_hour() {
        for seconds in [1, 5, 60, 3_600] {
            let mut meter = LoadMeter::new(1, ShardLimits::default(), START);
            let now = write(&mut meter, START, seconds, 100, 2_000, 250);
            let load = meter.load(now);
            for rate in [load.short, load.long] {
                assert!((95..=105).contains(&rate.records_per_second), "{seconds} s: {load:?}");
                assert!((190_000..=210_000).contains(&rate.bytes_per_second), "{seconds} s: {load:?}");
            }
            assert_eq!(load.measured_for, Duration::from_secs(seconds));
        }
    }

    #[test]
    fn throttled_records_count_as_load_and_are_also_reported_separately() {
        let mut meter = LoadMeter::new(1, ShardLimits::default(), START);
        let now = write(&mut meter, START, 20, 2_000, 10, 500);
        let load = meter.load(now);
        assert!((1_950..=2_050).contains(&load.short.per_mille(&ShardLimits::default())), "{load:?}");
        assert!((900..=1_100).contains(&load.refused_per_second), "{load:?}");
    }

    #[test]
    fn a_shard_is_as_loaded_as_the_nearer_of_its_limits() {
        let rate = |bytes_per_second, records_per_second| {
            LoadRate { bytes_per_second, records_per_second }.per_mille(&ShardLimits::default())
        };
        assert_eq!(rate(1 << 20, 10), 1_000);
        assert_eq!(rate(1 << 19, 700), 700);
        assert_eq!(rate(u64::MAX, u64::MAX), u64::MAX / 1_000);
    }

    #[test]
    fn a_shard_is_quiet_from_its_last_busy_moment_on() {
        let mut meter = LoadMeter::new(1, ShardLimits::default(), START);
        let busy_until = write(&mut meter, START, 30, 500, 100, 0);
        let rested = busy_until + Duration::from_secs(3_600);
        let load = meter.load(rested);
        assert_eq!((load.short, load.cut), (LoadRate::default(), None));
        // The ten-second sums take a while to decay.
        assert!((3_570..=3_600).contains(&load.quiet_for.as_secs()), "{load:?}");
        let trickle = write(&mut meter, rested, 60, 50, 100, 0);
        assert!(meter.load(trickle).quiet_for > load.quiet_for, "50 records a second count as quiet");
        let busy = write(&mut meter, trickle, 10, 500, 100, 0);
        assert!(meter.load(busy).quiet_for < Duration::from_secs(1));
    }

    #[test]
    fn a_shard_with_higher_limits_is_quiet_at_a_higher_load() {
        let write_records_per_second = std::num::NonZeroU64::new(10_000).expect("above 0");
        let mut meter = LoadMeter::new(1, ShardLimits { write_records_per_second, ..ShardLimits::default() }, START);
        let now = write(&mut meter, START, 30, 500, 100, 0);
        assert_eq!(meter.load(now).quiet_for, Duration::from_secs(30));
    }

    #[test]
    fn an_occasional_batch_leaves_a_shard_quiet() {
        let mut meter = LoadMeter::new(1, ShardLimits::default(), START).quiet_since(Monotonic::ZERO);
        for nth in 0..500 {
            meter.note(HashKey(nth), 100, false, START);
        }
        let now = START + Duration::from_secs(1);
        assert_eq!(meter.load(now).quiet_for, now.since_start());
    }

    #[test]
    fn an_idle_meter_uses_little_memory() {
        let mut meter = LoadMeter::new(1, ShardLimits::default(), START);
        let now = write(&mut meter, START, 10, 100, 10, 0);
        assert!(meter.load(now).cut.is_some());
        assert_eq!(meter.load(now + KEYS_KEPT_FOR).heaviest, None);
        assert!(size_of::<LoadMeter>() <= 256, "{}", size_of::<LoadMeter>());
    }

    proptest! {
        #[test]
        fn no_order_of_times_breaks_a_meter(
            records in prop::collection::vec((0u64..2_000_000, 0u64..11_000_000, any::<bool>(), any::<u128>()), 0..200),
            queried_at in 0u64..3_000_000,
        ) {
            let mut meter = LoadMeter::new(3, ShardLimits::default(), START);
            for (millis, bytes, throttled, key) in records {
                meter.note(HashKey(key), bytes, throttled, Monotonic::from_millis(millis));
            }
            let load = meter.load(Monotonic::from_millis(queried_at));
            prop_assert!(load.quiet_for <= load.measured_for);
            prop_assert!(load.refused_per_second <= load.short.records_per_second);
        }
    }
}
