//! Distinguishes memory that stays exhausted from a burst that is throttled.

use anabranch_runtime::MemoryUse;
use anabranch_types::Monotonic;
use std::time::Duration;

/// Memory is short while less than this share of the budget is free.
const FREE_DIVISOR: u64 = 8;
const EXHAUSTED_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Exhaustion {
    /// The time and the count of failed requests at the last observation without a shortage.
    free_at: Monotonic,
    failed: u64,
}

impl Exhaustion {
    /// Records the `usage` at `now`. Returns whether a shortage has lasted and has cost a request.
    pub fn observe(&mut self, usage: MemoryUse, now: Monotonic) -> bool {
        let failed = usage.rejected + usage.reclaimed;
        if usage.bytes_max - usage.taken_bytes >= usage.bytes_max / FREE_DIVISOR {
            *self = Exhaustion { free_at: now, failed };
        }
        now >= self.free_at + EXHAUSTED_AFTER && failed > self.failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which memory counts as exhausted. `at` gives the percentage in use and the rejections.
    fn exhausted(at: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut exhaustion = Exhaustion::default();
        let is_exhausted = |second: &u64| {
            let (taken_bytes, rejected) = at(*second);
            let usage = MemoryUse { bytes_max: 100, taken_bytes, rejected, reclaimed: 0 };
            exhaustion.observe(usage, Monotonic::from_secs(*second))
        };
        (0..30).filter(is_exhausted).collect()
    }

    #[test]
    fn only_a_lasting_shortage_with_rejections_counts() {
        assert_eq!(exhausted(|second| (if (5..17).contains(&second) { 95 } else { 10 }, second)), [14, 15, 16]);
        assert!(exhausted(|second| (if second % 8 == 0 { 60 } else { 100 }, second)).is_empty());
        assert!(exhausted(|_| (95, 0)).is_empty());
    }
}
