//! Compares what was acknowledged with what was delivered. It forgets a record once both have happened.

use serde::Serialize;
use std::collections::HashMap;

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
    /// For each key, how many records were delivered.
    delivered: Vec<u64>,
}

impl Ledger {
    pub fn new(keys: u64) -> Self {
        let zeros = vec![0; keys as usize];
        Ledger { counts: Counts::default(), open: HashMap::new(), newest: zeros.clone(), delivered: zeros }
    }

    pub fn keys(&self) -> u64 {
        self.newest.len() as u64
    }

    /// The records without a result.
    pub fn pending(&self) -> u64 {
        self.counts.sent - self.counts.acknowledged - self.counts.failed - self.counts.unconfirmed
    }

    pub fn oldest_pending(&self) -> Option<u64> {
        let pending = self.open.iter().filter(|(_, state)| matches!(state, State::Sent | State::Delivered));
        pending.map(|(number, _)| *number).min()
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
        self.delivered[key] += 1;
        true
    }

    /// What a read of the whole stream must find, if it begins now.
    pub fn audit(&self) -> Audit {
        let undelivered = self.open.iter().filter(|(_, state)| **state != State::Delivered);
        let undelivered = undelivered.map(|(number, state)| (*number, *state == State::Settled(Outcome::Acknowledged)));
        Audit { undelivered: undelivered.collect(), unseen: self.delivered.clone() }
    }

    /// Call it once, after the audit has reached the end of every shard.
    pub fn count_lost(&mut self, audit: &Audit) {
        self.counts.lost += audit.unseen.iter().sum::<u64>();
        for (number, _) in audit.undelivered.iter().filter(|(_, is_missing)| **is_missing) {
            if let Some(state @ State::Settled(_)) = self.open.get_mut(number) {
                *state = State::Lost;
                self.counts.undelivered -= 1;
                self.counts.lost += 1;
            }
        }
    }
}

pub(super) struct Audit {
    /// Each record that has not arrived, and whether it is acknowledged but not found yet.
    undelivered: HashMap<u64, bool>,
    /// For each key, the delivered records that are not found yet. A list of them would grow with the run.
    unseen: Vec<u64>,
}

impl Audit {
    pub fn find(&mut self, number: u64) {
        if let Some(is_missing) = self.undelivered.get_mut(&number) {
            *is_missing = false;
        } else {
            let key = (number % self.unseen.len() as u64) as usize;
            self.unseen[key] = self.unseen[key].saturating_sub(1);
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
            let mut stored = Vec::new();
            let mut never_delivered = 0;
            for _ in 0..20 {
                // The first and the last have the same key.
                let sent: Vec<u64> = (0..=KEYS).map(|_| ledger.send()).collect();
                let mut arrivals: Vec<_> = sent.iter().copied().map(Some).collect();
                stored.extend(&sent);
                match random.u64() % 7 {
                    0 => {
                        arrivals.pop();
                        stored.pop();
                        expected.lost += 1;
                        never_delivered += 1;
                    }
                    4 => expected.lost += u64::from(stored.pop().is_some()),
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

            let mut audit = ledger.audit();
            stored.into_iter().for_each(|number| audit.find(number));
            ledger.count_lost(&audit);
            assert_eq!(ledger.counts, Counts { sent: 80, acknowledged: 80, ..expected }, "seed {seed}");
            assert_eq!(expected.delivered, 80 - never_delivered);
            assert_eq!(ledger.open.len() as u64, never_delivered);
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
