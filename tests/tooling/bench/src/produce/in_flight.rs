//! Tracks the batches that still have unacknowledged records.

use anyhow::Context;
use std::collections::VecDeque;
use std::time::Instant;

/// Equally sized batches in sending order. Batches and records are each numbered consecutively from 1.
pub struct InFlight {
    records: usize,
    /// The number of completed batches before the first one in the queue.
    before: u64,
    batches: VecDeque<Sent>,
}

struct Sent {
    due: Instant,
    pending: usize,
}

/// A record that has received its result.
#[derive(Debug, PartialEq, Eq)]
pub struct Completed {
    /// The scheduled time of its batch.
    pub due: Instant,
    /// Whether this completes its batch.
    pub is_last: bool,
}

impl InFlight {
    /// Creates an empty tracker for batches of `records` records.
    pub fn new(records: usize) -> InFlight {
        InFlight { records, before: 0, batches: VecDeque::new() }
    }

    /// Adds a sent batch.
    pub fn push(&mut self, due: Instant) {
        self.batches.push_back(Sent { due, pending: self.records });
    }

    /// The first record of the oldest batch that is not complete.
    pub fn settled_below(&self) -> u64 {
        self.before * self.records as u64 + 1
    }

    /// Marks a record as completed. Fails if it is not in flight.
    pub fn completed(&mut self, number: u64) -> anyhow::Result<Completed> {
        let at = number.checked_sub(1).map(|before| before / self.records as u64);
        let at = at.and_then(|batch| usize::try_from(batch.checked_sub(self.before)?).ok());
        let sent = at.and_then(|at| self.batches.get_mut(at)).filter(|sent| sent.pending > 0);
        let sent = sent.with_context(|| format!("got a result for record {number}, which is not in flight"))?;
        sent.pending -= 1;
        let completed = Completed { due: sent.due, is_last: sent.pending == 0 };
        while self.batches.front().is_some_and(|sent| sent.pending == 0) {
            self.batches.pop_front();
            self.before += 1;
        }
        Ok(completed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_complete_in_any_order() {
        let (first, second) = (Instant::now(), Instant::now());
        let mut sent = InFlight::new(2);
        sent.push(first);
        sent.push(second);
        let responses: Vec<_> = [3, 2, 4, 1].map(|number| sent.completed(number).expect("it is in flight")).into();
        let of = |due, is_last| Completed { due, is_last };
        assert_eq!(responses, [of(second, false), of(first, false), of(second, true), of(first, true)]);
        sent.push(first);
        assert_eq!(sent.completed(5).expect("it is in flight"), of(first, false));
    }

    #[test]
    fn a_result_for_a_record_not_in_flight_is_an_error() {
        let mut sent = InFlight::new(1);
        assert!(sent.completed(0).is_err() && sent.completed(1).is_err());
        sent.push(Instant::now());
        assert!(sent.completed(1).is_ok());
        assert!(sent.completed(1).is_err());
    }
}
