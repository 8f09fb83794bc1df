//! Paces the records that a gateway has given back because it cannot decrypt them.
//!
//! They stay visible in the replicated state. The leader passes over them for a moment after each failure, so that
//! receives get the other records and do not spin.

use anabranch_queue::{Action, Kind, Queue, RecordKey, Settlement};
use anabranch_types::Monotonic;
use std::collections::BTreeSet;
use std::time::Duration;

/// Below the shortest wait of a receive, which can then report the error.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Unreadable {
    records: BTreeSet<RecordKey>,
    pub paused_until: Option<Monotonic>,
    /// By kind, on the queue's clock. The records that became visible earlier are all unreadable, and are not searched.
    search_from_ms: [u64; 2],
}

impl Unreadable {
    pub fn settle(&mut self, settlement: &Settlement, now: Monotonic) {
        if settlement.action == Action::Undo {
            self.records.insert(settlement.record);
            self.paused_until.get_or_insert(now + PAUSE);
        } else if self.records.remove(&settlement.record) {
            // It has reached a worker, so some gateway has the key.
            self.paused_until = None;
        }
    }

    pub fn forget(&mut self, record: RecordKey) {
        self.records.remove(&record);
    }

    /// Call it before each round.
    pub fn update(&mut self, queue: &Queue, now: Monotonic) {
        self.paused_until.take_if(|until| *until <= now);
        for (kind, from_ms) in Kind::ALL.into_iter().zip(&mut self.search_from_ms) {
            let first = queue.visible_since(kind, *from_ms).find(|(_, key)| !self.records.contains(key));
            *from_ms = first.map_or(queue.clock_ms(), |(since_ms, _)| since_ms);
        }
    }

    /// The visible records that may be delivered now.
    pub fn deliverable(&self, queue: &Queue, kind: Kind) -> impl Iterator<Item = RecordKey> {
        let from_ms = self.paused_until.map_or(0, |_| self.search_from_ms[kind as usize]);
        let visible = queue.visible_since(kind, from_ms).map(|(_, key)| key);
        visible.filter(move |key| self.paused_until.is_none() || !self.records.contains(key))
    }
}
