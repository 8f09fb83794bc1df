//! When a replica's periodic flushes are due.
//!
//! A node starts all its replicas at once. With a common schedule, it would flush a whole period's writes in one burst
//! that delays puts and readers.

use anabranch_runtime::Random;
use anabranch_types::Monotonic;
use std::time::Duration;

pub(super) struct FlushSchedule {
    period: Duration,
    due_at: Monotonic,
}

impl FlushSchedule {
    /// The first flush is due in the second half of the period, because a starting node is busy catching up.
    pub(super) fn new(period: Duration, now: Monotonic, random: &dyn Random) -> Self {
        let advance = period * (random.u64() % 500) as u32 / 1_000;
        FlushSchedule { period, due_at: now.plus(period.saturating_sub(advance)) }
    }

    pub(super) fn is_due(&self, now: Monotonic) -> bool {
        now >= self.due_at
    }

    /// Keeps the phase, because idle replicas all flush when a load begins.
    pub(super) fn record_flush(&mut self, now: Monotonic) {
        if let Some(late) = now.checked_sub(self.due_at) {
            let into_period = Duration::from_nanos((late.as_nanos() % self.period.as_nanos()) as u64);
            self.due_at = now.minus(into_period).plus(self.period);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;
    use std::collections::BTreeMap;

    #[test]
    fn replicas_flush_once_a_period_at_different_times_even_after_idling() {
        let random = SeededRandom::new(1);
        for load_starts in [0, 45, 100_000] {
            let mut flushes_by_second = BTreeMap::<u64, u32>::new();
            for _ in 0..100 {
                let mut schedule = FlushSchedule::new(Duration::from_secs(60), Monotonic::from_secs(0), &random);
                let mut flushes = Vec::new();
                for second in load_starts..load_starts + 300 {
                    if schedule.is_due(Monotonic::from_secs(second)) {
                        schedule.record_flush(Monotonic::from_secs(second));
                        flushes.push(second);
                    }
                }
                assert!(flushes[0] <= load_starts + 60 && flushes[1] <= flushes[0] + 60, "{flushes:?}");
                assert!(flushes[1..].windows(2).all(|pair| pair[1] == pair[0] + 60), "{flushes:?}");
                flushes[1..].iter().for_each(|second| *flushes_by_second.entry(*second).or_default() += 1);
            }
            assert!(flushes_by_second.values().all(|count| *count <= 12), "{flushes_by_second:?}");
        }
    }
}
