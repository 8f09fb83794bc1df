//! The rate limit for pulls.
//!
//! It allows no burst: a piece starts when the time for earlier pieces has passed. The caller does the waiting.

use parking_lot::Mutex;
use std::num::NonZeroU64;
use std::time::Duration;
use tokio::time::Instant;

/// A rate limit shared by all pulls.
pub(crate) struct RateLimit {
    bytes_per_second: Option<NonZeroU64>,
    /// When the next piece may begin.
    next: Mutex<Option<Instant>>,
}

impl RateLimit {
    pub(crate) fn new(bytes_per_second: Option<NonZeroU64>) -> Self {
        RateLimit { bytes_per_second, next: Mutex::new(None) }
    }

    /// Reserves `bytes` and returns how long to wait before fetching them.
    pub(crate) fn take(&self, bytes: u64, now: Instant) -> Duration {
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        let mut next = self.next.lock();
        let begin = next.map_or(now, |next| next.max(now));
        *next = Some(begin + Duration::from_secs_f64(bytes as f64 / rate.get() as f64));
        begin - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_spaced_at_the_rate_and_idle_time_earns_no_burst() {
        let rate_limit = RateLimit::new(NonZeroU64::new(1000));
        let start = Instant::now();
        assert_eq!(rate_limit.take(500, start), Duration::ZERO);
        assert_eq!(rate_limit.take(500, start), Duration::from_millis(500));
        assert_eq!(rate_limit.take(500, start), Duration::from_millis(1000));
        let later = start + Duration::from_secs(60);
        assert_eq!(rate_limit.take(500, later), Duration::ZERO);
        assert_eq!(rate_limit.take(500, later), Duration::from_millis(500));
    }

    #[test]
    fn without_a_rate_nothing_waits() {
        let rate_limit = RateLimit::new(None);
        assert_eq!((rate_limit.take(1 << 40, Instant::now()), rate_limit.take(1, Instant::now())), Default::default());
    }
}
