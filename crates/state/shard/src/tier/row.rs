//! What a group knows about one shard's objects. Its size does not depend on their number.

use super::object::{ObjectHeader, ObjectName};
use super::{read_mark, write_mark};
use crate::chunk_key::counter;
use crate::codec::{Malformed, Reader, Writer};
use crate::group_state::shard::read_cut;
use anabranch_types::{ClusterId, Counter, RecordMark, ShardId, StreamUid, Timestamp};
use bytes::BufMut;
use std::ops::Range;

/// A further removal is merged into the last one, which only delays it.
pub(crate) const REMOVALS_MAX: usize = 16;
/// The separate ranges of a shard that can be given up at one time.
pub const LOST_RANGES_MAX: usize = 255;
/// A sanity limit, far from overflowing.
const OBJECTS_MAX: u64 = 1 << 60;
/// Replaces the pending record of a stale row.
const STALE: u8 = 2;

/// Objects are numbered from 0 without gaps, and `deleted <= first <= next`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierRow {
    /// Ascending by their first number.
    pub(crate) runs: Vec<Run>,
    /// The objects below this number are deleted.
    pub deleted: u64,
    /// The objects below this number have no visible record.
    pub first: u64,
    /// The objects below this number were read back.
    pub next: u64,
    /// The last record of object `next`, once its upload has begun.
    pub(crate) pending: Option<RecordMark>,
    /// Whether the store may have later objects. No upload is pending or begins meanwhile.
    pub is_stale: bool,
    /// The last record of the object before `next`.
    pub uploaded: Option<RecordMark>,
    /// No local copy is left up to this record. At most `uploaded`.
    pub released: Option<RecordMark>,
    /// The last record of the object before `first`.
    pub hidden: Option<RecordMark>,
    /// The last record of object `first`, or `uploaded` if there is no such object.
    pub oldest: Option<RecordMark>,
    /// No uploaded record arrived earlier.
    pub since: Timestamp,
    /// The bytes of the objects below `next`, before compression.
    pub uploaded_bytes: u64,
    /// The same for those below `first`.
    pub hidden_bytes: u64,
    /// No object has a trimmed record below this counter once all `removals` are done.
    pub erased: Counter,
    /// Oldest first.
    pub removals: Vec<Removal>,
    /// The records that an operator has given up. Ascending, and never adjacent.
    pub lost: Vec<Range<Counter>>,
}

/// The folder of a stream in the tier.
pub type Source = (ClusterId, StreamUid);

/// The objects from a number on, up to the next run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Run {
    pub first: u64,
    /// The recovery generation that wrote them.
    pub generation: u8,
    /// `None` for the stream's own folder. A restore from a backup that refers to the tier adds the others.
    pub source: Option<Source>,
}

/// Work that waits for the grace period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Removal {
    /// When the records were found to be hidden.
    pub at: Timestamp,
    /// Deletes the objects below this number.
    pub below: u64,
    /// Removes the records below this counter from object `below`. [`Counter::ZERO`] leaves that object alone.
    pub kept_from: Counter,
}

impl Removal {
    /// Does the work of both, at the later time.
    #[must_use]
    pub fn merge(self, later: Removal) -> Removal {
        Removal { at: self.at.max(later.at), below: later.below, kept_from: self.kept_from.max(later.kept_from) }
    }
}

impl TierRow {
    /// The run of an object that is not deleted.
    pub fn run_of(&self, number: u64) -> Run {
        self.runs.iter().copied().rfind(|run| run.first <= number).unwrap_or_default()
    }

    /// Each run with the numbers of its uploaded objects.
    pub fn runs(&self) -> impl Iterator<Item = (Run, Range<u64>)> + '_ {
        let ends = self.runs.iter().skip(1).map(|run| run.first).chain([self.next]);
        self.runs.iter().zip(ends).map(|(run, end)| (*run, run.first..end))
    }

    pub fn name(&self, own: Source, shard: ShardId, number: u64) -> ObjectName {
        let Run { generation, source, .. } = self.run_of(number);
        let (cluster, stream) = source.unwrap_or(own);
        ObjectName { cluster, stream, shard, number, generation }
    }

    /// The last record of object `next`, if a group in this `generation` must complete that range. A recovery can
    /// follow lost entries that gave the number another range, so each generation has its own names.
    pub fn pending_in(&self, generation: u8) -> Option<RecordMark> {
        self.pending.filter(|_| self.run_of(self.next).generation == generation)
    }

    /// The row as another stream would need it: each run names its folder. `None` if it has no uploaded object left.
    pub fn referenced(mut self, own: Source) -> Option<TierRow> {
        let next = self.next;
        self.runs.retain(|run| run.first < next);
        self.runs.iter_mut().for_each(|run| run.source = run.source.or(Some(own)));
        (!self.runs.is_empty()).then_some(TierRow { pending: None, is_stale: false, ..self })
    }

    /// Forgets the objects before that of `header`, or all.
    pub fn start_at(&mut self, header: Option<&ObjectHeader>) {
        self.first = header.map_or(self.next, |header| header.name.number);
        self.hidden = header.map_or(self.uploaded, |header| header.previous);
        self.oldest = header.map(ObjectHeader::last).or(self.uploaded);
        self.hidden_bytes = header.map_or(self.uploaded_bytes, |header| header.earlier_bytes);
    }

    /// The bytes of the objects that may have visible records, before compression.
    pub fn bytes(&self) -> u64 {
        self.uploaded_bytes.saturating_sub(self.hidden_bytes)
    }

    /// No uploaded record from `from` on arrived earlier.
    pub fn earliest_arrival(&self, from: Counter) -> Timestamp {
        let known = [self.hidden, self.oldest].into_iter().flatten().filter(|last| last.counter < from);
        known.map(|last| last.arrival).fold(self.since, Timestamp::max)
    }

    /// The range that was given up and holds `counter`.
    pub fn lost_at(&self, counter: Counter) -> Option<Range<Counter>> {
        self.lost.iter().find(|range| range.contains(&counter)).cloned()
    }

    /// Whether the numbers and the marks are in the order that commands keep.
    pub(crate) fn is_consistent(&self) -> bool {
        let counter = |mark: Option<RecordMark>| mark.map(|mark| mark.counter);
        [self.deleted, self.first, self.next, OBJECTS_MAX].is_sorted()
            && self.runs.len() <= usize::from(u8::MAX)
            && self.runs.is_sorted_by(|earlier, later| earlier.first < later.first)
            && self.runs.iter().all(|run| run.generation <= Counter::GENERATION_MAX && run.first <= self.next)
            && self.uploaded.is_some() == (self.next > 0)
            && counter(self.released) <= counter(self.uploaded)
            && self.removals.iter().all(|removal| removal.below <= self.first)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// # Errors
    /// [`Malformed`] unless `bytes` are one consistent row.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::of_slice(bytes);
        let row = TierRow::read(&mut reader)?;
        reader.end("tier row").map(|()| row)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        for number in [self.deleted, self.first, self.next, self.uploaded_bytes, self.hidden_bytes] {
            out.put_u64(number);
        }

        if self.is_stale {
            out.put_u8(STALE);
        } else {
            write_mark(out, self.pending);
        }
        for mark in [self.uploaded, self.released, self.hidden, self.oldest] {
            write_mark(out, mark);
        }
        out.timestamp(self.since);
        out.put_u64(self.erased.bits());

        out.put_u8(u8::try_from(self.runs.len()).expect("the row is consistent"));
        self.runs.iter().for_each(|run| write_run(out, run));
        out.put_u8(u8::try_from(self.removals.len()).expect("removals are merged"));
        self.removals.iter().for_each(|removal| write_removal(out, removal));
        out.put_u8(u8::try_from(self.lost.len()).expect("lost ranges are limited"));
        self.lost.iter().for_each(|range| write_counters(out, range));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let invalid = reader.malformed("tier row");
        let mut is_stale = false;
        let row = TierRow {
            deleted: reader.u64("deleted objects")?,
            first: reader.u64("first object")?,
            next: reader.u64("next object")?,
            uploaded_bytes: reader.u64("uploaded bytes")?,
            hidden_bytes: reader.u64("hidden bytes")?,
            pending: match reader.u8("pending record")? {
                0 => None,
                1 => Some(read_cut(reader)?),
                STALE => {
                    is_stale = true;
                    None
                }
                _ => return Err(invalid),
            },
            is_stale,
            uploaded: read_mark(reader, "uploaded record")?,
            released: read_mark(reader, "released record")?,
            hidden: read_mark(reader, "hidden record")?,
            oldest: read_mark(reader, "oldest record")?,
            since: reader.timestamp("earliest arrival")?,
            erased: counter(reader, "erased counter")?,
            runs: read_list(reader, read_run)?,
            removals: read_list(reader, read_removal)?,
            lost: read_list(reader, read_counters)?,
        };

        if row.is_consistent() { Ok(row) } else { Err(invalid) }
    }
}

/// Reads a count of one byte, and so many items.
pub(crate) fn read_list<T>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let count = reader.u8("item count")?;
    (0..count).map(|_| read(reader)).collect()
}

pub(super) fn write_run(out: &mut Vec<u8>, run: &Run) {
    out.put_u64(run.first);
    out.extend([run.generation, run.source.is_some().into()]);
    if let Some((cluster, stream)) = run.source {
        out.put_u128(cluster.0);
        out.put_u64(stream.0);
    }
}

pub(super) fn read_run(reader: &mut Reader<'_>) -> Result<Run, Malformed> {
    let first = reader.u64("object number")?;
    let generation = reader.u8("generation")?;
    let invalid = reader.malformed("source");
    let source = match reader.u8("source")? {
        0 => None,
        1 => Some((ClusterId(reader.u128("cluster")?), StreamUid(reader.u64("stream uid")?))),
        _ => return Err(invalid),
    };
    Ok(Run { first, generation, source })
}

pub(crate) fn write_removal(out: &mut Vec<u8>, removal: &Removal) {
    out.timestamp(removal.at);
    out.put_u64(removal.below);
    out.put_u64(removal.kept_from.bits());
}

pub(crate) fn read_removal(reader: &mut Reader<'_>) -> Result<Removal, Malformed> {
    Ok(Removal {
        at: reader.timestamp("removal time")?,
        below: reader.u64("object number")?,
        kept_from: counter(reader, "kept counter")?,
    })
}

pub(crate) fn write_counters(out: &mut Vec<u8>, range: &Range<Counter>) {
    out.put_u64(range.start.bits());
    out.put_u64(range.end.bits());
}

pub(crate) fn read_counters(reader: &mut Reader<'_>) -> Result<Range<Counter>, Malformed> {
    Ok(counter(reader, "range start")?..counter(reader, "range end")?)
}
