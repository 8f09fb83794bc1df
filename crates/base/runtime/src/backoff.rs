//! Exponential backoff with a cap and jitter, so that waiters do not retry in lockstep.
//!
//! It only computes delays. The caller sleeps (`Env::sleep`).

use crate::Random;
use std::time::Duration;

/// The limits of a [`Backoff`]. `first <= longest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackoffLimits {
    /// The delay after the first failure, before jitter.
    pub first: Duration,
    pub longest: Duration,
    /// The number of delays before [`Backoff::next_wait`] gives up. `None` means unlimited.
    pub waits_max: Option<u32>,
}

/// The backoff state of one retried action.
#[derive(Debug, Clone)]
pub struct Backoff {
    limits: BackoffLimits,
    /// Delays returned since the start or the last reset.
    granted: u32,
}

impl Backoff {
    /// Creates a backoff with no failures.
    ///
    /// # Panics
    /// If `limits.first` is zero or exceeds `limits.longest`. Limits come from code, not from input.
    pub fn new(limits: BackoffLimits) -> Self {
        assert!(!limits.first.is_zero(), "the first wait is zero");
        assert!(limits.first <= limits.longest, "first {:?} > longest {:?}", limits.first, limits.longest);
        Backoff { limits, granted: 0 }
    }

    /// Returns the next delay, drawn from the upper half of the doubled span. `None` when no attempts are left.
    pub fn next_wait(&mut self, random: &dyn Random) -> Option<Duration> {
        if self.limits.waits_max.is_some_and(|waits_max| self.granted >= waits_max) {
            return None;
        }
        let factor = 2u32.checked_pow(self.granted).unwrap_or(u32::MAX);
        let span = self.limits.first.saturating_mul(factor).min(self.limits.longest);
        self.granted = self.granted.saturating_add(1);
        Some(spread(span, random.u64()))
    }

    /// Resets the backoff after a success.
    pub fn reset(&mut self) {
        self.granted = 0;
    }
}

/// Maps `draw` uniformly to between half of `span` and `span`.
fn spread(span: Duration, draw: u64) -> Duration {
    let nanos = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
    let half = nanos / 2;
    Duration::from_nanos(nanos - draw % (half + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SeededRandom;

    const LIMITS: BackoffLimits =
        BackoffLimits { first: Duration::from_millis(10), longest: Duration::from_secs(1), waits_max: None };

    #[test]
    fn each_wait_lies_in_the_upper_half_of_a_doubling_span() {
        let random = SeededRandom::new(1);
        let mut backoff = Backoff::new(LIMITS);
        for span_ms in [10, 20, 40, 80, 160, 320, 640, 1000, 1000] {
            let span = Duration::from_millis(span_ms);
            let wait = backoff.next_wait(&random).expect("waits are unlimited");
            assert!(wait >= span / 2 && wait <= span, "{wait:?} of {span:?}");
        }
    }

    #[test]
    fn a_thousand_failures_never_wait_longer_than_the_limit() {
        let random = SeededRandom::new(2);
        let mut backoff = Backoff::new(LIMITS);
        for _ in 0..1000 {
            assert!(backoff.next_wait(&random) <= Some(LIMITS.longest));
        }
    }

    #[test]
    fn waits_end_at_the_limit_and_restart_after_a_reset() {
        let random = SeededRandom::new(3);
        let mut backoff = Backoff::new(BackoffLimits { waits_max: Some(2), ..LIMITS });
        assert!(backoff.next_wait(&random).is_some());
        assert!(backoff.next_wait(&random).is_some());
        assert_eq!(backoff.next_wait(&random), None);
        backoff.reset();
        assert!(backoff.next_wait(&random) <= Some(LIMITS.first));
    }

    #[test]
    fn two_waiters_get_different_delays() {
        let waits = |seed| Backoff::new(LIMITS).next_wait(&SeededRandom::new(seed));
        assert_ne!(waits(4), waits(5));
    }
}
