//! Scans past corrupt blocks.
//!
//! A seek positions every sorted run of a bucket, so one corrupt block can fail every seek in a range of keys. The keys
//! of a series are written in ascending order, so the runs can also be read one after the other, from the oldest to the
//! held writes. A corrupt block then hides only its own entries. Nothing is written to the disk.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use rocksdb::properties;

use super::filtered::{Filtered, Origin, Properties, files_of};
use super::{Db, Handle, RocksStore};
use crate::{Direction, Family, Found, FoundVisitor, KeyRange, StoreError, Visitor};

const OPERATION: &str = "scan";
/// How often a scan continues after a flush or a compaction has changed the files.
const ATTEMPTS_MAX: usize = 16;
/// Consecutive corrupt blocks that are passed one at a time. Beyond them the scan also jumps, to bound its time.
const EXACT_BLOCKS_MAX: usize = 32;
/// The number under which a rewrite writes each of its files. They are the oldest of their column family.
const REWRITTEN_FILE: Origin = Origin::Number(1);

impl RocksStore {
    /// See [`Store::scan_intact`](crate::Store::scan_intact).
    pub(super) fn scan_runs(
        &self,
        bucket: u32,
        series: &KeyRange,
        from: &[u8],
        visit: &mut FoundVisitor<'_>,
    ) -> Result<(), StoreError> {
        let mut next = from.to_vec();
        let family = Family::Bucket(bucket);
        if self.scan_range(family, from, &series.end, Direction::Ascending, &mut advancing(&mut next, visit)).is_ok() {
            return Ok(());
        }

        // Every iterator includes the memtables, through which held writes may pass. Reads of files must end before those.
        let (held, _) = self.view(family, drop)?;
        let unflushed = held.range(&series.start, &series.end).next().map_or(&series.end[..], |(key, _)| key);

        for _ in 0..ATTEMPTS_MAX {
            let runs = Runs::of(self, bucket, &series.start)?;
            match runs.walk(0..runs.count, &mut next, unflushed, visit) {
                Ok(()) => {
                    let mut entries = held.range(&next, &series.end).filter_map(|(key, value)| Some((key, value?)));
                    let _ = entries.try_for_each(|(key, value)| visit(Found::Entry { key, value }));
                    return Ok(());
                }
                Err(Stop::Visitor) => return Ok(()),
                Err(Stop::Failed(reason)) => return Err(StoreError::Engine { operation: OPERATION, reason }),
                Err(Stop::Changed) => {}
            }
        }
        Err(StoreError::Engine {
            operation: OPERATION,
            reason: "the files of a corrupt bucket keep changing".to_owned(),
        })
    }
}

/// Passes entries to `visit`, and keeps `next` just above the last one.
fn advancing(next: &mut Vec<u8>, visit: &mut FoundVisitor<'_>) -> impl FnMut(&[u8], &[u8]) -> ControlFlow<()> {
    move |key, value| {
        *next = [key, &[0]].concat();
        visit(Found::Entry { key, value })
    }
}

/// Why a scan ends early.
enum Stop {
    Visitor,
    /// The files differ from those that were listed.
    Changed,
    Failed(String),
}

/// The sorted runs of a bucket, numbered from the oldest. Each file of level 0 is one, and so is each other level.
struct Runs<'a> {
    db: &'a Db,
    family: Handle<'a>,
    version: Option<u64>,
    /// The run of each file.
    files: BTreeMap<Origin, usize>,
    count: usize,
    series_start: &'a [u8],
}

fn version(db: &Db, family: &Handle<'_>) -> Option<u64> {
    db.property_int_value_cf(family, properties::CURRENT_SUPER_VERSION_NUMBER).ok().flatten()
}

impl<'a> Runs<'a> {
    fn of(store: &'a RocksStore, bucket: u32, series_start: &'a [u8]) -> Result<Self, StoreError> {
        let column = || store.state.lock().column(Family::Bucket(bucket));
        // A removed column family has no files in the list, so the bucket must still have it afterwards.
        loop {
            let before = column()?;
            let runs =
                store.find_handle(before).map(|family| Runs::list(&store.db, family, &before.name(), series_start));
            if column()? == before {
                return runs.ok_or(StoreError::UnknownBucket { bucket });
            }
        }
    }

    fn list(db: &'a Db, family: Handle<'a>, name: &str, series_start: &'a [u8]) -> Self {
        // The version is read first, so that it shows any change during the listing.
        let version = version(db, &family);
        let mut files = BTreeMap::from([(REWRITTEN_FILE, 0)]);
        let mut count = 0;
        let mut previous_level = 0;
        for (level, origins) in files_of(db, name) {
            count += usize::from(level == 0 || level != previous_level);
            previous_level = level;
            files.extend(origins.map(|origin| (origin, count - 1)));
        }
        Runs { db, family, version, files, count, series_start }
    }

    /// Reads `runs` together, and halves them until a corrupt block is in a run of its own.
    fn walk(
        &self,
        runs: Range<usize>,
        next: &mut Vec<u8>,
        to: &[u8],
        visit: &mut FoundVisitor<'_>,
    ) -> Result<(), Stop> {
        let mut from = next.clone();
        // The consecutive corrupt blocks so far, and the key at which the first of them ends.
        let mut blocks = 0;
        let mut first_end = 0;
        while !runs.is_empty() {
            let Some(reason) = self.read(runs.clone(), &from[..]..to, &mut advancing(next, visit))? else { break };
            if runs.len() > 1 {
                let middle = runs.start.midpoint(runs.end);
                self.walk(runs.start..middle, next, to, visit)?;
                return self.walk(middle..runs.end, next, to, visit);
            }

            if *next > from {
                from.clone_from(next);
                blocks = 0;
            } else if blocks == 0 && self.has_entry_below(runs.end..self.count, next)? {
                // This run's part of the series ends before that newer entry.
                break;
            }
            if visit(Found::Gap).is_break() {
                return Err(Stop::Visitor);
            }

            let Some(mut end) = self.end_of_block(&runs, &from[..]..to, &reason)? else { break };
            blocks += 1;
            if blocks == 1 {
                first_end = end;
            } else if blocks > EXACT_BLOCKS_MAX && self.seek(&runs, end, to)?.is_some() {
                end = self.jump(&runs, end, (end - first_end) / 4, to)?;
            }
            from = end.to_be_bytes().to_vec();
        }
        Ok(())
    }

    fn has_entry_below(&self, runs: Range<usize>, key: &[u8]) -> Result<bool, Stop> {
        is_stopped(self.walk(runs, &mut self.series_start.to_vec(), key, &mut |found| match found {
            Found::Entry { .. } => ControlFlow::Break(()),
            Found::Gap => ControlFlow::Continue(()),
        }))
    }

    /// Bisects `keys` for the first at which a seek no longer fails with `reason`. That message holds the offset of its
    /// block, so the search stops at intact blocks between two corrupt ones.
    fn end_of_block(&self, run: &Range<usize>, keys: Range<&[u8]>, reason: &str) -> Result<Option<u128>, Stop> {
        let number = |key: &[u8]| u128::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)));
        let mut low = number(keys.start);
        let mut high = number(keys.end);
        let mut end = None;
        while high.saturating_sub(low) > 1 {
            let middle = low.midpoint(high);
            if self.seek(run, middle, keys.end)?.as_deref() == Some(reason) {
                low = middle;
            } else {
                high = middle;
                end = Some(middle);
            }
        }
        Ok(end)
    }

    /// Advances `key` by at most `stride` to another corrupt block, if there is one. It misses intact blocks in between.
    fn jump(&self, run: &Range<usize>, key: u128, mut stride: u128, to: &[u8]) -> Result<u128, Stop> {
        while stride > 0 && self.seek(run, key.saturating_add(stride), to)?.is_none() {
            stride /= 2;
        }
        Ok(key.saturating_add(stride))
    }

    /// Returns RocksDB's message if a seek to `key` meets corruption.
    fn seek(&self, run: &Range<usize>, key: u128, to: &[u8]) -> Result<Option<String>, Stop> {
        match self.read(run.clone(), &key.to_be_bytes()[..]..to, &mut |_, _| ControlFlow::Break(())) {
            Err(Stop::Visitor) => Ok(None),
            read => read,
        }
    }

    /// Reads `runs` and the memtables. Returns RocksDB's message if it meets a corrupt block or an unreadable sector.
    fn read(&self, runs: Range<usize>, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> Result<Option<String>, Stop> {
        if keys.is_empty() {
            return Ok(None);
        }

        // The list of files changes shortly before the version does, so an unknown file also shows a change.
        let has_changed = Cell::new(false);
        let accepts = |file: Properties<'_>| {
            let run = self.files.get(&file.origin());
            has_changed.set(has_changed.get() || run.is_none());
            run.is_some_and(|run| runs.contains(run))
        };
        let entries = Filtered::new(self.db, &self.family, keys, &accepts);
        if version(self.db, &self.family) != self.version {
            return Err(Stop::Changed);
        }

        let scanned =
            entries.scan(&mut |key, value| if has_changed.get() { ControlFlow::Break(()) } else { visit(key, value) });
        match scanned {
            _ if has_changed.get() => Err(Stop::Changed),
            Ok(ControlFlow::Continue(())) => Ok(None),
            Ok(ControlFlow::Break(())) => Err(Stop::Visitor),
            Err(status) if status.is_unreadable() => Ok(Some(status.message)),
            Err(status) => Err(Stop::Failed(status.message)),
        }
    }
}

/// Whether the visitor ended a read.
fn is_stopped<T>(result: Result<T, Stop>) -> Result<bool, Stop> {
    match result {
        Ok(_) => Ok(false),
        Err(Stop::Visitor) => Ok(true),
        Err(stop) => Err(stop),
    }
}

#[cfg(test)]
mod tests;
