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
    /// No object from this number on has the record.
    end: u64,
    order: Order,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// Settles a sequential read with one probe.
    Lowest,
    /// This far from the end. The distance doubles up to the middle.
    Newest(u64),
    Middle,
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
            end: row.next,
            order: Order::Lowest,
        })
    }

    /// For a recent record. The probes then do not depend on the shard's age.
    pub fn start_at_newest(&mut self) {
        self.order = Order::Newest(1);
    }

    fn middle(&self) -> u64 {
        let Range { start, end } = self.numbers;
        match self.order {
            Order::Lowest => start,
            Order::Newest(distance) => end.saturating_sub(distance).max(start.midpoint(end)),
            Order::Middle => start.midpoint(end),
        }
    }

    fn start_next_probe(&mut self) {
        self.skipped = 0;
        self.order = match self.order {
            Order::Newest(distance) => Order::Newest(distance.saturating_mul(2)),
            Order::Lowest | Order::Middle => Order::Middle,
        };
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
        self.start_next_probe();
        is_result
    }

    /// The probed object is missing or corrupt, or its request has failed.
    pub fn unreadable(&mut self) {
        // Every search starts here, so it must not pass a long series of bad objects one by one.
        if self.order == Order::Lowest {
            return self.start_next_probe();
        }
        self.skipped += 1;
        if self.middle() + self.skipped >= self.numbers.end {
            self.numbers.end = self.middle();
            self.start_next_probe();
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
        self.end = header.name.number;
        self.through = previous;
        false
    }

    /// Whether the object has the record.
    pub fn is_result(&self, header: &ObjectHeader) -> bool {
        self.target.is_reached_by(header.last()) && !header.previous.is_some_and(|last| self.target.is_reached_by(last))
    }

    /// The objects that can still hold the record.
    pub fn candidates(&self) -> Range<u64> {
        self.numbers.start..self.end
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
