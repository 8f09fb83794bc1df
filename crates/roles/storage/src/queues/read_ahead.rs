//! Decides how far a queue reads ahead. Those records are request memory, and the other shards wait behind them.

use anabranch_memory::MemoryUse;
use anabranch_types::Monotonic;
use std::time::Duration;

/// Records are kept for at most one period.
const PERIOD: Duration = Duration::from_secs(1);
/// No records are kept while more than the budget divided by this is in use. That bounds all queues together.
const BUDGET_DIVISOR: u64 = 4;
/// No records are kept for this long after a request was rejected, so that its retry finds free memory.
const SHORTAGE: Duration = Duration::from_secs(5);
/// Enough to estimate a small burst.
const RECORDS_MIN: usize = 32;

#[derive(Default)]
pub(super) struct ReadAhead {
    /// The records that receives took in the previous period and in this one.
    taken: [usize; 2],
    period_end: Monotonic,
    rejected: u64,
    short_until: Monotonic,
    is_short: bool,
}

impl ReadAhead {
    pub fn new(memory: MemoryUse, now: Monotonic) -> Self {
        ReadAhead { rejected: memory.rejected, period_end: now + PERIOD, ..ReadAhead::default() }
    }

    pub fn count_taken(&mut self) {
        self.taken[1] += 1;
    }

    /// The records to scan for a receive that wants `wanted`. It follows the pace of the workers.
    pub fn scan_records(&self, wanted: usize) -> usize {
        if self.is_short { wanted } else { self.taken.into_iter().fold(wanted.max(RECORDS_MIN), usize::max) }
    }

    /// Whether the records that were read ahead may stay.
    pub fn may_keep(&mut self, memory: MemoryUse, now: Monotonic) -> bool {
        if std::mem::replace(&mut self.rejected, memory.rejected) != memory.rejected {
            self.short_until = now + SHORTAGE;
        }
        self.is_short = now < self.short_until || memory.taken_bytes > memory.bytes_max / BUDGET_DIVISOR;
        if now < self.period_end {
            return !self.is_short;
        }
        self.period_end = now + PERIOD;
        self.taken = [self.taken[1], 0];
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FREE: MemoryUse = MemoryUse { bytes_max: 100, taken_bytes: 25, rejected: 7, reclaimed: 0 };

    #[test]
    fn scans_grow_and_shrink_with_the_pace_of_the_workers() {
        let mut ahead = ReadAhead::new(FREE, Monotonic::ZERO);
        (0..900).for_each(|_| ahead.count_taken());
        for (period, records) in [(1, 900), (2, RECORDS_MIN)] {
            assert!(!ahead.may_keep(FREE, Monotonic::ZERO + period * PERIOD));
            assert_eq!(ahead.scan_records(1), records);
        }
    }

    #[test]
    fn nothing_is_kept_while_memory_is_short_or_soon_after_a_rejection() {
        let mut ahead = ReadAhead::new(FREE, Monotonic::ZERO);
        let used = MemoryUse { taken_bytes: 26, ..FREE };
        let rejected = MemoryUse { rejected: 8, ..FREE };
        let kept = [FREE, used, FREE, rejected, rejected].map(|memory| ahead.may_keep(memory, Monotonic::ZERO));
        assert_eq!(kept, [true, false, true, false, false]);
        assert_eq!(ahead.scan_records(1), 1);
        ahead.may_keep(rejected, Monotonic::ZERO + SHORTAGE);
        assert!(ahead.may_keep(rejected, Monotonic::ZERO + SHORTAGE));
    }
}
