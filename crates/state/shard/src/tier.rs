//! A shard's records in object storage (docs/internals/design/tiering.md).
//!
//! The [`row::TierRow`] states which objects exist. A reader finds one with a [`search::ObjectSearch`].

pub(crate) mod extension;
pub(crate) mod object;
pub(crate) mod release;
pub(crate) mod row;
pub(crate) mod search;

use crate::codec::{Malformed, Reader};
use crate::group_state::GroupState;
use crate::group_state::shard::{Shard, read_cut, write_cut};
use anabranch_types::{Counter, RecordMark, Timestamp};

/// Selects the first record at or above a counter that arrived at or after a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub from: Counter,
    pub at: Timestamp,
}

impl Target {
    /// Whether the selected record is at or before `last`.
    pub fn is_reached_by(&self, last: RecordMark) -> bool {
        last.counter >= self.from && last.arrival >= self.at
    }
}

impl GroupState {
    /// Selects the first visible record of `shard` from `from` on that arrived at or after `at`.
    pub fn target(&self, shard: &Shard, from: Counter, at: Timestamp) -> Target {
        Target { from: from.max(shard.kept_from()), at: at.max(self.visible_from(shard)) }
    }

    /// As [`GroupState::target`], if only the tier has that record. A release can happen during a local scan or search,
    /// so check this again after it.
    pub fn released_target(&self, shard: &Shard, from: Counter, at: Timestamp) -> Option<Target> {
        let released = shard.released()?;
        Some(self.target(shard, from, at)).filter(|target| target.is_reached_by(released))
    }
}

impl Shard {
    /// The last record whose local copy was released.
    pub fn released(&self) -> Option<RecordMark> {
        self.tier.as_ref()?.released
    }

    /// The last record in the tier.
    pub fn uploaded(&self) -> Option<RecordMark> {
        self.tier.as_ref()?.uploaded
    }

    /// No record in the tier from `from` on arrived earlier. `None` unless one of them was released.
    pub fn earliest_released(&self, from: Counter) -> Option<Timestamp> {
        let row = self.tier.as_ref().filter(|row| row.released.is_some_and(|last| last.counter >= from))?;
        Some(row.earliest_arrival(from))
    }
}

/// The counter after `last`, or the lowest one.
pub fn counter_after(last: Option<RecordMark>) -> Counter {
    last.map_or(Counter::ZERO, |last| last.counter.next())
}

pub(crate) fn write_mark(out: &mut Vec<u8>, mark: Option<RecordMark>) {
    out.push(mark.is_some().into());
    if let Some(mark) = mark {
        write_cut(out, mark);
    }
}

pub(crate) fn read_mark(reader: &mut Reader<'_>, what: &'static str) -> Result<Option<RecordMark>, Malformed> {
    let invalid = reader.malformed(what);
    match reader.u8(what)? {
        0 => Ok(None),
        1 => read_cut(reader).map(Some),
        _ => Err(invalid),
    }
}
