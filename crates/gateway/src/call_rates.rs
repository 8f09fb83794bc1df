//! Per-account rate limits of control-plane operations (LimitExceededException).
//!
//! Each gateway counts separately, so an account can make N times as many calls through N nodes. The limits exist to
//! protect a node.

use anabranch_api::Operation;
use anabranch_limiter::{RateExceeded, TokenBucket};
use parking_lot::Mutex;
use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

/// The calls per second that an account may make of each operation. The burst size equals the rate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallsPerSecond {
    /// Indexed by operation. `None` if the operation has no rate limit.
    rates: Vec<Option<NonZeroU32>>,
}

/// The operation is unknown or has no rate limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{operation:?} is not a rate-limited operation")]
pub struct NoCallRate {
    /// The requested operation name.
    pub operation: String,
}

impl Default for CallsPerSecond {
    /// AWS's default quotas.
    fn default() -> Self {
        CallsPerSecond { rates: Operation::ALL.iter().map(|operation| operation.default_calls_per_second()).collect() }
    }
}

impl CallsPerSecond {
    /// Sets the rate of the operation with this protocol name.
    ///
    /// # Errors
    /// [`NoCallRate`] if there is no such rate.
    pub fn set(&mut self, operation: &str, per_second: NonZeroU32) -> Result<(), NoCallRate> {
        let rate = Operation::from_name(operation).and_then(|operation| self.rates[operation as usize].as_mut());
        *rate.ok_or_else(|| NoCallRate { operation: operation.to_owned() })? = per_second;
        Ok(())
    }

    pub(crate) fn of(&self, operation: Operation) -> Option<NonZeroU32> {
        self.rates[operation as usize]
    }
}

/// One token bucket per rate-limited operation.
pub(crate) struct CallRates {
    /// Indexed by operation. `None` if the operation is not limited.
    buckets: Vec<Option<Mutex<TokenBucket>>>,
}

impl CallRates {
    /// Starts with full buckets at `now` (monotonic time). If not enabled, admits every call.
    pub fn new(is_enabled: bool, per_second: &CallsPerSecond, now: Duration) -> Self {
        let bucket = |rate: NonZeroU32| Mutex::new(TokenBucket::new(NonZeroU64::from(rate), now));
        CallRates { buckets: per_second.rates.iter().map(|rate| rate.filter(|_| is_enabled).map(bucket)).collect() }
    }

    /// Admits one call at `now`.
    ///
    /// # Errors
    /// [`RateExceeded`] if the operation's bucket is empty.
    pub fn admit(&self, operation: Operation, now: Duration) -> Result<(), RateExceeded> {
        match &self.buckets[operation as usize] {
            Some(bucket) => bucket.lock().admit(1, now),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_has_its_own_rate() {
        let rates = CallRates::new(true, &CallsPerSecond::default(), Duration::ZERO);
        for _ in 0..5 {
            assert_eq!(rates.admit(Operation::CreateStream, Duration::ZERO), Ok(()));
        }
        let rejection = rates.admit(Operation::CreateStream, Duration::ZERO).expect_err("the sixth at once");
        assert_eq!(rates.admit(Operation::DeleteStream, Duration::ZERO), Ok(()));
        assert_eq!(rates.admit(Operation::CreateStream, rejection.retry_after), Ok(()));
        assert!(rates.admit(Operation::CreateStream, rejection.retry_after).is_err());
    }

    #[test]
    fn a_rate_is_changed_by_the_name_of_its_operation() {
        let mut per_second = CallsPerSecond::default();
        per_second.set("DescribeLimits", NonZeroU32::MIN.saturating_add(1)).expect("counted");
        let operation = "PutRecord".to_owned();
        assert_eq!(per_second.set("PutRecord", NonZeroU32::MIN), Err(NoCallRate { operation }));
        let rates = CallRates::new(true, &per_second, Duration::ZERO);
        let taken = (0..5).filter(|_| rates.admit(Operation::DescribeLimits, Duration::ZERO).is_ok()).count();
        assert_eq!(taken, 2);
    }

    #[test]
    fn every_call_is_admitted_when_rates_are_disabled() {
        let rates = CallRates::new(false, &CallsPerSecond::default(), Duration::ZERO);
        assert!((0..1_000).all(|_| rates.admit(Operation::DescribeLimits, Duration::ZERO).is_ok()));
    }
}
