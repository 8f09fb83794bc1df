//! The receipt table: which records of each writer a group has stored, and where (I13).
//!
//! It holds only exact facts, so forgetting can repeat a record but never drop one. A receipt leaves the table when it
//! is the oldest and exceeds the limits, or when its writer has settled its numbers. See
//! docs/internals/design/records.md#idempotent-puts.

use crate::chunk_key::ShardNo;
use crate::codec::{Malformed, Reader, Writer};
use crate::effects::{Effects, Mutation};
use crate::group_state::digest::Digest;
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::receipt::{self, Head, Place, RECEIPT_ROW_VERSION};
use crate::group_state::row_key::RowKey;
use anabranch_types::{Counter, IDEMPOTENCE_WINDOW_MAX, RecordId, Timestamp, WriterId};
use bytes::BufMut;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

// Apply depends on these values, so changing one needs a new command version.
/// The memory of a receipt in addition to its row: its slot, its index entry and the allocator's rounding.
const OVERHEAD_BYTES: u64 = 64;
/// The most that one writer's receipts cost, besides its newest. It also bounds the work of a lookup.
const WRITER_BYTES_MAX: u64 = 1 << 20;
/// Receipts older than [`ReceiptLimits::young_for`] are kept while the table uses at most this part of its limit.
const OLD_PART: u64 = 16;
/// An eviction starts this late, and frees this part of the limit in addition. It then deletes many rows at once.
const LATE_BY: Duration = Duration::from_secs(1);
const SPARE_PART: u64 = 256;
/// The most receipts that one command evicts from a table within its limit. It bounds the pause.
const EVICTIONS_MAX: usize = 8_192;

const CHECKED: &str = "this table wrote or checked the row";

/// The bounds of a group's receipt table. They follow the leader's memory budget, so each Put carries them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReceiptLimits {
    pub bytes_max: u64,
    /// Receipts are kept for this long unless the table is full, and longer while it is nearly empty.
    pub young_for: Duration,
}

impl ReceiptLimits {
    /// Only [`IDEMPOTENCE_WINDOW_MAX`] applies.
    pub(crate) const NONE: Self = ReceiptLimits { bytes_max: u64::MAX, young_for: IDEMPOTENCE_WINDOW_MAX };
    const DEFAULT_BUDGET_BYTES: u64 = 384 << 20;

    /// The limits for a node's memory budget. The default budget holds two minutes of 2,000 calls a second, each with
    /// up to 80 records for the group.
    pub fn of_budget(budget_bytes: u64) -> Self {
        let seconds = budget_bytes.max(Self::DEFAULT_BUDGET_BYTES) / (Self::DEFAULT_BUDGET_BYTES / 125);
        let young_for = Duration::from_secs(seconds).min(IDEMPOTENCE_WINDOW_MAX);
        ReceiptLimits { bytes_max: budget_bytes / 8, young_for }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_u64(self.bytes_max);
        write_span(out, self.young_for);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(ReceiptLimits {
            bytes_max: reader.u64("most bytes of receipts")?,
            young_for: read_span(reader, "young for")?,
        })
    }

    /// Whether a table of `bytes` must evict its oldest receipt.
    fn evict(&self, bytes: u64, entered: Timestamp, now: Timestamp) -> bool {
        let kept_for = if bytes > self.bytes_max / OLD_PART { self.young_for } else { IDEMPOTENCE_WINDOW_MAX };
        bytes > self.bytes_max || entered.plus(kept_for) < now
    }
}

impl Default for ReceiptLimits {
    fn default() -> Self {
        Self::of_budget(Self::DEFAULT_BUDGET_BYTES)
    }
}

/// What a group knows about a record that it must not store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recalled {
    /// The shard has it.
    Stored { counter: Counter, arrival: Timestamp, is_encrypted: bool },
    /// Its writer has promised not to send it again, so its receipt may be gone. This is a delayed attempt, or a
    /// broken promise.
    Settled,
}

#[derive(Debug, Clone)]
struct Slot {
    /// The counter of the receipt's entry. Its position numbers the receipts of that entry.
    key: Counter,
    /// Empty once removed, because closing the gap at once would move many slots.
    row: Box<[u8]>,
}

impl Slot {
    fn open(&self) -> (Head, Reader<'_>) {
        let mut reader = Reader::of_slice(&self.row);
        (Head::read(&mut reader).expect(CHECKED), reader)
    }

    fn cost(&self) -> u64 {
        self.row.len() as u64 + OVERHEAD_BYTES
    }

    fn digest(&self) -> u64 {
        let mut digest = Digest::default();
        digest.add(&self.key.bits().to_be_bytes());
        digest.add(&self.row);
        digest.0
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ReceiptTable {
    /// By key. The first is never empty.
    slots: VecDeque<Slot>,
    /// The key of each receipt, after the low half of its writer.
    index: BTreeSet<(u64, Counter)>,
    /// The cost of all receipts.
    pub(crate) bytes: u64,
    /// The sum of the receipts' digests, which does not depend on the order of changes.
    digest: u64,
    /// The time of the latest receipt that was evicted.
    pub(crate) evicted_to: Timestamp,
}

impl ReceiptTable {
    /// False if `ids` are new in every shard. It searches the table once per run of a writer.
    pub(crate) fn may_recall<'a>(&self, mut ids: impl Iterator<Item = &'a RecordId>) -> bool {
        let mut writer = None;
        let mut newest: Option<Head> = None;
        ids.any(|id| {
            if writer != Some(id.writer) {
                writer = Some(id.writer);
                newest = self.of_writer(id.writer).next_back().map(|(_, head)| head);
            }
            newest.as_ref().is_some_and(|head| id.number <= head.highest || id.number < head.settled_below)
        })
    }

    /// What is known about each of `ids` in `shard`. Empty if nothing is known about any.
    pub(crate) fn recall(&self, shard: ShardNo, ids: &[RecordId]) -> Vec<Option<Recalled>> {
        if !self.may_recall(ids.iter()) {
            return Vec::new();
        }
        let mut wanted: Vec<_> = ids.iter().zip(0..).map(|(id, at)| (id.writer, id.number, at)).collect();
        wanted.sort_unstable();
        let mut known = vec![None; ids.len()];
        for of_writer in wanted.chunk_by(|one, next| one.0 == next.0) {
            self.recall_writer(shard, of_writer, &mut known);
        }
        if known.iter().any(Option::is_some) { known } else { Vec::new() }
    }

    /// `wanted` has one writer's numbers in order, each with its index in `known`.
    fn recall_writer(&self, shard: ShardNo, wanted: &[(WriterId, u64, usize)], known: &mut [Option<Recalled>]) {
        let (writer, lowest, _) = wanted[0];
        let mut receipts = self.of_writer(writer).rev().peekable();
        let settled_below = receipts.peek().map_or(0, |(_, head)| head.settled_below);
        for (_, _, at) in wanted.iter().take_while(|(_, number, _)| *number < settled_below) {
            known[*at] = Some(Recalled::Settled);
        }

        for (slot, head) in receipts.take_while(|(_, head)| head.highest >= lowest) {
            let key = self.slots[slot].key;
            let mut reader = self.slots[slot].open().1;
            while !reader.is_empty() {
                let run = head.read_run(&mut reader).expect(CHECKED);
                let Place { position, arrival, is_encrypted, .. } = run.place;
                if run.place.shard != shard || run.top < lowest {
                    continue;
                }

                let mut counter = Counter::from_bits(key.bits() & !0xffff | u64::from(position)).expect("63 bits");
                let find = |number| {
                    let from = wanted.partition_point(|(_, other, _)| *other < number);
                    for (_, _, at) in wanted[from..].iter().take_while(|(_, other, _)| *other == number) {
                        known[*at] = Some(Recalled::Stored { counter, arrival, is_encrypted });
                    }
                    counter = counter.next();
                };
                run.numbers(find).expect(CHECKED);
            }
        }
    }

    /// The slot and the head of each receipt of `writer`, oldest first.
    fn of_writer(&self, writer: WriterId) -> impl DoubleEndedIterator<Item = (usize, Head)> {
        let half = writer.0 as u64;
        self.index.range((half, Counter::ZERO)..=(half, Counter::END)).filter_map(move |(_, key)| {
            let slot = self.slots.binary_search_by_key(key, |slot| slot.key).expect("the index names only receipts");
            let head = self.slots[slot].open().0;
            (head.writer == writer).then_some((slot, head))
        })
    }

    /// Records the accepted items of one request in the entry that begins at the counter `entry`.
    pub(crate) fn record(
        &mut self,
        entry: Counter,
        entered: Timestamp,
        items: &[(Place, Vec<RecordId>)],
        effects: &mut Effects,
    ) {
        let mut by_writer = BTreeMap::<_, Vec<_>>::new();
        for (place, ids) in items {
            let mut position = usize::from(place.position);
            for run in RecordId::runs(ids) {
                let place = Place { position: u16::try_from(position).expect("positions have 16 bits"), ..*place };
                by_writer.entry(run[0].writer).or_default().push((place, run));
                position += run.len();
            }
        }

        for (writer, runs) in by_writer {
            let newest = self.of_writer(writer).next_back();
            let mut head = match newest {
                Some((slot, head)) => {
                    Head { entered, earlier_bytes: head.earlier_bytes.saturating_add(self.slots[slot].cost()), ..head }
                }
                None => Head { entered, writer, settled_below: 0, highest: 0, earlier_bytes: 0 },
            };
            for id in runs.iter().flat_map(|(_, ids)| *ids) {
                head.settled_below = head.settled_below.max(id.settled_below);
                head.highest = head.highest.max(id.number);
            }

            if newest.is_some() {
                self.release(&head, effects);
            }
            let key = self.slots.back().map_or(entry, |last| last.key.next().max(entry));
            let row = head.encode(runs.into_iter());
            self.insert(writer, Slot { key, row: row.as_slice().into() });
            effects.put_row(RowKey::Receipt(key).encode(), row);
        }
    }

    /// Removes the receipts that a writer no longer needs or may keep. `next` is about to be added.
    fn release(&mut self, next: &Head, effects: &mut Effects) {
        let is_released = |(_, head): &(usize, Head)| {
            head.highest < next.settled_below
                || next.earlier_bytes.saturating_sub(head.earlier_bytes) > WRITER_BYTES_MAX
        };
        let released: Vec<_> = self.of_writer(next.writer).take_while(is_released).collect();
        for (slot, _) in released {
            effects.delete_row(RowKey::Receipt(self.slots[slot].key).encode());
            self.remove(slot, next.writer);
        }
    }

    /// Whether [`Self::evict`] has work.
    pub(crate) fn is_due(&self, now: Timestamp, limits: ReceiptLimits) -> bool {
        self.slots.front().is_some_and(|slot| limits.evict(self.bytes, slot.open().0.entered.plus(LATE_BY), now))
    }

    /// Ends a command: evicts the oldest receipts beyond `limits`.
    pub(crate) fn evict(&mut self, now: Timestamp, limits: ReceiptLimits, effects: &mut Effects) {
        // Compact only between entries, because the key of an entry's next receipt follows from the last slot.
        if self.slots.len() > self.index.len() + self.index.len() / 4 {
            self.slots.retain(|slot| !slot.row.is_empty());
        }
        self.drop_leading_gaps();

        let Some(from) = self.slots.front().map(|slot| slot.key).filter(|_| self.is_due(now, limits)) else { return };
        let mut to = from;
        let mut evicted = 0;
        while let Some((key, head)) = self.slots.front().map(|slot| (slot.key, slot.open().0))
            && limits.evict(self.bytes + limits.bytes_max / SPARE_PART, head.entered, now)
            && (evicted < EVICTIONS_MAX || self.bytes > limits.bytes_max)
        {
            self.remove(0, head.writer);
            self.drop_leading_gaps();
            to = key.next();
            evicted += 1;
            self.evicted_to = self.evicted_to.max(head.entered);
        }
        if self.slots.len() < self.slots.capacity() / 4 {
            self.slots.shrink_to_fit();
        }

        let from = RowKey::Receipt(from).encode();
        let to = RowKey::Receipt(to).encode();
        effects.mutations.push(Mutation::DeleteRows { from, to });
        let mut row = vec![RECEIPT_ROW_VERSION];
        row.timestamp(self.evicted_to);
        effects.put_row(RowKey::Evicted.encode(), row);
    }

    fn insert(&mut self, writer: WriterId, slot: Slot) {
        debug_assert!(self.last_key() < Some(slot.key), "receipts are ordered by key");
        self.index.insert((writer.0 as u64, slot.key));
        self.bytes += slot.cost();
        self.digest = self.digest.wrapping_add(slot.digest());
        self.slots.push_back(slot);
    }

    fn remove(&mut self, slot: usize, writer: WriterId) {
        let slot = &mut self.slots[slot];
        self.index.remove(&(writer.0 as u64, slot.key));
        self.bytes -= slot.cost();
        self.digest = self.digest.wrapping_sub(slot.digest());
        slot.row = Box::default();
        debug_assert_eq!(self.index.is_empty(), self.bytes == 0, "the byte count follows the receipts");
    }

    fn drop_leading_gaps(&mut self) {
        while self.slots.pop_front_if(|slot| slot.row.is_empty()).is_some() {}
    }

    /// Loads a stored row. Rows must come in the order of their keys.
    pub(crate) fn load(&mut self, key: Counter, row: &[u8]) -> Result<(), Malformed> {
        self.insert(receipt::check(row)?.writer, Slot { key, row: row.into() });
        Ok(())
    }

    /// The key of the newest receipt.
    pub(crate) fn last_key(&self) -> Option<Counter> {
        self.slots.back().map(|slot| slot.key)
    }

    /// Adds the table to a state's digest. An unused table adds nothing, as on a node without one.
    pub(crate) fn add_to(&self, digest: &mut Digest) {
        if self.bytes > 0 || self.evicted_to > Timestamp::EPOCH {
            digest.add(&self.digest.to_be_bytes());
            digest.add(&self.evicted_to.as_millis().to_be_bytes());
        }
    }
}
