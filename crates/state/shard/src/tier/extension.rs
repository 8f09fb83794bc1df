//! Gives a row the objects whose entries were lost, by a recovery or with a restored directory.
//!
//! A row is first marked as stale, together with a new generation. New records then sort after all that the objects can
//! have, so puts need not wait for the store.

use super::row::{Run, TierRow, read_list, read_run, write_run};
use super::{counter_after, read_mark, write_mark};
use crate::codec::{Malformed, Reader};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::Newest;
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::{Shard, read_cut, write_cut};
use crate::group_state::split::ShardSet;
use anabranch_types::{Counter, RecordMark, ShardId, StreamUid, Timestamp};
use bytes::BufMut;
use std::time::Duration;

/// A later local record may have arrived so long before the last adopted one, by another node's clock.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(600);

/// Consecutive objects that continue a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extension {
    /// The first one starts at the row's next object. For a row without objects, it can start later.
    pub runs: Vec<Run>,
    /// The last record before the objects.
    pub previous: Option<RecordMark>,
    pub earlier_bytes: u64,
    /// The last record of the first readable object.
    pub oldest: RecordMark,
    /// The row's new values.
    pub next: u64,
    pub uploaded: RecordMark,
    pub uploaded_bytes: u64,
}

impl Extension {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::try_from(self.runs.len()).expect("a generation has one run"));
        self.runs.iter().for_each(|run| write_run(out, run));
        write_mark(out, self.previous);
        out.put_u64(self.earlier_bytes);
        write_cut(out, self.oldest);
        out.put_u64(self.next);
        write_cut(out, self.uploaded);
        out.put_u64(self.uploaded_bytes);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Extension {
            runs: read_list(reader, read_run)?,
            previous: read_mark(reader, "previous record")?,
            earlier_bytes: reader.u64("earlier bytes")?,
            oldest: read_cut(reader)?,
            next: reader.u64("next object")?,
            uploaded: read_cut(reader)?,
            uploaded_bytes: reader.u64("uploaded bytes")?,
        })
    }

    /// The row of a stale `shard` with these objects. `None` unless they fit it, and are older than `generation`.
    pub fn row_of(&self, shard: &Shard, generation: u8) -> Option<TierRow> {
        let mut row = shard.tier.as_deref().filter(|row| row.is_stale)?.clone();
        let start = self.runs.first()?.first;
        let last = self.uploaded;
        let continues = (start, self.previous) == (row.next, row.uploaded)
            || (row.next == 0 && start > 0 && self.previous.is_some());
        let is_older = self.runs.iter().all(|run| run.generation < generation && run.first < self.next)
            && (counter_after(self.previous)..Counter::new(generation, 0, 0)).contains(&last.counter);
        if !continues || !is_older {
            return None;
        }
        // Any other local record after the objects is of the same history as they are, or of one that replaced it.
        let later_from = Counter::new(self.runs.last()?.generation + 1, 0, 0).max(last.counter.next());
        let mut later = shard.extents.iter().filter(|extent| extent.last > last.counter);
        if later.any(|extent| extent.first < later_from || extent.arrival.plus(CLOCK_SKEW_MAX) < last.arrival) {
            return None;
        }

        row.runs.retain(|run| run.first < row.next);
        row.runs.extend(&self.runs);
        row.runs.dedup_by_key(|run| (run.generation, run.source));
        if row.first == row.next {
            row.oldest = Some(self.oldest);
        }
        if row.next == 0 {
            let created = Timestamp::from_millis(shard.epoch.created_s * 1_000);
            row.since = self.previous.map_or(created, |previous| previous.arrival).min(self.oldest.arrival);
            row.deleted = start;
            row.first = start;
            row.hidden = self.previous;
            row.hidden_bytes = self.earlier_bytes;
        }
        row.next = self.next;
        row.uploaded = Some(last);
        row.released = Some(last);
        row.uploaded_bytes = self.uploaded_bytes;
        // The objects may have been written before any trim.
        row.erased = Counter::ZERO;
        row.is_stale = false;
        row.is_consistent().then_some(row)
    }
}

impl Shard {
    /// Whether the tier may have objects that its row lacks.
    pub fn is_stale(&self) -> bool {
        self.tier.as_ref().is_some_and(|row| row.is_stale)
    }
}

impl GroupState {
    /// Whether a reader at `from` could pass over records that the shard has yet to take from the tier.
    pub fn awaits_extension(&self, shard: &Shard, from: Counter) -> bool {
        shard.is_stale() && from < Counter::new(self.generation, 0, 0)
    }

    pub(crate) fn mark_stale(&mut self, generation: u8, shards: &ShardSet, effects: &mut Effects) {
        if generation > Counter::GENERATION_MAX {
            return;
        }
        // An extension releases whole extents, so none may get records of the new generation.
        self.buckets.close_if(Counter::new(self.generation, self.applied, 0), effects, |_| true);
        self.generation = self.generation.max(generation);

        for no in shards.iter().filter_map(|key| self.numbers.get(key)) {
            let shard = self.shards.get_mut(no).expect("every number has a shard");
            let row = shard.tier.get_or_insert_default();
            // A logged range never changes in its generation.
            if row.pending_in(self.generation).is_none() {
                row.pending = None;
                row.is_stale = true;
                effects.put_row(RowKey::Shard(*no).encode(), shard.encode());
            }
        }
    }

    /// Without an extension, the row stays as it was before its mark.
    pub(crate) fn extend_row(&mut self, key: (StreamUid, ShardId), by: Option<&Extension>, effects: &mut Effects) {
        let Some(shard) = self.shard(key.0, key.1).filter(|shard| shard.is_stale()) else { return };
        let row = match by {
            Some(extension) => extension.row_of(shard, self.generation),
            None => shard.tier.as_deref().map(|row| TierRow { is_stale: false, ..row.clone() }),
        };
        let Some(row) = row else { return };
        let no = shard.no;
        let visible = self.target(shard, Counter::ZERO, Timestamp::EPOCH);

        let shard = self.shards.get_mut(&no).expect("it was found above");
        if let Some(last) = by.map(|extension| extension.uploaded) {
            // The objects before the first one are gone, and no reader may wait for them.
            shard.cut = row.hidden.filter(|hidden| visible.is_reached_by(*hidden)).or(shard.cut);
            for extent in shard.extents.extract_if(.., |extent| extent.last <= last.counter) {
                effects.delete_extent(no, extent.bucket);
            }
            if shard.extents.is_empty() {
                shard.newest =
                    visible.is_reached_by(last).then_some(Newest { last: last.counter, arrival: last.arrival });
            }
        }
        shard.tier = (row.next > 0).then(|| Box::new(row));
        effects.put_row(RowKey::Shard(no).encode(), shard.encode());
        if by.is_some() {
            self.remove_expired(effects);
        }
    }
}
