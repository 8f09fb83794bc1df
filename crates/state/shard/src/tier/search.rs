//! Finds the object that holds a record, by a binary search over headers.
//!
//! A header has the last record of its own object and of the one before. An object that cannot be read is passed over,
//! so the search fails only for that object's records.

use super::object::ObjectHeader;
use super::row::TierRow;
use super::{Target, counter_after};
use anabranch_types::{Counter, RecordMark};
use std::ops::Range;

/// Pass the header of each [`probe`](Self::probe) to [`observe`](Self::observe), or report it as
/// [`unreadable`](Self::unreadable), until one is the result. Without a further probe, the record is in the
/// [`remaining`](Self::remaining) range.
#[derive(Debug, Clone)]
pub struct ObjectSearch {
    target: Target,
    /// The objects that are worth reading. The wanted one is at least the first of them.
    numbers: Range<u64>,
    /// The wanted record is after this one.
    after: Option<RecordMark>,
    /// It is at or before this one.
    through: RecordMark,
    /// The unreadable objects from the current probe on.
    skipped: u64,
    /// The first probe is the lowest number, which settles a sequential read.
    is_probed: bool,
}

impl ObjectSearch {
    /// `None` unless the tier reaches `target`.
    pub fn new(row: &TierRow, target: Target) -> Option<Self> {
        let through = row.uploaded.filter(|last| target.is_reached_by(*last))?;
        Some(ObjectSearch {
            target,
            numbers: row.first..row.next,
            after: row.hidden,
            through,
            skipped: 0,
            is_probed: false,
        })
    }

    fn middle(&self) -> u64 {
        if self.is_probed { self.numbers.start.midpoint(self.numbers.end) } else { self.numbers.start }
    }

    /// The number of the next header to read.
    pub fn probe(&self) -> Option<u64> {
        (!self.numbers.is_empty()).then(|| self.middle() + self.skipped)
    }

    /// Narrows the search by any header that is already known, before the first probe. Returns whether it is the result.
    pub fn recall(&mut self, header: &ObjectHeader) -> bool {
        self.numbers.contains(&header.name.number) && self.narrow(header, header.name.number)
    }

    /// Returns whether the probed header is the result.
    pub fn observe(&mut self, header: &ObjectHeader) -> bool {
        let is_result = self.narrow(header, self.middle());
        self.skipped = 0;
        self.is_probed = true;
        is_result
    }

    /// The probed object is missing or corrupt.
    pub fn unreadable(&mut self) {
        self.skipped += 1;
        if self.middle() + self.skipped >= self.numbers.end {
            self.numbers.end = self.middle();
            self.skipped = 0;
            self.is_probed = true;
        }
    }

    /// The objects from `unread_from` up to this header cannot be read.
    fn narrow(&mut self, header: &ObjectHeader, unread_from: u64) -> bool {
        if !self.target.is_reached_by(header.last()) {
            self.numbers.start = header.name.number + 1;
            self.after = Some(header.last());
            return false;
        }
        let Some(previous) = header.previous.filter(|last| self.target.is_reached_by(*last)) else { return true };
        self.numbers.end = unread_from;
        self.through = previous;
        false
    }

    /// No lower object has the record.
    pub fn lowest(&self) -> u64 {
        self.numbers.start
    }

    /// The last record of the objects below [`lowest`](Self::lowest).
    pub fn after(&self) -> Option<RecordMark> {
        self.after
    }

    /// The record is at or before this one.
    pub fn through(&self) -> RecordMark {
        self.through
    }

    /// The counters that can still hold the record.
    pub fn remaining(&self) -> Range<Counter> {
        counter_after(self.after)..self.through.counter.next()
    }
}
