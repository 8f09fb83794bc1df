//! How many records the batches of one worker may have.
//!
//! A simple worker renews its leases only between batches. If its first batch outlasted the lease time, it would get that
//! batch forever. Batches therefore start small after each grant, and such a worker has stored checkpoints by the time
//! that one is too large. The growth never waits for a checkpoint, because some workers store none.

use anabranch_types::limits::GET_RECORDS_COUNT_MAX;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// A first batch fits into the lease time if each record takes less than this.
const RECORD_TIME: Duration = Duration::from_millis(400);
/// A batch may grow to the number of records sent so far divided by this. That bounds the share that a slow worker
/// repeats.
const GROWTH_DIVISOR: usize = 3;

/// All leases share the growth, so that a fast worker gets few small batches for each shard.
#[derive(Default)]
pub(super) struct BatchSize {
    requested: Option<u32>,
    first: AtomicUsize,
    /// The records in full batches since the last grant. A trickle at the tip must not enlarge a backlog's first batch.
    sent: AtomicUsize,
}

impl BatchSize {
    pub fn new(requested: Option<u32>) -> Self {
        BatchSize { requested, ..BatchSize::default() }
    }

    pub fn restart(&self, lease_time: Duration) {
        self.first.store((lease_time.as_millis() / RECORD_TIME.as_millis()) as usize, Relaxed);
        self.sent.store(0, Relaxed);
    }

    pub fn records_max(&self) -> usize {
        let grown = self.first.load(Relaxed).max(self.sent.load(Relaxed) / GROWTH_DIVISOR);
        self.requested.map_or(grown, |count| count as usize).clamp(1, GET_RECORDS_COUNT_MAX)
    }

    pub fn count_full_batch(&self, records: usize) {
        self.sent.fetch_add(records, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(size: &BatchSize) -> [usize; 25] {
        size.restart(Duration::from_secs(10));
        std::array::from_fn(|_| {
            let records = size.records_max();
            size.count_full_batch(records);
            records
        })
    }

    #[test]
    fn batches_grow_to_the_cap_after_each_grant() {
        let size = BatchSize::new(None);
        let batches = backlog(&size);
        assert_eq!(batches[..7], [25, 25, 25, 25, 33, 44, 59]);
        assert_eq!(batches.last(), Some(&GET_RECORDS_COUNT_MAX));
        assert_eq!(backlog(&size), batches);
    }

    #[test]
    fn a_requested_size_is_fixed_and_capped() {
        assert_eq!(backlog(&BatchSize::new(Some(500))), [500; 25]);
        assert_eq!(backlog(&BatchSize::new(Some(u32::MAX))), [GET_RECORDS_COUNT_MAX; 25]);
    }
}
