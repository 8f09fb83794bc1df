//! The results of a Produce stream, and the partition keys that need more than the order of their shard's queue.
//!
//! A regular record costs no lookup here. Keys are tracked in two cases:
//!
//! - A failure blocks its key until the client acknowledges it.
//! - A record that is invalid or has an explicit hash key does not share a queue with the other records of its key.
//!   From then on, and until no record is pending, a key's records start only while they have the same route.

use super::record::{Outcome, QueuedRecord, RecordResult};
use crate::errors::CallError;
use anabranch_types::HashKey;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// The client acknowledged a record that has no open failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("record {0} has not failed, or is already acknowledged")]
pub(super) struct NoSuchFailure(pub u64);

#[derive(Default)]
pub(super) struct Keys {
    /// Empty, or the keys of all pending records.
    tracked: HashMap<HashKey, Key>,
    /// The tracked keys whose held records may be able to start.
    due: Vec<HashKey>,
    /// The key of each unacknowledged failure, by record number.
    failures: BTreeMap<u64, HashKey>,
    /// The same failures, by key.
    blocked: BTreeSet<(HashKey, u64)>,
    /// The results that the client has not received.
    pub results: VecDeque<RecordResult>,
    /// The number of records without a result.
    pub pending: usize,
}

struct Key {
    /// The number of its records that are queued or in flight. All of them have `route`.
    started: usize,
    route: HashKey,
    held: VecDeque<QueuedRecord>,
}

impl Keys {
    pub fn is_tracking(&self) -> bool {
        !self.tracked.is_empty()
    }

    /// Begins to track a record that is queued or in flight.
    pub fn track(&mut self, record: &QueuedRecord) {
        self.entry(record).started += 1;
    }

    /// Holds a record until [`Keys::release`] returns it.
    pub fn hold(&mut self, record: QueuedRecord) {
        self.due.push(record.key);
        self.entry(&record).held.push_back(record);
    }

    fn entry(&mut self, record: &QueuedRecord) -> &mut Key {
        self.tracked.entry(record.key).or_insert_with(|| Key { started: 0, route: record.route, held: VecDeque::new() })
    }

    pub fn held_mut(&mut self) -> impl Iterator<Item = &mut QueuedRecord> {
        self.tracked.values_mut().flat_map(|key| &mut key.held)
    }

    /// The next held record that cannot overtake an earlier one of its key.
    pub fn release(&mut self) -> Option<QueuedRecord> {
        while let Some(name) = self.due.last() {
            if let Some(key) = self.tracked.get_mut(name) {
                let is_idle = key.started == 0;
                let route = key.route;
                let may_start = |next: &mut QueuedRecord| is_idle || (next.route == route && next.entry.is_ok());
                if let Some(record) = key.held.pop_front_if(may_start) {
                    key.started += 1;
                    key.route = record.route;
                    return Some(record);
                }
                if is_idle {
                    self.tracked.remove(name);
                }
            }
            self.due.pop();
        }
        None
    }

    /// Reports `record` as blocked if its key has an open failure. Returns whether it did.
    pub fn finish_if_blocked(&mut self, record: &QueuedRecord) -> bool {
        if self.blocked.is_empty() {
            return false;
        }
        let Some(&(_, by)) = self.blocked.range((record.key, 0)..=(record.key, u64::MAX)).next() else { return false };
        self.finish(record, Outcome::Blocked(by));
        true
    }

    /// Reports `record` as failed, and blocks its key.
    pub fn fail(&mut self, record: &QueuedRecord, error: Box<CallError>) {
        self.blocked.insert((record.key, record.number));
        self.failures.insert(record.number, record.key);
        self.finish(record, Outcome::Failed(error));
    }

    pub fn finish(&mut self, record: &QueuedRecord, outcome: Outcome) {
        self.pending -= 1;
        self.results.push_back(RecordResult { number: record.number, batch: record.batch, outcome });
        if self.is_tracking() {
            let key = self.tracked.get_mut(&record.key).expect("all pending records are tracked, or none");
            key.started -= 1;
            self.due.extend((key.started == 0).then_some(record.key));
        }
    }

    /// Acknowledges a failure. Once a key has none left, its new records are written again.
    ///
    /// # Errors
    /// [`NoSuchFailure`]. Nothing changes.
    pub fn acknowledge(&mut self, number: u64) -> Result<(), NoSuchFailure> {
        let key = self.failures.remove(&number).ok_or(NoSuchFailure(number))?;
        self.blocked.remove(&(key, number));
        Ok(())
    }

    /// The number of unacknowledged failures.
    pub fn failures(&self) -> usize {
        self.failures.len()
    }
}
