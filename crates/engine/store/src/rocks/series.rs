//! Scans a series without reading the files that cannot hold its next entries.
//!
//! Keys begin with their series, so each file of a bucket overlaps each series. A plain scan would read a block of every
//! file. Each file therefore records its positions of each series, as docs/internals/formats/storage.md#the-store
//! describes. Those come from the keys themselves, so the result does not depend on the order in which they were
//! written.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

use super::filtered::{Filtered, Properties};
use super::held::Changes;
use super::{Db, Handle, Status};
use crate::Visitor;

/// `ingest.cc` has the same two values.
const KEY_BYTES: usize = 18;
const SLOTS: u32 = 512;
/// A slot with its lowest and highest position.
const SLOT_BYTES: usize = 2 + 8 + 8;
/// Each iterator of a scan covers this many times as many files as the one before, so a long scan needs few.
const WINDOW_GROWTH: usize = 4;

fn first_key(series: u32, position: u64) -> Vec<u8> {
    [&series.to_be_bytes()[..], &position.to_be_bytes(), &[0; KEY_BYTES - 12]].concat()
}

/// The series and the position of `key`. `None` if it has another layout.
fn parse(key: &[u8]) -> Option<(u32, u64)> {
    let (series, rest) = key.get(..KEY_BYTES)?.split_first_chunk()?;
    Some((u32::from_be_bytes(*series), u64::from_be_bytes(*rest.first_chunk()?)))
}

/// No scan starts above this for a key of another layout, so none skips it.
fn position_of(key: &[u8]) -> u64 {
    parse(key).map_or(u64::MAX, |(_, position)| position)
}

/// The positions that a file may have of `series`. `None` if it has none.
fn positions(file: &Properties<'_>, series: u32) -> Option<RangeInclusive<u64>> {
    let Some((slots, [])) = file.positions().map(<[u8]>::as_chunks::<SLOT_BYTES>) else { return Some(0..=u64::MAX) };
    let at =
        slots.binary_search_by_key(&(series % SLOTS), |slot| u16::from_be_bytes([slot[0], slot[1]]).into()).ok()?;
    let (bounds, _) = slots[at][2..].as_chunks();
    Some(u64::from_be_bytes(bounds[0])..=u64::from_be_bytes(bounds[1]))
}

/// The keys from a position to the end of its series.
pub(super) struct SeriesScan<'a> {
    series: u32,
    position: u64,
    pub(super) from: &'a [u8],
    pub(super) to: &'a [u8],
}

impl<'a> SeriesScan<'a> {
    /// `None` for any other range.
    pub(super) fn of(from: &'a [u8], to: &'a [u8]) -> Option<Self> {
        let (series, position) = parse(from)?;
        let is_whole = from == first_key(series, position) && to == first_key(series.checked_add(1)?, 0);
        is_whole.then_some(SeriesScan { series, position, from, to })
    }

    /// Visits the database's entries in ascending order. A file is read only when the scan nears its first position. At
    /// the end, returns a position that no entry of the series exceeds.
    pub(super) fn run(
        &self,
        db: &Db,
        family: &Handle<'_>,
        visit: &mut Visitor<'_>,
    ) -> Result<ControlFlow<(), u64>, Status> {
        let mut from = self.from.to_vec();
        let mut window = self.position..=self.position;
        let mut files = 1;
        let mut visited = Vec::new();
        loop {
            // The first position of each file after the window. The iterator lacks entries from the lowest one on.
            let later = RefCell::new(Vec::new());
            let complete_through = Cell::new(u64::MAX);
            let accepts = |file: Properties<'_>| match positions(&file, self.series) {
                Some(positions) if positions.start() > window.end() => {
                    later.borrow_mut().push(*positions.start());
                    complete_through.set(complete_through.get().min(positions.start() - 1));
                    false
                }
                Some(positions) => positions.end() >= window.start(),
                None => false,
            };

            let mut flow = ControlFlow::Continue(());
            let _ = Filtered::new(db, family, &from[..]..self.to, &accepts).scan(&mut |key, value| {
                let limit = complete_through.get();
                if position_of(key) > limit && key >= &first_key(self.series, limit + 1)[..] {
                    return ControlFlow::Break(());
                }
                key.clone_into(&mut visited);
                flow = visit(key, value);
                flow
            })?;

            let mut later = later.into_inner();
            if flow.is_break() || later.is_empty() {
                let end = if visited.is_empty() { self.position.saturating_sub(1) } else { position_of(&visited) };
                return Ok(flow.map_continue(|()| end));
            }
            later.sort_unstable();
            window = later[0]..=later[files.min(later.len()) - 1];
            // A level's next file is seen late, and its first position can be that of another series in the slot.
            from = first_key(self.series, later[0]).max([&visited[..], &[0]].concat());
            files = files.saturating_mul(WINDOW_GROWTH);
        }
    }
}

/// For each series that a scan has read to its end, a position above which all entries are in the held writes.
#[derive(Default)]
pub(super) struct FlushedEnds(BTreeMap<u32, u64>);

impl FlushedEnds {
    pub(super) fn is_all_held(&self, scan: &SeriesScan<'_>) -> bool {
        self.0.get(&scan.series).is_some_and(|end| scan.position > *end)
    }

    /// `end` is the result of [`SeriesScan::run`]. No flush may have ended since that began.
    pub(super) fn learn(&mut self, scan: &SeriesScan<'_>, end: u64) {
        self.0.insert(scan.series, end);
    }

    /// Call it in the same step that removes `flushed` from the held writes.
    pub(super) fn raise(&mut self, flushed: &Changes) {
        for (series, end) in &mut self.0 {
            let keys = first_key(*series, *end)..first_key(series + 1, 0);
            if let Some((last, _)) = flushed.range(&keys.start, &keys.end).next_back() {
                *end = position_of(last);
            }
        }
    }
}

#[cfg(test)]
mod tests;
