//! One queue's state in one data group, and the rules of delivery (I14).

use crate::call::Counts;
use crate::entry::{Action, Batch, Claim, Delivery, Outcome, Settled, Settlement};
use crate::limits::ENTRY_RECORDS_MAX;
use crate::pending::{Kind, Pending, PendingTable, RecordKey};
use anabranch_types::{Counter, MapVersion, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A record below its shard's cursor is pending or finished. All others have never been delivered.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Queue {
    pub(crate) applied: u64,
    pub(crate) clock_ms: u64,
    pub(crate) map_version: u64,
    pub(crate) cursors: BTreeMap<ShardId, Counter>,
    pub(crate) pending: PendingTable,
}

/// A queue's state for one shard, as a backup holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardProgress {
    cursor: Counter,
    pending: Vec<(Counter, Pending)>,
}

impl Queue {
    /// The index of its latest entry.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// A catalog from this version on lacks the queue only if it was deleted.
    pub fn map_version(&self) -> MapVersion {
        MapVersion(self.map_version)
    }

    /// `None` before the shard's first delivery.
    pub fn cursor(&self, shard: ShardId) -> Option<Counter> {
        self.cursors.get(&shard).copied()
    }

    /// The shards that have a cursor.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.cursors.keys().copied()
    }

    pub fn pending_count(&self, kind: Kind) -> usize {
        self.pending.visible(kind).len() + self.pending.in_flight(kind).len()
    }

    pub fn has_pending(&self) -> bool {
        !self.pending.records().is_empty()
    }

    /// The records that can be delivered again, by the time on the queue's clock at which they became visible.
    pub fn visible_since(&self, kind: Kind, from_ms: u64) -> impl Iterator<Item = (u64, RecordKey)> {
        self.pending.visible(kind).range((from_ms, (ShardId(0), Counter::ZERO))..).copied()
    }

    /// `None` unless the record is pending.
    pub fn kind_of(&self, record: RecordKey) -> Option<Kind> {
        self.pending.records().get(&record).map(|record| record.kind)
    }

    /// Of all pending records, including dead letters.
    pub fn oldest_arrival(&self) -> Option<Timestamp> {
        self.cursors.keys().filter_map(|shard| Some(self.pending.of_shard(*shard).next()?.1.arrival)).min()
    }

    /// A batch with a later clock releases a record.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        Kind::ALL.iter().filter_map(|kind| Some(self.pending.in_flight(*kind).first()?.0)).min()
    }

    pub fn arrived_before(&self, time: Timestamp) -> impl Iterator<Item = RecordKey> {
        let shards = self.cursors.keys().map(|shard| self.pending.of_shard(*shard));
        shards.flat_map(move |all| all.take_while(move |(_, record)| record.arrival < time)).map(|(key, _)| *key)
    }

    /// The pending records of `shard` below `counter`.
    pub fn pending_below(&self, shard: ShardId, counter: Counter) -> impl Iterator<Item = RecordKey> {
        self.pending.of_shard(shard).map(|(key, _)| *key).take_while(move |key| key.1 < counter)
    }

    /// Counts the pending records.
    pub fn counts(&self) -> Counts {
        let oldest = |shard: &ShardId| self.pending.of_shard(*shard).find(|(_, record)| record.kind == Kind::Ordinary);
        Counts {
            visible: self.pending.visible(Kind::Ordinary).len() as u64,
            has_more_visible: false,
            in_flight: self.pending.in_flight(Kind::Ordinary).len() as u64,
            dead_letters: self.pending_count(Kind::DeadLetter) as u64,
            dead_letters_in_flight: self.pending.in_flight(Kind::DeadLetter).len() as u64,
            oldest_arrival: self.cursors.keys().filter_map(oldest).map(|(_, record)| record.arrival).min(),
        }
    }

    pub fn export(&self, shard: ShardId) -> Option<ShardProgress> {
        let pending = self.pending.of_shard(shard).map(|(key, record)| (key.1, *record)).collect();
        Some(ShardProgress { cursor: self.cursor(shard)?, pending })
    }

    pub(crate) fn import(&mut self, shard: ShardId, progress: ShardProgress) {
        if self.cursors.contains_key(&shard) {
            return;
        }
        self.cursors.insert(shard, progress.cursor);
        for (counter, mut record) in progress.pending {
            // The restore has interrupted this delivery, which must not turn the record into a dead letter.
            let interrupted = u32::from(record.is_in_flight && record.kind == Kind::Ordinary);
            record.latest.receive_count = record.latest.receive_count.saturating_sub(interrupted);
            record.latest.id = 0;
            record.is_in_flight = false;
            record.deadline_ms = 0;
            self.pending.set((shard, counter), Some(record));
        }
    }

    pub(crate) fn apply(&mut self, batch: &Batch) -> Outcome {
        let pending_before = self.pending.records().len();
        let dead_before = self.pending_count(Kind::DeadLetter);

        self.clock_ms = self.clock_ms.max(batch.clock_ms);
        self.lapse(batch);
        batch.forgotten.iter().for_each(|key| self.pending.set(*key, None));
        let settled = batch.settlements.iter().map(|settlement| self.settle(settlement, batch)).collect();
        let deliveries = batch.claims.iter().map(|claim| self.deliver(claim, batch)).collect();

        let acknowledged = || batch.settlements.iter().filter(|one| one.action == Action::Acknowledge).count();
        debug_assert!(
            self.pending.records().len() + batch.forgotten.len() + acknowledged() >= pending_before,
            "a record stays pending until it is acknowledged or forgotten (I14)"
        );
        debug_assert!(
            self.pending_count(Kind::DeadLetter) <= dead_before.max(batch.dead_letters_max),
            "dead letters never grow past their limit"
        );
        Outcome { applied: self.applied, settled, deliveries }
    }

    /// The clock is rounded down, so a deadline has only passed once the clock exceeds it.
    fn lapse(&mut self, batch: &Batch) {
        let due = |kind| self.pending.in_flight(kind).iter().take_while(|(deadline, _)| *deadline < self.clock_ms);
        let due: Vec<_> = Kind::ALL.into_iter().flat_map(due).take(ENTRY_RECORDS_MAX).copied().collect();
        for (_, key) in due {
            let record = self.pending.records()[&key];
            debug_assert!(record.is_in_flight && record.deadline_ms < self.clock_ms, "no delivery ends early (I14)");
            self.pending.set(key, Some(self.released(record, batch)));
        }
    }

    fn released(&self, record: Pending, batch: &Batch) -> Pending {
        let kind = if self.dies(&record, batch) { Kind::DeadLetter } else { record.kind };
        Pending { kind, is_in_flight: false, deadline_ms: self.clock_ms, ..record }
    }

    /// At the limit of dead letters, a record stays ordinary. Dropping one would lose it.
    fn dies(&self, record: &Pending, batch: &Batch) -> bool {
        record.kind == Kind::Ordinary
            && batch.max_receive_count.is_some_and(|max| record.latest.receive_count >= max)
            && self.pending_count(Kind::DeadLetter) < batch.dead_letters_max
    }

    fn settle(&mut self, &Settlement { record: key, delivery, kind, action }: &Settlement, batch: &Batch) -> Settled {
        let Some(mut record) = self.pending.records().get(&key).copied() else {
            return if action == Action::Acknowledge { Settled::Done } else { Settled::Gone };
        };
        let is_latest = record.latest.id == delivery;
        let is_held = is_latest && record.is_in_flight;
        let changed = match action {
            // The work is done, however late. Only a restore overrules the handle of a dead letter.
            Action::Acknowledge if kind == Kind::Ordinary || record.kind == kind => None,
            Action::Hide { timeout_ms: 0 } if is_held => Some(self.released(record, batch)),
            Action::Hide { timeout_ms: 0 } if is_latest => return Settled::Done,
            Action::Hide { timeout_ms } if is_held => Some(Pending { deadline_ms: self.after(timeout_ms), ..record }),
            Action::Restore if record.kind == Kind::Ordinary => return Settled::Done,
            Action::Restore if is_latest => {
                record.kind = Kind::Ordinary;
                record.latest.receive_count = 0;
                Some(self.released(record, batch))
            }
            Action::Undo if is_held => {
                record.latest.receive_count -= u32::from(record.kind == Kind::Ordinary);
                Some(self.released(record, batch))
            }
            _ => return Settled::Outdated,
        };

        debug_assert!(
            changed.is_none_or(|changed| !changed.is_in_flight || is_held),
            "only the holder of the latest delivery extends it (I14)"
        );
        self.pending.set(key, changed);
        Settled::Done
    }

    fn deliver(
        &mut self,
        &Claim { record: key, arrival, kind, timeout_ms }: &Claim,
        batch: &Batch,
    ) -> Option<Delivery> {
        let (shard, counter) = key;
        let (first_receive, earlier) = if kind == Kind::Ordinary && Some(counter) >= self.cursor(shard) {
            let before = self.cursors.insert(shard, counter.next());
            debug_assert!(
                before <= Some(counter.next()),
                "a cursor never moves back, or finished records would return"
            );
            (batch.now.max(arrival), 0_u32)
        } else {
            let record = *self.pending.records().get(&key).filter(|it| it.kind == kind && !it.is_in_flight)?;
            // The maximum was lowered, or dead letters were removed, since the record became visible.
            if self.dies(&record, batch) {
                self.pending.set(key, Some(self.released(record, batch)));
                return None;
            }
            (record.latest.first_receive, record.latest.receive_count)
        };

        let receive_count = earlier.saturating_add(u32::from(kind == Kind::Ordinary));
        let latest = Delivery { id: self.applied, first_receive, receive_count };
        let deadline_ms = self.after(timeout_ms);
        self.pending.set(key, Some(Pending { arrival, latest, kind, is_in_flight: true, deadline_ms }));
        Some(latest)
    }

    fn after(&self, timeout_ms: u32) -> u64 {
        self.clock_ms.saturating_add(timeout_ms.into())
    }
}
