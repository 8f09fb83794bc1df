//! Reading entries and statistics.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rocksdb::{Range, properties};

use super::flush::CACHED_FLUSHES;
use super::held::{Changes, Column};
use super::options::scan_options;
use super::series::SeriesScan;
use super::{Handle, RocksStore};
use crate::{Direction, Family, KeyRange, StoreError, StoreStats, Visitor};

impl RocksStore {
    /// See [`Store::get`](crate::Store::get).
    pub(super) fn read_value(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let (held, handle) = self.view(family, |handle| handle)?;
        let (None, Some(handle)) = (held.get(key), handle) else { return Ok(held.get(key).flatten().cloned()) };
        let value = self.db.get_cf(&handle, key).map_err(|error| self.read_failed("get", error))?;
        Ok(value.map(Bytes::from))
    }

    /// See [`Store::scan`](crate::Store::scan).
    pub(super) fn scan_range<'a>(
        &'a self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        if from >= to {
            return self.state.lock().column(family).map(drop);
        }
        let ascends = direction == Direction::Ascending;
        // Only maintenance scans backwards.
        if ascends && family != Family::Meta {
            self.cached_flushes.store(CACHED_FLUSHES, Ordering::Relaxed);
            if let Some(scan) = SeriesScan::of(from, to) {
                return self.scan_series(family, &scan, visit);
            }
        }

        let open = |handle: Handle<'a>| (self.db.raw_iterator_cf_opt(&handle, scan_options(family, from, to)), handle);
        let (held, mut opened) = self.view(family, open)?;
        held.merge(from..to, direction, visit, |visit| {
            let Some((stored, _)) = &mut opened else { return Ok(ControlFlow::Continue(())) };
            if ascends {
                stored.seek_to_first()
            } else {
                stored.seek_to_last()
            }
            while let Some((key, value)) = stored.item() {
                if visit(key, value).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                if ascends { stored.next() } else { stored.prev() }
            }
            stored.status().map(ControlFlow::Continue).map_err(|error| self.read_failed("scan", error))
        })
    }

    /// Calls no function of RocksDB if the held writes are known to have all entries of `scan`.
    fn scan_series(&self, family: Family, scan: &SeriesScan<'_>, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        let state = self.state.lock();
        let column = state.column(family)?;
        let held = state.held.get(&column).cloned().unwrap_or_default();
        let handle =
            state.families.get(&column).filter(|open| !open.ends.is_all_held(scan)).map(|open| open.handle(self));
        let flushes_ended = state.flushes_ended;
        drop(state);

        held.merge(scan.from..scan.to, Direction::Ascending, visit, |visit| {
            let Some(handle) = &handle else { return Ok(ControlFlow::Continue(())) };
            let flow = scan.run(&self.db, handle, visit).map_err(|error| self.read_failed("scan", error))?;
            Ok(flow.map_continue(|end| {
                let mut state = self.state.lock();
                if state.flushes_ended == flushes_ended
                    && let Some(open) = state.families.get_mut(&column)
                {
                    open.ends.learn(scan, end);
                }
            }))
        })
    }

    /// See [`Store::scan_held`](crate::Store::scan_held).
    pub(super) fn scan_held_series(&self, family: Family, from: &[u8], to: &[u8], visit: &mut Visitor<'_>) -> bool {
        let Some(scan) = SeriesScan::of(from, to) else { return false };
        let state = self.state.lock();
        let Ok(column) = state.column(family) else { return false };
        if state.families.get(&column).is_some_and(|open| !open.ends.is_all_held(&scan)) {
            return false;
        }
        let held = state.held.get(&column).cloned().unwrap_or_default();
        drop(state);

        self.cached_flushes.store(CACHED_FLUSHES, Ordering::Relaxed);
        held.merge(from..to, Direction::Ascending, visit, |_| Ok(ControlFlow::Continue(()))).is_ok()
    }

    /// See [`Store::range_bytes`](crate::Store::range_bytes).
    pub(super) fn estimate_ranges(&self, bucket: u32, ranges: &[KeyRange]) -> Result<Vec<u64>, StoreError> {
        let (_, Some(handle)) = self.view(Family::Bucket(bucket), |handle| handle)? else {
            return Ok(vec![0; ranges.len()]);
        };
        let ranges: Vec<Range<'_>> = ranges.iter().map(|range| Range::new(&range.start, &range.end)).collect();
        Ok(self.db.get_approximate_sizes_cf(&handle, &ranges))
    }

    /// Updates the size that [`Store::disk_bytes`](crate::Store::disk_bytes) reports.
    pub(super) fn measure_tables(&self) {
        let buckets: Vec<Column> = self.state.lock().buckets.values().copied().map(Column::Bucket).collect();
        let columns = buckets.into_iter().chain([Column::Ledger, Column::Meta]);
        let handles = columns.filter_map(|column| self.find_handle(column));
        let sizes = handles.map(|handle| self.db.property_int_value_cf(&handle, properties::LIVE_SST_FILES_SIZE));
        self.flushed_bytes.store(sizes.filter_map(|size| size.ok().flatten()).sum(), Ordering::Relaxed);
    }

    /// See [`Store::stats`](crate::Store::stats).
    pub(super) fn read_stats(&self) -> StoreStats {
        let (families, buckets, pending_drops, flushes) = {
            let state = self.state.lock();
            let families: Vec<Column> =
                state.buckets.values().chain(&state.pending_drops).copied().map(Column::Bucket).collect();
            (families, state.buckets.len() as u64, state.pending_drops.len() as u64, state.flushes_ended)
        };

        let mut stats = StoreStats {
            buckets,
            memtable_bytes: self.charge.bytes(),
            pending_drops,
            unflushed_bytes: self.unflushed_bytes.load(Ordering::Relaxed),
            flushes,
            background_errors: self.db.property_int_value(properties::BACKGROUND_ERRORS).ok().flatten().unwrap_or(0),
            failed: self.failure.get().is_some(),
            corrupt: self.files.is_corrupt() || self.files.has_found_corruption(),
            ..StoreStats::default()
        };

        for column in [Column::Ledger, Column::Meta].into_iter().chain(families) {
            // The column family may not exist yet, or may have been removed since it was listed.
            let Some(handle) = self.find_handle(column) else { continue };
            let number = |property| self.db.property_int_value_cf(&handle, property).ok().flatten().unwrap_or(0);
            stats.memtable_bytes += number(properties::SIZE_ALL_MEM_TABLES);
            stats.table_bytes += number(properties::LIVE_SST_FILES_SIZE);
            stats.table_files += self.db.get_column_family_metadata_cf(&handle).file_count as u64;
            stats.table_reader_bytes += number(properties::ESTIMATE_TABLE_READERS_MEM);
        }
        stats
    }

    /// Returns the held changes of `family` and the result of `open`, which show the same point in time. `open` is not
    /// called if the column family does not exist yet. Its handle keeps it readable even if the bucket is dropped.
    pub(super) fn view<'a, T>(
        &'a self,
        family: Family,
        open: impl Fn(Handle<'a>) -> T,
    ) -> Result<(Changes, Option<T>), StoreError> {
        loop {
            let state = self.state.lock();
            let column = state.column(family)?;
            let held = state.held.get(&column).cloned().unwrap_or_default();
            let handle = state.families.get(&column).map(|open| open.handle(self));
            let flushes_begun = state.flushes_begun;
            drop(state);

            let opened = handle.map(&open);
            // A flush that began meanwhile may have stored later writes.
            if self.state.lock().flushes_begun == flushes_begun {
                return Ok((held, opened));
            }
        }
    }
}
