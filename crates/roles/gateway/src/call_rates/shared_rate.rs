//! One call rate, shared fairly between its callers.
//!
//! The caller with the most recent calls needs a positive balance, as a sole caller does. Any other caller may borrow
//! up to one second of the rate, and may borrow more if it has made fewer calls. The debt delays the busier callers.
//! The total thus stays within the rate, and each new token goes to the waiting caller with the fewest calls.

use anabranch_limiter::{RateExceeded, TokenBucket};
use anabranch_runtime::Holding;
use anabranch_types::{Holder, Monotonic};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::time::Duration;

/// However low the rate, a caller without recent calls may borrow this many. The busiest caller alone can owe one.
const CREDIT_CALLS_MIN: f64 = 2.0;
/// Recent calls lose a quarter of their weight in this time.
const DECAY_INTERVAL: Duration = Duration::from_secs(1);
/// A caller whose calls weigh less than this is forgotten. Only admitted calls add a caller, which bounds their number.
const CALLS_MIN: f64 = 0.05;

pub(super) struct SharedRate {
    total: TokenBucket,
    callers: BTreeMap<Holder, Recent>,
    /// The recent calls of the busiest caller.
    calls_max: f64,
    decayed_at: Monotonic,
}

#[derive(Default)]
struct Recent {
    calls: f64,
    address: Option<IpAddr>,
}

impl SharedRate {
    pub(super) fn new(per_second: NonZeroU64, now: Monotonic) -> Self {
        let total = TokenBucket::new(per_second, now);
        SharedRate { total, callers: BTreeMap::new(), calls_max: 0.0, decayed_at: now }
    }

    /// # Errors
    /// [`RateExceeded`] if the debt is above what `caller` may borrow.
    pub(super) fn admit(
        &mut self,
        caller: Holder,
        address: Option<IpAddr>,
        now: Monotonic,
    ) -> Result<(), RateExceeded> {
        self.decay(now);
        if let Err(RateExceeded { retry_after }) = self.total.ready(now) {
            let seconds_max = (CREDIT_CALLS_MIN / self.total.rate().get() as f64).max(1.0);
            let part = self.callers.get(&caller).map_or(1.0, |recent| 1.0 - recent.calls / self.calls_max);
            let retry_after = retry_after.saturating_sub(Duration::from_secs_f64(seconds_max * part));
            if !retry_after.is_zero() {
                return Err(RateExceeded { retry_after });
            }
        }

        self.total.charge(1, now);
        let recent = self.callers.entry(caller).or_default();
        *recent = Recent { calls: recent.calls + 1.0, address };
        self.calls_max = self.calls_max.max(recent.calls);
        Ok(())
    }

    /// The calls of each caller in about the last four seconds.
    pub(super) fn holdings(&self) -> impl Iterator<Item = Holding> {
        self.callers.iter().map(|(holder, recent)| Holding {
            holder: holder.clone(),
            amount: recent.calls.ceil() as u64,
            address: recent.address,
        })
    }

    fn decay(&mut self, now: Monotonic) {
        while self.decayed_at + DECAY_INTERVAL <= now && !self.callers.is_empty() {
            self.decayed_at += DECAY_INTERVAL;
            self.calls_max *= 0.75;
            self.callers.retain(|_, recent| {
                recent.calls *= 0.75;
                recent.calls >= CALLS_MIN
            });
        }
        if self.callers.is_empty() {
            self.decayed_at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const SECONDS: u64 = 60;

    /// Each caller makes a call every so many milliseconds. Returns the admitted calls of each.
    fn admitted(per_second: u64, intervals_ms: &[u64]) -> Vec<u64> {
        let mut rate = SharedRate::new(NonZeroU64::new(per_second).unwrap(), Monotonic::ZERO);
        let mut counts = vec![0; intervals_ms.len()];
        for millis in 1..=SECONDS * 1_000 {
            let now = Monotonic::ZERO + Duration::from_millis(millis);
            for (caller, _) in intervals_ms.iter().enumerate().filter(|(_, interval)| millis % **interval == 0) {
                counts[caller] += u64::from(rate.admit(Holder::User(caller.to_string().into()), None, now).is_ok());
            }
        }
        counts
    }

    #[test]
    fn a_caller_that_is_alone_gets_the_whole_rate_and_one_burst() {
        assert_eq!(admitted(20, &[2]), [20 * SECONDS + 20]);
    }

    #[test]
    fn a_loop_takes_only_what_the_other_callers_leave() {
        let counts = admitted(20, &[2, 500, 250]);
        assert_eq!(counts[1..], [2 * SECONDS, 4 * SECONDS]);
        assert!(counts[0] >= 14 * SECONDS, "{counts:?}");
    }

    #[test]
    fn even_a_rate_of_one_admits_an_occasional_caller_during_a_loop() {
        assert_eq!(admitted(1, &[2, 5_003])[1], 11);
    }

    #[test]
    fn a_fast_loop_gets_no_more_than_a_slow_one() {
        let counts = admitted(20, &[1, 40]);
        assert!(counts[0].abs_diff(counts[1]) <= SECONDS, "{counts:?}");
    }

    #[test]
    fn callers_that_have_left_are_forgotten() {
        let mut rate = SharedRate::new(NonZeroU64::new(100).unwrap(), Monotonic::ZERO);
        for second in 0..1_000 {
            rate.admit(Holder::User(second.to_string().into()), None, Monotonic::from_secs(second)).unwrap();
        }
        assert_eq!(rate.holdings().count(), 11);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 12, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_total_keeps_the_rate_and_each_caller_gets_an_equal_part_if_it_wants_that(
            per_second in 5..50_u64,
            intervals_ms in prop::collection::vec(prop_oneof![10..100_u64, 100..3_000_u64], 1..6),
        ) {
            let counts = admitted(per_second, &intervals_ms);
            prop_assert!(counts.iter().sum::<u64>() <= per_second * (SECONDS + 2) + 1, "{counts:?}");
            let part = per_second * SECONDS / intervals_ms.len() as u64;
            for (count, interval) in counts.iter().zip(&intervals_ms) {
                prop_assert!(*count >= part.min(SECONDS * 1_000 / interval) * 4 / 5, "{counts:?}");
            }
        }
    }
}
