//! Rate limits of control-plane operations, per account or per stream (LimitExceededException).
//!
//! Each gateway counts separately, so an account can make N times as many calls through N nodes. The limits exist to
//! protect a node. The users and roles that are calling share each rate fairly.

mod shared_rate;

use anabranch_limiter::RateExceeded;
use anabranch_runtime::{PoolUnit, Pools, Pressure, PressureKind};
use anabranch_service::{Operation, Principal};
use anabranch_types::{Holder, Monotonic, StreamUid};
use parking_lot::Mutex;
use shared_rate::SharedRate;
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
    pressure: Pressure,
}

struct Buckets {
    rate: NonZeroU64,
    /// Each bucket with the time of its last use. The key `None` is the account.
    by_stream: BTreeMap<Option<StreamUid>, (SharedRate, Monotonic)>,
    /// When idle buckets were last dropped.
    swept: Monotonic,
}

impl CallRates {
    /// Starts with full buckets. If not enabled, admits every call.
    pub fn new(is_enabled: bool, per_second: &CallsPerSecond, pools: &Pools) -> Self {
        let buckets = |rate: NonZeroU32| {
            Mutex::new(Buckets { rate: rate.into(), by_stream: BTreeMap::new(), swept: Monotonic::ZERO })
        };
        CallRates {
            operations: per_second.rates.iter().map(|rate| rate.filter(|_| is_enabled).map(buckets)).collect(),
            pressure: pools.pressure("call_rates", PoolUnit::Calls),
        }
    }

    /// Admits one call at `now`. It counts against `stream` if one is given, and otherwise against the account.
    ///
    /// # Errors
    /// [`RateExceeded`] if that bucket has nothing for `caller`.
    pub fn admit(
        &self,
        operation: Operation,
        stream: Option<StreamUid>,
        caller: &Principal,
        now: Monotonic,
    ) -> Result<(), RateExceeded> {
        let Some(buckets) = &self.operations[operation as usize] else { return Ok(()) };
        let Buckets { rate, by_stream, swept } = &mut *buckets.lock();
        if now >= *swept + IDLE_MAX {
            by_stream.retain(|_, (_, used)| now < *used + IDLE_MAX);
            *swept = now;
        }
        let (bucket, used) = by_stream.entry(stream).or_insert_with(|| (SharedRate::new(*rate, now), now));
        *used = now;
        let admitted = bucket.admit(Holder::of_user(caller.user()), caller.origin.address, now);
        admitted.inspect_err(|_| self.pressure.note(PressureKind::Rejected, || bucket.holdings()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(is_enabled: bool, per_second: &CallsPerSecond) -> CallRates {
        CallRates::new(is_enabled, per_second, &Pools::default())
    }

    fn admit(rates: &CallRates, operation: Operation, now: Monotonic) -> Result<(), RateExceeded> {
        rates.admit(operation, None, &Principal::of_access_key("alone"), now)
    }

    #[test]
    fn each_operation_has_its_own_rate() {
        let rates = rates(true, &CallsPerSecond::default());
        for _ in 0..5 {
            assert_eq!(admit(&rates, Operation::CreateStream, Monotonic::ZERO), Ok(()));
        }
        let rejection = admit(&rates, Operation::CreateStream, Monotonic::ZERO).expect_err("the sixth at once");
        assert_eq!(admit(&rates, Operation::DeleteStream, Monotonic::ZERO), Ok(()));
        assert_eq!(admit(&rates, Operation::CreateStream, Monotonic::ZERO + rejection.retry_after), Ok(()));
        assert!(admit(&rates, Operation::CreateStream, Monotonic::ZERO + rejection.retry_after).is_err());
    }

    #[test]
    fn a_rate_is_changed_by_the_name_of_its_operation() {
        let mut per_second = CallsPerSecond::default();
        per_second.set("DescribeLimits", NonZeroU32::MIN.saturating_add(1)).expect("counted");
        let operation = "PutRecord".to_owned();
        assert_eq!(per_second.set("PutRecord", NonZeroU32::MIN), Err(NoCallRate { operation }));
        let rates = rates(true, &per_second);
        let taken = (0..5).filter(|_| admit(&rates, Operation::DescribeLimits, Monotonic::ZERO).is_ok()).count();
        assert_eq!(taken, 2);
    }

    #[test]
    fn every_call_is_admitted_when_rates_are_disabled() {
        let rates = rates(false, &CallsPerSecond::default());
        assert!((0..1_000).all(|_| admit(&rates, Operation::DescribeLimits, Monotonic::ZERO).is_ok()));
    }

    #[test]
    fn the_buckets_of_idle_streams_are_dropped() {
        let rates = rates(true, &CallsPerSecond::default());
        let operation = Operation::ListStreamConsumers;
        let caller = Principal::of_access_key("alone");
        for uid in 1..=100 {
            assert_eq!(rates.admit(operation, Some(StreamUid(uid)), &caller, Monotonic::ZERO), Ok(()));
        }
        assert_eq!(rates.admit(operation, Some(StreamUid(1)), &caller, Monotonic::ZERO + IDLE_MAX), Ok(()));
        assert_eq!(
            rates.operations[operation as usize].as_ref().map(|buckets| buckets.lock().by_stream.len()),
            Some(1)
        );
    }
}
