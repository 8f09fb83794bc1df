//! Tier: the steps that move records to object storage, and that remove them from there.
//!
//! ```text
//! kind u8 = 14 | version u8 = 1 | step count u32 | steps
//! ```
//!
//! docs/internals/formats/tier.md has the layout of the steps. Each can be repeated, and a late one changes nothing.

use crate::chunk_key::counter;
use crate::codec::{Malformed, Reader, Writer};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::Newest;
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::{ShardState, read_cut, write_cut};
use crate::group_state::split::{ShardSet, read_key, read_shards, write_shards};
use crate::tier::extension::Extension;
use crate::tier::release::Checked;
use crate::tier::row::{
    LOST_RANGES_MAX, REMOVALS_MAX, Removal, Run, TierRow, read_counters, read_removal, write_counters, write_removal,
};
use crate::tier::{counter_after, read_mark, write_mark};
use anabranch_types::{Counter, RecordMark, ShardId, StreamUid, Timestamp};
use bytes::{BufMut, Bytes};
use std::ops::Range;
use std::time::Duration;

/// The caller reads the result of a step from the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tier {
    pub steps: Vec<TierStep>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TierStep {
    /// Copies a stream's local retention from the catalog, unless the group has that of a later map version.
    Configure {
        stream: StreamUid,
        version: u64,
        local_retention: Option<Duration>,
    },
    /// Carries out the [`GroupState::release_plan`] of this time.
    Release {
        now: Timestamp,
    },
    /// The same for these records only. It needs feature level 24.
    ReleaseChecked {
        now: Timestamp,
        checked: Checked,
    },
    Shard(StreamUid, ShardId, ObjectStep),
    Import(Box<ImportRow>),
    /// Raises the group's generation to this one, and has the shards wait for an `Extend`. It needs feature level 24.
    MarkStale {
        generation: u8,
        shards: ShardSet,
    },
    /// Ends that wait. The local records up to the end of the objects are released, so they must have been checked.
    Extend(StreamUid, ShardId, Option<Box<Extension>>),
}

/// Gives an empty shard the objects that a backup refers to. Its other records are imported afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportRow {
    pub stream: StreamUid,
    pub shard: ShardId,
    /// From [`TierRow::referenced`].
    pub row: TierRow,
    /// Earlier records had expired at the backup. A longer retention must not bring them back (I11).
    pub visible_from: Timestamp,
    /// The last trimmed record.
    pub cut: Option<RecordMark>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectStep {
    /// Fixes the last record of the next object, unless it has one.
    Begin { generation: u8, number: u64, last: RecordMark },
    /// That object was read back. It has `bytes` before compression, and no record below `kept_from`.
    Finish { generation: u8, number: u64, bytes: u64, kept_from: Counter },
    /// The objects below `removal.below` end with the record `hidden`, and have `bytes` together. `oldest` is the last
    /// record of the next object, if there is one.
    Expire { removal: Removal, hidden: Option<RecordMark>, oldest: Option<RecordMark>, bytes: u64 },
    /// The work of this removal and of all earlier ones is done.
    Removed(Removal),
    /// Readers may skip these records.
    GiveUp(Range<Counter>),
}

impl Tier {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::TIER, command::VERSION];
        out.put_u32(u32::try_from(self.steps.len()).expect("an entry is far below 4 GiB"));

        for step in &self.steps {
            match step {
                TierStep::Configure { stream, version, local_retention } => {
                    out.put_u8(1);
                    out.put_u64(stream.0);
                    out.put_u64(*version);
                    write_span(&mut out, local_retention.unwrap_or_default());
                }
                TierStep::Release { now } => {
                    out.put_u8(2);
                    out.timestamp(*now);
                }
                TierStep::ReleaseChecked { now, checked } => {
                    out.put_u8(5);
                    out.timestamp(*now);
                    out.put_u32(u32::try_from(checked.len()).expect("an entry is far below 4 GiB"));
                    for ((stream, shard), below) in checked {
                        out.put_u64(stream.0);
                        out.put_u32(shard.0);
                        out.put_u64(below.bits());
                    }
                }
                TierStep::Shard(stream, shard, step) => {
                    out.put_u8(3);
                    out.put_u64(stream.0);
                    out.put_u32(shard.0);
                    step.write(&mut out);
                }
                TierStep::MarkStale { generation, shards } => {
                    out.extend([6, *generation]);
                    write_shards(&mut out, shards);
                }
                TierStep::Extend(stream, shard, by) => {
                    out.put_u8(if by.is_some() { 8 } else { 7 });
                    out.put_u64(stream.0);
                    out.put_u32(shard.0);
                    by.iter().for_each(|extension| extension.write(&mut out));
                }
                TierStep::Import(import) => {
                    out.put_u8(4);
                    import.write(&mut out);
                }
            }
        }
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut steps = Vec::new();
        for _ in 0..reader.u32("step count")? {
            let invalid = reader.malformed("tier step");
            steps.push(match reader.u8("tier step")? {
                1 => TierStep::Configure {
                    stream: StreamUid(reader.u64("stream uid")?),
                    version: reader.u64("map version")?,
                    local_retention: Some(read_span(reader, "local retention")?).filter(|span| !span.is_zero()),
                },
                2 => TierStep::Release { now: reader.timestamp("now")? },
                3 => {
                    let (stream, shard) = read_key(reader)?;
                    TierStep::Shard(stream, shard, ObjectStep::read(reader)?)
                }
                4 => TierStep::Import(Box::new(ImportRow::read(reader)?)),
                5 => TierStep::ReleaseChecked { now: reader.timestamp("now")?, checked: read_checked(reader)? },
                6 => TierStep::MarkStale { generation: reader.u8("generation")?, shards: read_shards(reader)? },
                tag @ (7 | 8) => {
                    let (stream, shard) = read_key(reader)?;
                    let by = (tag == 8).then(|| Extension::read(reader)).transpose()?;
                    TierStep::Extend(stream, shard, by.map(Box::new))
                }
                _ => return Err(invalid),
            });
        }

        Ok(Tier { steps })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        if !state.is_indexed() {
            return Outcome::Rejected(Rejection::NotInitialized);
        }

        for step in self.steps {
            match step {
                TierStep::Configure { stream, version, local_retention } => {
                    if let Some(own) = state.streams.get_mut(&stream).filter(|own| own.tiering_version < version) {
                        own.tiering_version = version;
                        own.local_retention = local_retention;
                        effects.put_row(RowKey::Stream(stream).encode(), own.encode());
                    }
                }
                TierStep::Release { now } => state.release_extents(now, None, effects),
                TierStep::ReleaseChecked { now, checked } => state.release_extents(now, Some(&checked), effects),
                TierStep::Shard(stream, shard, step) => step.apply(state, (stream, shard), effects),
                TierStep::Import(import) => import.apply(state, effects),
                TierStep::MarkStale { generation, shards } => state.mark_stale(generation, &shards, effects),
                TierStep::Extend(stream, shard, by) => state.extend_row((stream, shard), by.as_deref(), effects),
            }
        }
        Outcome::Tiered
    }
}

fn read_checked(reader: &mut Reader<'_>) -> Result<Checked, Malformed> {
    let mut checked = Checked::new();
    for _ in 0..reader.u32("shard count")? {
        let key = read_key(reader)?;
        if checked.keys().next_back() >= Some(&key) {
            return Err(reader.malformed("order of shards"));
        }
        checked.insert(key, counter(reader, "checked counter")?);
    }
    Ok(checked)
}

impl ImportRow {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64(self.stream.0);
        out.put_u32(self.shard.0);
        self.row.write(out);
        out.timestamp(self.visible_from);
        write_mark(out, self.cut);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (stream, shard) = read_key(reader)?;
        let row = TierRow::read(reader)?;
        Ok(ImportRow { stream, shard, row, visible_from: reader.timestamp("expiry")?, cut: read_mark(reader, "cut")? })
    }

    fn apply(self, state: &mut GroupState, effects: &mut Effects) {
        let ImportRow { row, mut cut, .. } = self;
        let Some((shard, last)) = state.shard(self.stream, self.shard).zip(row.uploaded) else { return };
        let is_empty = shard.tier.is_none() && shard.extents.is_empty() && shard.state == ShardState::Open;
        let is_earlier = |mark: RecordMark| mark.counter < Counter::new(state.generation, 0, 0);
        let has_sources = !row.runs.is_empty() && row.runs.iter().all(|run| run.source.is_some());
        if !is_empty || !has_sources || ![Some(last), cut, row.hidden].into_iter().flatten().all(is_earlier) {
            return;
        }

        let no = shard.no;
        let stream = state.streams.get_mut(&self.stream).expect("every shard has a stream");
        stream.trim_floor = stream.trim_floor.max(self.visible_from);
        effects.put_row(RowKey::Stream(self.stream).encode(), stream.encode());

        // The restore has left out objects that are gone, and no reader may wait for them.
        let is_visible = |mark: &RecordMark| mark.arrival >= stream.trim_floor && mark.counter >= counter_after(cut);
        cut = row.hidden.filter(is_visible).or(cut);
        let shard = state.shards.get_mut(&no).expect("it was found above");
        shard.cut = [shard.cut, cut].into_iter().flatten().max_by_key(|mark| mark.counter);
        shard.newest = Some(Newest { last: last.counter, arrival: last.arrival });
        shard.tier = Some(Box::new(TierRow { pending: None, released: Some(last), ..row }));
        effects.put_row(RowKey::Shard(no).encode(), shard.encode());
    }
}

impl ObjectStep {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            ObjectStep::Begin { generation, number, last } => {
                out.extend([1, *generation]);
                out.put_u64(*number);
                write_cut(out, *last);
            }
            ObjectStep::Finish { generation, number, bytes, kept_from } => {
                out.extend([2, *generation]);
                out.put_u64(*number);
                out.put_u64(*bytes);
                out.put_u64(kept_from.bits());
            }
            ObjectStep::Expire { removal, hidden, oldest, bytes } => {
                out.put_u8(3);
                write_removal(out, removal);
                write_mark(out, *hidden);
                write_mark(out, *oldest);
                out.put_u64(*bytes);
            }
            ObjectStep::Removed(removal) => {
                out.put_u8(4);
                write_removal(out, removal);
            }
            ObjectStep::GiveUp(range) => {
                out.put_u8(5);
                write_counters(out, range);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let invalid = reader.malformed("object step");
        Ok(match reader.u8("object step")? {
            1 => ObjectStep::Begin {
                generation: reader.u8("generation")?,
                number: reader.u64("object number")?,
                last: read_cut(reader)?,
            },
            2 => ObjectStep::Finish {
                generation: reader.u8("generation")?,
                number: reader.u64("object number")?,
                bytes: reader.u64("object bytes")?,
                kept_from: counter(reader, "kept counter")?,
            },
            3 => ObjectStep::Expire {
                removal: read_removal(reader)?,
                hidden: read_mark(reader, "hidden record")?,
                oldest: read_mark(reader, "oldest record")?,
                bytes: reader.u64("hidden bytes")?,
            },
            4 => ObjectStep::Removed(read_removal(reader)?),
            5 => ObjectStep::GiveUp(read_counters(reader)?),
            _ => return Err(invalid),
        })
    }

    fn apply(self, state: &mut GroupState, (stream, id): (StreamUid, ShardId), effects: &mut Effects) {
        let Some(shard) = state.shard(stream, id) else { return };
        let mut row = shard.tier.as_deref().cloned().unwrap_or_default();

        match self {
            ObjectStep::Begin { generation, number, last } => {
                // Whatever a leader proposes, no later record counts as uploaded.
                let is_stored = shard.extents.last().is_some_and(|extent| extent.last >= last.counter);
                let is_next = (generation, number) == (state.generation, row.next)
                    && last.counter >= counter_after(row.uploaded)
                    && !row.is_stale
                    && row.pending_in(generation).is_none();
                let Some(since) = state.backlog_since(shard).filter(|_| is_stored && is_next) else { return };
                if shard.tier.is_none() {
                    row.since = since;
                    row.erased = shard.kept_from();
                }
                row.begin(generation, last);
            }
            ObjectStep::Finish { generation, number, bytes, kept_from } => {
                let Some(last) = row.pending_in(generation).filter(|_| number == row.next) else { return };
                row.finish(last, bytes, kept_from);
            }
            ObjectStep::Expire { removal, hidden, oldest, bytes } => {
                // Whatever a leader proposes, the last record to delete is not visible.
                let visible = state.target(shard, Counter::ZERO, Timestamp::EPOCH);
                if hidden.is_some_and(|last| visible.is_reached_by(last)) || removal.kept_from > visible.from {
                    return;
                }
                row.expire(removal, hidden, oldest, bytes);
            }
            ObjectStep::Removed(done) => row.remove(done),
            ObjectStep::GiveUp(range) => row.give_up(range),
        }

        if row.runs.is_empty() || !row.is_consistent() {
            return;
        }
        let no = shard.no;
        let shard = state.shards.get_mut(&no).expect("it was found above");
        shard.tier = Some(Box::new(row));
        effects.put_row(RowKey::Shard(no).encode(), shard.encode());
    }
}

impl TierRow {
    fn begin(&mut self, generation: u8, last: RecordMark) {
        self.runs.retain(|run| run.first < self.next);
        if self.runs.last().is_none_or(|run| run.generation != generation || run.source.is_some()) {
            self.runs.push(Run { first: self.next, generation, source: None });
        }
        self.pending = Some(last);
    }

    fn finish(&mut self, last: RecordMark, bytes: u64, kept_from: Counter) {
        if self.first == self.next {
            self.oldest = Some(last);
        }
        self.next += 1;
        self.pending = None;
        self.uploaded = Some(last);
        self.uploaded_bytes = self.uploaded_bytes.saturating_add(bytes);
        // A trim during the upload has left its records in this object.
        self.erased = self.erased.min(kept_from);
    }

    fn expire(&mut self, removal: Removal, hidden: Option<RecordMark>, oldest: Option<RecordMark>, bytes: u64) {
        let is_valid = match oldest {
            Some(_) => (self.first..self.next).contains(&removal.below),
            None => removal.below == self.next && hidden == self.uploaded,
        };
        if !is_valid || hidden.is_some() != (removal.below > 0) {
            return;
        }

        let has_cut = oldest.is_some() && removal.kept_from > self.erased;
        if has_cut || removal.below > self.first {
            let removal = Removal { kept_from: if has_cut { removal.kept_from } else { Counter::ZERO }, ..removal };
            let merged = if self.removals.len() < REMOVALS_MAX { None } else { self.removals.pop() };
            self.removals.push(merged.map_or(removal, |last| last.merge(removal)));
        }

        self.lost.retain(|range| range.end > counter_after(hidden));
        self.first = removal.below;
        self.hidden = hidden;
        self.oldest = oldest.or(self.uploaded);
        self.hidden_bytes = self.hidden_bytes.max(bytes);
        self.erased = self.erased.max(removal.kept_from);
    }

    fn remove(&mut self, done: Removal) {
        let is_done = |removal: &&Removal| {
            removal.at <= done.at && removal.below <= done.below && removal.kept_from <= done.kept_from
        };
        let count = self.removals.iter().take_while(is_done).count();
        self.deleted = self.removals.drain(..count).map(|removal| removal.below).fold(self.deleted, u64::max);
        let current = self.runs.iter().rposition(|run| run.first <= self.deleted);
        self.runs.drain(..current.unwrap_or(0));
    }

    fn give_up(&mut self, mut range: Range<Counter>) {
        if range.is_empty() || range.end > counter_after(self.uploaded) {
            return;
        }

        let mut lost = self.lost.clone();
        let start = range.start;
        let end = range.end;
        for touching in lost.extract_if(.., |other| other.start <= end && start <= other.end) {
            range = range.start.min(touching.start)..range.end.max(touching.end);
        }
        lost.push(range);
        lost.sort_by_key(|range| range.start);
        if lost.len() <= LOST_RANGES_MAX {
            self.lost = lost;
        }
    }
}
