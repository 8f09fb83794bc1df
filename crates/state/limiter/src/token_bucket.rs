//! A token bucket with a one-second burst and debt.
//!
//! Each bucket limits one dimension (bytes, records or calls) of one shard, and `shard_budget.rs` combines them. A
//! request is admitted while the balance is positive and may take it far below zero. A 10 MiB record passes a 1 MiB/s
//! bucket, which then admits nothing until the debt is paid off (D6).

use anabranch_types::Monotonic;
use std::num::NonZeroU64;
use std::time::Duration;

/// Micro-units in a unit: a rate of n units per second earns n micro-units per microsecond,
/// so refilling never rounds.
const MICRO: i128 = 1_000_000;

/// A balance of units and its refill rate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenBucket {
    /// Also the capacity in units, since the burst is one second.
    units_per_second: NonZeroU64,
    /// Micro-units; below zero it is debt.
    balance: i64,
    /// The monotonic time in microseconds up to which the bucket is refilled. Never moves backwards.
    credited_until_us: u64,
}

/// The bucket is empty or in debt; a request is admitted again after `retry_after`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("rate exceeded, retry after {retry_after:?}")]
pub struct RateExceeded {
    /// How long until the balance is positive, if nothing else is charged meanwhile.
    pub retry_after: Duration,
}

impl TokenBucket {
    /// A full bucket.
    pub fn new(units_per_second: NonZeroU64, now: Monotonic) -> Self {
        let mut bucket = TokenBucket::empty(units_per_second, now);
        bucket.balance = bucket.capacity();
        bucket
    }

    /// An empty bucket without debt.
    pub(crate) fn empty(units_per_second: NonZeroU64, now: Monotonic) -> Self {
        TokenBucket { units_per_second, balance: 0, credited_until_us: micros(now.since_start()) }
    }

    /// The units that it earns per second.
    pub fn rate(&self) -> NonZeroU64 {
        self.units_per_second
    }

    /// Charges `units` if the balance is positive, even if it is less than `units`.
    ///
    /// # Errors
    /// [`RateExceeded`] if the balance is zero or negative at `now`. Nothing is charged then.
    pub fn admit(&mut self, units: u64, now: Monotonic) -> Result<(), RateExceeded> {
        self.ready(now)?;
        self.charge(units, now);
        Ok(())
    }

    /// Checks whether [`admit`](Self::admit) would accept a request at `now`.
    ///
    /// # Errors
    /// [`RateExceeded`] if it would not.
    pub fn ready(&mut self, now: Monotonic) -> Result<(), RateExceeded> {
        self.ready_above(0, now)
    }

    /// Like [`ready`](Self::ready), for a caller that must leave `kept` units to others. They are fewer than the rate.
    pub(crate) fn ready_above(&mut self, kept: u64, now: Monotonic) -> Result<(), RateExceeded> {
        self.refill(now);
        debug_assert!(self.balance <= self.capacity(), "a burst is at most one second of the rate (I8)");
        let spare = clamped(i128::from(self.balance) - i128::from(kept) * MICRO);
        if spare > 0 { Ok(()) } else { Err(RateExceeded { retry_after: self.time_to_earn(spare.unsigned_abs()) }) }
    }

    /// Charges `units` regardless of the balance, for work that is already done.
    pub fn charge(&mut self, units: u64, now: Monotonic) {
        self.refill(now);
        let before = self.balance;
        self.balance = clamped(i128::from(before) - i128::from(units) * MICRO);
        debug_assert!(self.balance <= before, "no charge adds to the balance, however large it is (I8)");
    }

    /// Refunds `units` that were charged for work that was not done.
    pub fn refund(&mut self, units: u64) {
        let balance = clamped(i128::from(self.balance) + i128::from(units) * MICRO);
        self.balance = balance.min(self.capacity());
    }

    /// Refills for `elapsed` without advancing the bucket's clock. Used to replay history.
    pub(crate) fn earn(&mut self, elapsed: Duration) {
        self.credit(micros(elapsed));
    }

    fn refill(&mut self, now: Monotonic) {
        let now_us = micros(now.since_start());
        if now_us > self.credited_until_us {
            self.credit(now_us - self.credited_until_us);
            self.credited_until_us = now_us;
        }
    }

    fn credit(&mut self, elapsed_us: u64) {
        let earned = i128::from(elapsed_us).saturating_mul(i128::from(self.units_per_second.get()));
        let before = self.balance;
        self.balance = clamped(earned.saturating_add(i128::from(before))).min(self.capacity());
        debug_assert!(self.balance >= before, "time takes nothing from the balance");
    }

    fn capacity(&self) -> i64 {
        clamped(i128::from(self.units_per_second.get()) * MICRO)
    }

    /// The time until a debt of `micro_units` has become a positive balance.
    fn time_to_earn(&self, micro_units: u64) -> Duration {
        Duration::from_micros(micro_units.saturating_add(1).div_ceil(self.units_per_second.get()))
    }
}

/// Saturates after 584,000 years.
fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

fn clamped(value: i128) -> i64 {
    value.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bucket(rate: u64) -> TokenBucket {
        TokenBucket::new(NonZeroU64::new(rate).expect("above 0"), Monotonic::ZERO)
    }

    #[test]
    fn a_full_bucket_admits_more_than_it_holds_and_then_pays_off() {
        let mut bucket = bucket(1_000);
        assert_eq!(bucket.admit(10_000, Monotonic::ZERO), Ok(()));
        let error = bucket.admit(1, Monotonic::ZERO).expect_err("in debt");
        assert_eq!(error.retry_after, Duration::from_micros(9_000_001));
        assert!(bucket.admit(1, Monotonic::from_secs(9)).is_err());
        assert_eq!(bucket.admit(1, Monotonic::ZERO + error.retry_after), Ok(()));
    }

    #[test]
    fn a_bucket_never_holds_more_than_one_second() {
        let mut bucket = bucket(10);
        bucket.charge(0, Monotonic::from_secs(1_000));
        for _ in 0..10 {
            assert_eq!(bucket.admit(1, Monotonic::from_secs(1_000)), Ok(()));
        }
        assert!(bucket.admit(1, Monotonic::from_secs(1_000)).is_err());
    }

    #[test]
    fn a_refund_never_exceeds_the_burst() {
        let mut full = bucket(10);
        full.refund(1_000);
        assert_eq!(full, bucket(10));
        full.charge(30, Monotonic::ZERO);
        full.refund(30);
        assert_eq!(full, bucket(10));
    }

    #[test]
    fn time_that_goes_backwards_refills_nothing() {
        let mut bucket = bucket(10);
        bucket.charge(20, Monotonic::from_secs(5));
        bucket.charge(0, Monotonic::from_secs(1));
        assert!(bucket.ready(Monotonic::from_secs(6)).is_err());
        assert!(bucket.ready(Monotonic::from_micros(6_000_001)).is_ok());
    }

    #[test]
    fn the_largest_rates_and_charges_neither_wrap_nor_panic() {
        let mut bucket = bucket(u64::MAX);
        bucket.charge(u64::MAX, Monotonic::MAX);
        bucket.charge(u64::MAX, Monotonic::MAX);
        assert!(bucket.ready(Monotonic::MAX).is_err());
        bucket.refund(u64::MAX);
    }

    proptest! {
        #[test]
        fn many_small_steps_credit_as_much_as_one_big_step(
            rate in 1u64..5_000_000, debt in 0u64..50_000_000, steps in prop::collection::vec(0u64..2_000_000_000, 1..50),
        ) {
            let (mut small, mut big) = (bucket(rate), bucket(rate));
            small.charge(debt, Monotonic::ZERO);
            big.charge(debt, Monotonic::ZERO);
            let mut now = Monotonic::ZERO;
            for step in steps {
                now += Duration::from_nanos(step);
                small.charge(0, now);
            }
            big.charge(0, now);
            prop_assert_eq!(small, big);
        }

        #[test]
        fn accepted_in_any_window_stays_within_burst_rate_and_one_request(
            rate in 1u64..100_000,
            requests in prop::collection::vec((0u64..3_000_000, 0u64..400_000), 1..80),
        ) {
            let mut bucket = bucket(rate);
            let mut now_us = 0;
            let mut accepted = Vec::new();
            for (pause_us, units) in requests {
                now_us += pause_us;
                if bucket.admit(units, Monotonic::from_micros(now_us)).is_ok() {
                    accepted.push((now_us, units));
                }
            }
            for first in 0..accepted.len() {
                let mut sum = 0u128;
                for (at, units) in &accepted[first..] {
                    sum += u128::from(*units) * 1_000_000;
                    let window_us = u128::from(at - accepted[first].0);
                    let bound = u128::from(rate) * (1_000_000 + window_us) + u128::from(*units) * 1_000_000;
                    prop_assert!(sum <= bound, "{} > {}", sum, bound);
                }
            }
        }

        #[test]
        fn the_error_states_when_the_next_request_is_admitted(rate in 1u64..1_000_000, debt in 1u64..100_000_000) {
            let mut bucket = bucket(rate);
            bucket.charge(rate + debt, Monotonic::ZERO);
            let RateExceeded { retry_after } = bucket.ready(Monotonic::ZERO).expect_err("in debt");
            prop_assert!(bucket.clone().ready(Monotonic::ZERO + (retry_after - Duration::from_micros(1))).is_err());
            prop_assert!(bucket.ready(Monotonic::ZERO + retry_after).is_ok());
        }
    }
}
