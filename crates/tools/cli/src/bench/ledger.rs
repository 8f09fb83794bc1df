//! Compares what was acknowledged with what was delivered. It forgets a record once both have happened.

use serde::Serialize;
use std::collections::{HashMap, HashSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Acknowledged,
    /// The cluster has rejected the record.
    Failed,
    /// The record may or may not be stored.
    Unconfirmed,
}

/// A record that still lacks its result or its delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Sent,
    /// The reader was faster than the result.
    Delivered,
    Settled(Outcome),
    /// Acknowledged, but absent from the stream.
    Lost,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    pub sent: u64,
    pub acknowledged: u64,
    pub failed: u64,
    pub unconfirmed: u64,
    pub delivered: u64,
    pub lost: u64,
    pub repeated: u64,
    pub reordered: u64,
    /// Records whose data no put of this run had.
    pub corrupt: u64,
    /// Acknowledged records that have not arrived, and are not known to be lost.
    pub undelivered: u64,
}

pub(super) struct Ledger {
    pub counts: Counts,
    open: HashMap<u64, State>,
    /// For each key, the highest number that was delivered.
    newest: Vec<u64>,
}

impl Ledger {
    pub fn new(keys: u64) -> Self {
        Ledger { counts: Counts::default(), open: HashMap::new(), newest: vec![0; keys as usize] }
    }

    pub fn keys(&self) -> u64 {
        self.newest.len() as u64
    }

    /// The records without a result.
    pub fn pending(&self) -> u64 {
        self.counts.sent - self.counts.acknowledged - self.counts.failed - self.counts.unconfirmed
    }

    /// Returns the number of a new record. Its key is that number modulo [`Ledger::keys`].
    pub fn send(&mut self) -> u64 {
        let number = self.counts.sent;
        self.counts.sent += 1;
        self.open.insert(number, State::Sent);
        number
    }

    pub fn settle(&mut self, number: u64, outcome: Outcome) {
        match outcome {
            Outcome::Acknowledged => self.counts.acknowledged += 1,
            Outcome::Failed => self.counts.failed += 1,
            Outcome::Unconfirmed => self.counts.unconfirmed += 1,
        }
        if self.open.insert(number, State::Settled(outcome)) == Some(State::Delivered) {
            self.open.remove(&number);
        } else if outcome == Outcome::Acknowledged {
            self.counts.undelivered += 1;
        }
    }

    /// Returns whether this is the first delivery of a record of this run.
    pub fn deliver(&mut self, number: Option<u64>) -> bool {
        let Some(number) = number.filter(|number| *number < self.counts.sent) else {
            self.counts.corrupt += 1;
            return false;
        };
        let state = self.open.get(&number).copied();
        if matches!(state, None | Some(State::Delivered)) {
            self.counts.repeated += 1;
            return false;
        }

        self.counts.delivered += 1;
        match state {
            Some(State::Settled(Outcome::Acknowledged)) => self.counts.undelivered -= 1,
            Some(State::Lost) => self.counts.lost -= 1,
            _ => {}
        }
        if state == Some(State::Sent) {
            self.open.insert(number, State::Delivered);
        } else {
            self.open.remove(&number);
        }

        // The writer has stopped waiting for an unconfirmed record, so its successors may overtake it.
        let key = (number % self.keys()) as usize;
        if number < self.newest[key] && state != Some(State::Settled(Outcome::Unconfirmed)) {
            self.counts.reordered += 1;
        }
        self.newest[key] = self.newest[key].max(number);
        true
    }

    pub fn undelivered(&self) -> HashSet<u64> {
        let awaited = self.open.iter().filter(|(_, state)| **state == State::Settled(Outcome::Acknowledged));
        awaited.map(|(number, _)| *number).collect()
    }

    /// Counts those of `numbers` as lost that are still undelivered.
    pub fn note_absent(&mut self, numbers: &HashSet<u64>) {
        for number in self.undelivered().intersection(numbers) {
            self.open.insert(*number, State::Lost);
            self.counts.undelivered -= 1;
            self.counts.lost += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    const KEYS: u64 = 3;

    #[test]
    fn each_planted_violation_is_counted_and_only_lost_records_stay_in_memory() {
        for seed in 0..300 {
            let random = SeededRandom::new(seed);
            let mut ledger = Ledger::new(KEYS);
            let mut expected = Counts::default();
            for _ in 0..20 {
                // The first and the last have the same key.
                let sent: Vec<u64> = (0..=KEYS).map(|_| ledger.send()).collect();
                let mut arrivals: Vec<_> = sent.iter().copied().map(Some).collect();
                match random.u64() % 6 {
                    0 => expected.lost += u64::from(arrivals.pop().is_some()),
                    1 => {
                        arrivals.push(arrivals[0]);
                        expected.repeated += 1;
                    }
                    2 => {
                        arrivals.reverse();
                        expected.reordered += 1;
                    }
                    3 => {
                        arrivals.extend([None, Some(u64::MAX)]);
                        expected.corrupt += 2;
                    }
                    _ => {}
                }

                let (early, late) = arrivals.split_at(random.u64() as usize % arrivals.len());
                expected.delivered += early.iter().filter(|number| ledger.deliver(**number)).count() as u64;
                sent.iter().for_each(|number| ledger.settle(*number, Outcome::Acknowledged));
                expected.delivered += late.iter().filter(|number| ledger.deliver(**number)).count() as u64;
            }

            ledger.note_absent(&ledger.undelivered());
            assert_eq!(ledger.counts, Counts { sent: 80, acknowledged: 80, ..expected }, "seed {seed}");
            assert_eq!(expected.delivered, 80 - expected.lost);
            assert_eq!(ledger.open.len() as u64, expected.lost);
        }
    }

    #[test]
    fn a_record_without_an_acknowledgement_may_be_absent_and_an_unconfirmed_one_may_be_late() {
        let mut ledger = Ledger::new(1);
        for outcome in [Outcome::Failed, Outcome::Unconfirmed, Outcome::Unconfirmed, Outcome::Acknowledged] {
            let number = ledger.send();
            ledger.settle(number, outcome);
        }
        assert!(ledger.deliver(Some(3)) && ledger.deliver(Some(1)));
        let expected =
            Counts { sent: 4, acknowledged: 1, failed: 1, unconfirmed: 2, delivered: 2, ..Counts::default() };
        assert_eq!(ledger.counts, expected);
    }
}
