//! Rate limits of control-plane operations, per account or per stream (LimitExceededException).
//!
//! Each gateway counts separately, so an account can make N times as many calls through N nodes. The limits exist to
//! protect a node.

use anabranch_api::Operation;
use anabranch_limiter::{RateExceeded, TokenBucket};
use anabranch_types::{Monotonic, StreamUid};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

/// The calls per second that are allowed for each operation. The burst size equals the rate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallsPerSecond {
    /// Indexed by operation. `None` if the operation has no rate limit.
    rates: Vec<Option<NonZeroU32>>,
}

/// The operation is unknown or has no rate limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{operation:?} is not a rate-limited operation")]
pub struct NoCallRate {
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

/// A bucket that is unused for this long has refilled, so it can be dropped.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The token buckets of the rate-limited operations.
pub(crate) struct CallRates {
    /// Indexed by operation. `None` if the operation is not limited.
    operations: Vec<Option<Mutex<Buckets>>>,
}

struct Buckets {
    rate: NonZeroU64,
    /// Each bucket with the time of its last use. The key `None` is the account.
    by_stream: BTreeMap<Option<StreamUid>, (TokenBucket, Monotonic)>,
    /// When idle buckets were last dropped.
    swept: Monotonic,
}

impl CallRates {
    /// Starts with full buckets at `now`. If not enabled, admits every call.
    pub fn new(is_enabled: bool, per_second: &CallsPerSecond, now: Monotonic) -> Self {
        let buckets =
            |rate: NonZeroU32| Mutex::new(Buckets { rate: rate.into(), by_stream: BTreeMap::new(), swept: now });
        CallRates { operations: per_second.rates.iter().map(|rate| rate.filter(|_| is_enabled).map(buckets)).collect() }
    }

    /// Admits one call at `now`. It counts against `stream` if one is given, and otherwise against the account.
    ///
    /// # Errors
    /// [`RateExceeded`] if that bucket is empty.
    pub fn admit(&self, operation: Operation, stream: Option<StreamUid>, now: Monotonic) -> Result<(), RateExceeded> {
        let Some(buckets) = &self.operations[operation as usize] else { return Ok(()) };
        let Buckets { rate, by_stream, swept } = &mut *buckets.lock();
        if now >= *swept + IDLE_MAX {
            by_stream.retain(|_, (_, used)| now < *used + IDLE_MAX);
            *swept = now;
        }
        let (bucket, used) = by_stream.entry(stream).or_insert_with(|| (TokenBucket::new(*rate, now), now));
        *used = now;
        bucket.admit(1, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_has_its_own_rate() {
        let rates = CallRates::new(true, &CallsPerSecond::default(), Monotonic::ZERO);
        for _ in 0..5 {
            assert_eq!(rates.admit(Operation::CreateStream, None, Monotonic::ZERO), Ok(()));
        }
        let rejection = rates.admit(Operation::CreateStream, None, Monotonic::ZERO).expect_err("the sixth at once");
        assert_eq!(rates.admit(Operation::DeleteStream, None, Monotonic::ZERO), Ok(()));
        assert_eq!(rates.admit(Operation::CreateStream, None, Monotonic::ZERO + rejection.retry_after), Ok(()));
        assert!(rates.admit(Operation::CreateStream, None, Monotonic::ZERO + rejection.retry_after).is_err());
    }

    #[test]
    fn a_rate_is_changed_by_the_name_of_its_operation() {
        let mut per_second = CallsPerSecond::default();
        per_second.set("DescribeLimits", NonZeroU32::MIN.saturating_add(1)).expect("counted");
        let operation = "PutRecord".to_owned();
        assert_eq!(per_second.set("PutRecord", NonZeroU32::MIN), Err(NoCallRate { operation }));
        let rates = CallRates::new(true, &per_second, Monotonic::ZERO);
        let taken = (0..5).filter(|_| rates.admit(Operation::DescribeLimits, None, Monotonic::ZERO).is_ok()).count();
        assert_eq!(taken, 2);
    }

    #[test]
    fn every_call_is_admitted_when_rates_are_disabled() {
        let rates = CallRates::new(false, &CallsPerSecond::default(), Monotonic::ZERO);
        assert!((0..1_000).all(|_| rates.admit(Operation::DescribeLimits, None, Monotonic::ZERO).is_ok()));
    }

    #[test]
    fn the_buckets_of_idle_streams_are_dropped() {
        let (rates, operation) =
            (CallRates::new(true, &CallsPerSecond::default(), Monotonic::ZERO), Operation::ListStreamConsumers);
        for uid in 1..=100 {
            assert_eq!(rates.admit(operation, Some(StreamUid(uid)), Monotonic::ZERO), Ok(()));
        }
        assert_eq!(rates.admit(operation, Some(StreamUid(1)), Monotonic::ZERO + IDLE_MAX), Ok(()));
        assert_eq!(
            rates.operations[operation as usize].as_ref().map(|buckets| buckets.lock().by_stream.len()),
            Some(1)
        );
    }
}
