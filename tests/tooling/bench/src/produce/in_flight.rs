//! Batches that were sent and are not answered whole.

use anyhow::Context;
use std::collections::VecDeque;
use std::time::Instant;

/// Batches of equally many records, numbered in the order of their sending from 1 on; their records
/// are numbered through, from 1 on too.
pub struct InFlight {
    records: usize,
    /// The number of the batch at the front, less one.
    before: u64,
    batches: VecDeque<Sent>,
}

struct Sent {
    due: Instant,
    pending: usize,
}

/// What an answer told.
#[derive(Debug, PartialEq, Eq)]
pub struct Completed {
    /// When the record's batch was due.
    pub due: Instant,
    /// Whether it was the last one of its batch.
    pub is_last: bool,
}

impl InFlight {
    /// None yet.
    pub fn new(records: usize) -> InFlight {
        InFlight { records, before: 0, batches: VecDeque::new() }
    }

    /// The next batch is sent.
    pub fn push(&mut self, due: Instant) {
        self.batches.push_back(Sent { due, pending: self.records });
    }

    /// A record was answered.
    ///
    /// # Errors
    /// When no record of that number waits for an answer.
    pub fn completed(&mut self, number: u64) -> anyhow::Result<Completed> {
        let at = number.checked_sub(1).map(|before| before / self.records as u64);
        let at = at.and_then(|batch| usize::try_from(batch.checked_sub(self.before)?).ok());
        let sent = at.and_then(|at| self.batches.get_mut(at)).filter(|sent| sent.pending > 0);
        let sent = sent.with_context(|| format!("an answer to record {number}, which waits for none"))?;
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
    fn batches_are_answered_in_any_order() {
        let (first, second) = (Instant::now(), Instant::now());
        let mut sent = InFlight::new(2);
        sent.push(first);
        sent.push(second);
        let responses: Vec<_> = [3, 2, 4, 1].map(|number| sent.completed(number).expect("it waits")).into();
        let of = |due, is_last| Completed { due, is_last };
        assert_eq!(responses, [of(second, false), of(first, false), of(second, true), of(first, true)]);
        sent.push(first);
        assert_eq!(sent.completed(5).expect("it waits"), of(first, false));
    }

    #[test]
    fn an_answer_that_nothing_waits_for_is_an_error() {
        let mut sent = InFlight::new(1);
        assert!(sent.completed(0).is_err() && sent.completed(1).is_err());
        sent.push(Instant::now());
        assert!(sent.completed(1).is_ok());
        assert!(sent.completed(1).is_err());
    }
}
