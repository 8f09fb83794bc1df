//! Tracks the batches with pending records. A batch stays in memory until all its records have results, because they
//! are slices of one message.

use std::collections::BTreeMap;

/// Open batches by number.
#[derive(Debug, Default)]
pub(super) struct Batches {
    open: BTreeMap<u64, Batch>,
    last: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batch {
    /// The number of records without a result.
    pub pending: usize,
    /// Data and key bytes, as credits count them.
    pub bytes: u64,
    /// The bytes that its message is charged for.
    pub message_bytes: usize,
}

impl Batches {
    /// Opens a batch. Returns false unless its number is above the previous one.
    pub fn begin(&mut self, number: u64, batch: Batch) -> bool {
        if self.last.is_some_and(|last| number <= last) {
            return false;
        }
        self.last = Some(number);
        self.open.insert(number, batch);
        true
    }

    /// Counts one record's result. Returns the batch if that completes it.
    ///
    /// # Panics
    /// If the batch is not open, which would mean that a record got two results.
    pub fn complete_record(&mut self, number: u64) -> Option<Batch> {
        let batch = self.open.get_mut(&number).expect("a batch is open until each of its records has a result");
        batch.pending -= 1;
        if batch.pending > 0 {
            return None;
        }
        self.open.remove(&number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_completes_with_its_last_record_and_numbers_must_grow() {
        let mut batches = Batches::default();
        let batch = Batch { pending: 2, bytes: 10, message_bytes: 20 };
        assert!(batches.begin(5, batch) && batches.begin(7, Batch { pending: 1, ..batch }));
        assert!(!batches.begin(7, batch) && !batches.begin(6, batch));
        assert_eq!(batches.complete_record(5), None);
        assert_eq!(batches.complete_record(7), Some(Batch { pending: 0, ..batch }));
        assert_eq!(batches.complete_record(5), Some(Batch { pending: 0, ..batch }));
    }
}
