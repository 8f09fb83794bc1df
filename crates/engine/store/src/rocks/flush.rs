//! Flushes, and the work that is tied to them: creating and removing column families, and checkpoints.

use std::path::Path;
use std::sync::atomic::Ordering;

use anabranch_runtime::durable;
use bytes::Bytes;
use parking_lot::MutexGuard;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{FlushOptions, WriteBatch, properties};

use super::held::{Column, Held};
use super::ingest::{Ingestion, OnWritten, PageCache};
use super::ledger::FamilyNumber;
use super::options::{BUCKET_FILES_MAX, write_options};
use super::{Handle, RocksStore, translate};
use crate::StoreError;

/// For how many flushes a scan of a bucket keeps new records in the page cache. A busy store flushes several times
/// between two polls of a reader.
pub(super) const CACHED_FLUSHES: u8 = 16;

/// What a flush covers.
struct Selection {
    held: Held,
    buckets: Vec<FamilyNumber>,
    /// The column families whose drop this flush makes durable.
    drops: Vec<FamilyNumber>,
    /// The unflushed bytes when the flush began. They are subtracted from the counter.
    covered_bytes: u64,
}

impl RocksStore {
    /// See [`Store::flush`](crate::Store::flush).
    pub(super) fn flush_all(&self, on_written: OnWritten<'_>) -> Result<(), StoreError> {
        let flushing = self.flushing.lock();
        let result = self.flush_with(&flushing, on_written);
        // An owner that flushes again immediately must not starve a writer that waits for memory.
        MutexGuard::unlock_fair(flushing);
        result
    }

    /// See [`Store::checkpoint`](crate::Store::checkpoint). Verification is slow and owners retain their log from the
    /// checkpoint onwards, so `read_all` verifies a first checkpoint and a fresh one is returned.
    pub(super) fn checkpoint_after(
        &self,
        read_all: impl FnOnce(&Path) -> Result<(), StoreError>,
        dir: &Path,
        row: &[u8],
    ) -> Result<Option<Bytes>, StoreError> {
        self.copy_to(dir, row)?;
        read_all(dir)?;
        std::fs::remove_dir_all(dir).map_err(checkpoint_error)?;
        self.copy_to(dir, row)
    }

    pub(super) fn copy_to(&self, dir: &Path, row: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let flushing = self.flushing.lock();
        self.flush_locked(&flushing)?;
        // Later writes are only held, so the database stays as it is.
        let row = self.db.get_cf(&self.handle(Column::Meta), row).map_err(|error| self.read_failed("get", error))?;
        // An error here concerns `dir`, so it is not latched.
        Checkpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(dir))
            .map_err(|error| translate("checkpoint", error))?;
        // RocksDB syncs the contents of `dir`, but not its directory entry.
        durable::sync_parent(dir).map_err(checkpoint_error)?;
        Ok(row.map(Bytes::from))
    }

    pub(super) fn flush_locked(&self, flushing: &MutexGuard<'_, ()>) -> Result<(), StoreError> {
        self.flush_with(flushing, &mut drop)
    }

    fn flush_with(&self, flushing: &MutexGuard<'_, ()>, on_written: OnWritten<'_>) -> Result<(), StoreError> {
        self.check_not_failed()?;
        let selection = self.select();
        self.flushed_bytes.fetch_add(selection.covered_bytes, Ordering::Relaxed);
        let created = self.create_buckets(&selection, flushing);
        created.and_then(|()| self.persist(&selection, on_written)).inspect_err(|_| {
            self.unflushed_bytes.fetch_add(selection.covered_bytes, Ordering::Relaxed);
        })?;
        self.finish(selection)
    }

    fn select(&self) -> Selection {
        // The lock excludes writers, so every counted byte has been applied.
        let mut state = self.state.lock();
        debug_assert!(state.since_flush.is_none(), "flushes never overlap, and none follows a failed one");
        state.since_flush = Some(Held::new());
        state.flushes_begun += 1;
        Selection {
            held: state.held.clone(),
            buckets: state.buckets.values().copied().collect(),
            drops: state.pending_drops.clone(),
            covered_bytes: self.unflushed_bytes.swap(0, Ordering::Relaxed),
        }
    }

    /// Creates the column families of new buckets. A crash leaves them empty, and the next open removes them.
    fn create_buckets(&self, selection: &Selection, flushing: &MutexGuard<'_, ()>) -> Result<(), StoreError> {
        let mut new = selection.buckets.iter().filter(|family| self.db.cf_handle(&family.name()).is_none());
        new.try_for_each(|family| self.create_family(*family, flushing))
    }

    /// Makes the selected writes durable, atomically across column families.
    fn persist(&self, selection: &Selection, on_written: OnWritten<'_>) -> Result<(), StoreError> {
        self.update_auto_compaction(&selection.buckets);
        if selection.covered_bytes >= self.ingest_from_bytes && !selection.held.is_empty() {
            let files = Ingestion::write(&self.db, &selection.held, self.next_page_cache(), on_written)
                .map_err(|error| self.fail("flush", error))?;
            let Err(error) = files.commit(|| {}) else { return Ok(()) };
            // Ingestion reads a block of the existing files. A corrupt one must not stop the store.
            let error = self.read_failed("flush", error);
            tracing::warn!(dir = %self.dir().display(), %error, "cannot ingest SST files; flushing through the memtables");
        }
        self.flush_memtables(&selection.held).map_err(|error| self.fail("flush", error))
    }

    /// Filling the page cache is the largest cost of a flush, and most replicas have no reader. Their flushes evict
    /// what they have written, so the kernel reuses the same few pages.
    fn next_page_cache(&self) -> PageCache {
        let left = self.cached_flushes.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        if left.is_ok() { PageCache::Keep } else { PageCache::Evict }
    }

    fn flush_memtables(&self, held: &Held) -> Result<(), rocksdb::Error> {
        let mut batch = WriteBatch::default();
        for (column, changes) in held {
            let family = self.handle(*column);
            changes.deleted_ranges().for_each(|range| batch.delete_range_cf(&family, &range.start, &range.end));
            for (key, value) in changes.entries() {
                match value {
                    Some(value) => batch.put_cf(&family, key, value),
                    None => batch.delete_cf(&family, key),
                }
            }
        }
        self.db.write_opt(batch, &write_options())?;

        let others = held.keys().copied().filter(|column| *column != Column::Ledger);
        let handles: Vec<Handle<'_>> = others.chain([Column::Ledger]).map(|column| self.handle(column)).collect();
        self.db.flush_cfs_opt(&handles.iter().collect::<Vec<_>>(), &FlushOptions::default())
    }

    /// Frees the memory of the flushed writes, and the disk space of the dropped buckets.
    fn finish(&self, selection: Selection) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        let later = state.since_flush.take().expect("set when the flush began");
        let flushed = std::mem::replace(&mut state.held, later);
        for (column, changes) in &selection.held {
            if let Some(family) = state.families.get_mut(column) {
                family.ends.raise(changes);
            }
        }
        state.flushes_ended += 1;
        // Freeing many entries takes long, so writers must not wait for it.
        drop(state);
        drop((flushed, selection.held));
        self.charge.release(selection.covered_bytes);
        self.measure_tables();
        self.remove_dropped(&selection.drops)
    }

    fn handle(&self, column: Column) -> Handle<'_> {
        self.db.cf_handle(&column.name()).expect("the flush has created it")
    }

    /// Enables or disables compaction for each bucket, depending on free disk space. Buckets are checked separately, so
    /// that a large finished one does not block compaction of the growing one.
    ///
    /// Each change rewrites RocksDB's options file, so a bucket that is far from a compaction keeps its setting.
    fn update_auto_compaction(&self, buckets: &[FamilyNumber]) {
        let mut disabled = self.compaction_disabled.lock();
        for bucket in buckets {
            let family = self.handle(Column::Bucket(*bucket));
            let was_disabled = disabled.contains(bucket);
            let files = self.db.property_int_value_cf(&family, properties::num_files_at_level(0)).ok().flatten();
            let files_min = if was_disabled { BUCKET_FILES_MAX } else { BUCKET_FILES_MAX / 2 };
            if files.is_some_and(|files| files < u64::from(files_min.unsigned_abs())) {
                continue;
            }

            let bytes = self.db.property_int_value_cf(&family, properties::LIVE_SST_FILES_SIZE).ok().flatten();
            let needed = bytes.map_or(0, |bytes| bytes + bytes / 2).saturating_add(self.compaction_reserve_bytes);
            let is_disabled = !self.files.can_compact(needed);
            if is_disabled == was_disabled {
                continue;
            }

            let option = [("disable_auto_compactions", if is_disabled { "true" } else { "false" })];
            if let Err(error) = self.db.set_options_cf(&family, &option) {
                tracing::warn!(dir = %self.dir().display(), %error, "cannot change the compaction setting of a bucket");
            } else if is_disabled {
                tracing::info!(dir = %self.dir().display(), needed, "a bucket is not compacted while the disk lacks space or the store is corrupt");
                disabled.insert(*bucket);
            } else {
                disabled.remove(bucket);
            }
        }
    }

    /// Removes the column families of durably dropped buckets, and then their records. A crash in between leaves stale
    /// records, which the next open removes.
    fn remove_dropped(&self, drops: &[FamilyNumber]) -> Result<(), StoreError> {
        for family in drops {
            debug_assert!(
                self.state.lock().buckets.values().all(|live| live != family),
                "a bucket's column family is never removed (I1)"
            );
            // Dropping the last handle deletes the SST files, which must not happen under a lock. A bucket that was dropped
            // before its first flush has none.
            let removed = self.state.lock().families.remove(&Column::Bucket(*family));
            if removed.is_some() {
                self.db.drop_cf(&family.name()).map_err(|error| self.fail("drop bucket", error))?;
            }
            drop(removed);
            self.compaction_disabled.lock().remove(family);
            self.state.lock().forget(*family);
        }
        Ok(())
    }

    /// Creates an empty column family with the options of a bucket.
    pub(super) fn create_family(&self, family: FamilyNumber, _flushing: &MutexGuard<'_, ()>) -> Result<(), StoreError> {
        // Compaction starts enabled. A flush checks the free space long before there are enough files to compact.
        self.db.create_cf(family.name(), &self.bucket_options).map_err(|error| self.fail("create bucket", error))?;
        self.add_family(Column::Bucket(family));
        Ok(())
    }
}

fn checkpoint_error(error: std::io::Error) -> StoreError {
    StoreError::Engine { operation: "checkpoint", reason: error.to_string() }
}

#[cfg(test)]
mod crashes;

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use proptest::prelude::Rng;
    use proptest::test_runner::{RngAlgorithm, TestRng};
    use rocksdb::WaitForCompactOptions;

    use super::super::verify;
    use super::*;
    use crate::{Batch, Direction, Family, SharedOptions, SharedResources, Store, StoreOptions};

    fn open(dir: &Path) -> RocksStore {
        open_with(dir, 0)
    }

    fn open_with(dir: &Path, compaction_reserve_bytes: u64) -> RocksStore {
        let shared = SharedResources::new(&SharedOptions::default()).expect("shared resources");
        let options = StoreOptions { compaction_reserve_bytes, ingest_from_bytes: 0, ..StoreOptions::default() };
        RocksStore::open(dir, &options, &shared).expect("opens")
    }

    /// Applies entry `index`, which creates that bucket with one record and updates the applied index.
    fn apply(store: &RocksStore, index: u32) {
        let mut batch = Batch::new();
        batch.create_bucket(index);
        batch.put(Family::Bucket(index), b"record", b"v");
        batch.put(Family::Meta, b"applied", &index.to_be_bytes());
        store.write(batch).expect("write");
    }

    #[test]
    fn a_checkpoint_includes_writes_made_during_verification() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let (store, copy) = (open(&temporary.path().join("store")), temporary.path().join("copy"));
        apply(&store, 1);
        let read_all = |first: &Path| {
            apply(&store, 2);
            verify::read_all(first, &|| true)
        };
        let applied = store.checkpoint_after(read_all, &copy, b"applied").expect("nothing is corrupt");
        assert_eq!(applied.expect("written"), 2_u32.to_be_bytes().as_slice());
        assert_eq!(open(&copy).buckets(), [1, 2]);
    }

    #[test]
    fn records_stay_in_the_page_cache_only_for_some_flushes_after_a_read() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let store = open(temporary.path());
        apply(&store, 1);
        let scan = |family, direction| store.scan(family, &[], &[0xff], direction, &mut |_, _| ControlFlow::Break(()));
        scan(Family::Meta, Direction::Ascending).and(scan(Family::Bucket(1), Direction::Descending)).expect("scan");
        assert_eq!(store.next_page_cache(), PageCache::Evict);
        scan(Family::Bucket(1), Direction::Ascending).expect("scan");
        let kept = (0..100).take_while(|_| store.next_page_cache() == PageCache::Keep).count();
        assert_eq!(kept, usize::from(CACHED_FLUSHES));
    }

    #[test]
    fn text_is_compressed_although_it_follows_records_that_do_not_compress() {
        const RECORD_BYTES: usize = 16 << 10;
        let temporary = tempfile::tempdir().expect("temporary directory");
        let (store, mut batch) = (open(temporary.path()), Batch::new());
        let mut random = TestRng::deterministic_rng(RngAlgorithm::XorShift);
        batch.create_bucket(1);
        for index in 0..2_100_u32 {
            let mut value = [b'a'; RECORD_BYTES];
            if index < 100 {
                random.fill_bytes(&mut value);
            }
            batch.put(Family::Bucket(1), &index.to_be_bytes(), &value);
        }
        store.write(batch).and_then(|()| store.flush()).expect("flush");
        let records = store.stats().table_bytes / RECORD_BYTES as u64;
        assert!((100..1_000).contains(&records), "the files have the size of {records} records");
    }

    #[test]
    fn a_cancelled_checkpoint_stops_verifying() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let (store, copy) = (open(&temporary.path().join("store")), temporary.path().join("copy"));
        apply(&store, 1);
        let given_up = store.checkpoint(&copy, b"applied", &|| false);
        assert!(matches!(given_up, Err(StoreError::Engine { operation: "checkpoint", .. })), "{given_up:?}");
    }

    #[test]
    fn many_small_flushes_of_a_bucket_are_compacted_and_keep_every_record() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let store = open(temporary.path());
        let flushes = 2 * BUCKET_FILES_MAX.unsigned_abs();
        for index in 0..flushes {
            let mut batch = Batch::new();
            batch.create_bucket(1);
            batch.put(Family::Bucket(1), &index.to_be_bytes(), b"record");
            store.write(batch).expect("write");
            store.flush().expect("flush");
        }
        store.db.wait_for_compact(&WaitForCompactOptions::default()).expect("compacted");
        assert!(store.stats().table_files < u64::from(flushes), "{:?}", store.stats());
        let mut found = Vec::new();
        store
            .scan(Family::Bucket(1), &[], &[0xff], Direction::Ascending, &mut |key, _| {
                found.push(key.to_vec());
                ControlFlow::Continue(())
            })
            .expect("scan");
        assert_eq!(found, (0..flushes).map(|index| index.to_be_bytes().to_vec()).collect::<Vec<_>>());
    }

    /// Flushes more files than the compaction trigger and returns whether they were compacted.
    fn compacts(store: &RocksStore) -> bool {
        let flushes = 2 * BUCKET_FILES_MAX.unsigned_abs();
        for index in 0..flushes {
            let mut batch = Batch::new();
            batch.create_bucket(1);
            batch.put(Family::Bucket(1), &index.to_be_bytes(), b"record");
            store.write(batch).and_then(|()| store.flush()).expect("the disk works");
        }
        store.db.wait_for_compact(&WaitForCompactOptions::default()).expect("the disk works");
        store.stats().table_files < u64::from(flushes)
    }

    #[test]
    fn buckets_are_compacted_only_while_the_disk_has_space() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        // The reserve exceeds any disk.
        let mut store = open_with(temporary.path(), u64::MAX);
        assert!(!compacts(&store), "{:?}", store.stats());
        // The disk gains space.
        store.compaction_reserve_bytes = 0;
        assert!(compacts(&store), "{:?}", store.stats());
        // The disk loses it again.
        store.compaction_reserve_bytes = u64::MAX;
        assert!(!compacts(&store), "{:?}", store.stats());
    }

    #[test]
    fn a_reopened_bucket_is_compacted_only_after_a_flush_has_checked_the_space() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        assert!(!compacts(&open_with(temporary.path(), u64::MAX)));
        let store = open(temporary.path());
        let is_compacted = || {
            store.db.wait_for_compact(&WaitForCompactOptions::default()).expect("the disk works");
            store.stats().table_files < u64::from(BUCKET_FILES_MAX.unsigned_abs())
        };
        assert!(!is_compacted());
        store.flush().expect("flush");
        assert!(is_compacted(), "{:?}", store.stats());
    }

    fn flush_one(store: &RocksStore, index: i32) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        batch.create_bucket(1);
        batch.put(Family::Bucket(1), &index.to_be_bytes(), b"record");
        store.write(batch).and_then(|()| store.flush())
    }

    fn with_corrupt_bucket(dir: &std::path::Path) -> RocksStore {
        let mut store = open(dir);
        // Ingestion would find the corruption first.
        store.ingest_from_bytes = u64::MAX;
        flush_one(&store, 0).expect("written");
        let bucket = store.state.lock().buckets[&1].name();
        let tables = store.db.live_files().expect("listed");
        let table = tables.iter().find(|table| table.column_family_name == bucket).expect("it was flushed");
        let path = dir.join(table.name.trim_start_matches('/'));
        let mut content = std::fs::read(&path).expect("readable");
        content[0] ^= 1;
        std::fs::write(&path, content).expect("written");
        store
    }

    #[test]
    fn a_corrupt_block_that_fails_an_ingestion_does_not_fail_the_flush() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let mut store = with_corrupt_bucket(temporary.path());
        store.ingest_from_bytes = 0;
        flush_one(&store, 1).expect("flushed through the memtables");
        assert!(store.stats().corrupt);
        flush_one(&store, 2).expect("ingested");
        let tables = store.db.live_files().expect("listed");
        assert_eq!(tables.iter().filter(|table| table.start_key.as_deref().is_none_or(<[u8]>::is_empty)).count(), 1);
    }

    #[test]
    fn corruption_found_by_a_read_keeps_compaction_from_stopping_the_store() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let store = with_corrupt_bucket(temporary.path());
        store.get(Family::Bucket(1), &0_i32.to_be_bytes()).expect_err("the block is corrupt");
        (1..=BUCKET_FILES_MAX).try_for_each(|index| flush_one(&store, index)).expect("written");
        store.db.wait_for_compact(&WaitForCompactOptions::default()).expect("compaction is disabled");
    }

    #[test]
    fn corruption_found_by_compaction_stops_a_store_once_and_ends_with_its_bucket() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let store = with_corrupt_bucket(temporary.path());

        // Compaction runs in the background, so any of these writes may report its failure.
        let _ = (1..=BUCKET_FILES_MAX).try_for_each(|index| flush_one(&store, index));
        store.db.wait_for_compact(&WaitForCompactOptions::default()).expect_err("compaction finds the corruption");
        flush_one(&store, 0).expect_err("the store has stopped");
        drop(store);

        let store = open(temporary.path());
        assert!(store.stats().corrupt);
        store.db.wait_for_compact(&WaitForCompactOptions::default()).expect("compaction is disabled");
        flush_one(&store, 0).expect("the store still works");

        let mut batch = Batch::new();
        batch.drop_bucket(1);
        store.write(batch).and_then(|()| store.flush()).expect("the bucket expires");
        drop(store);
        assert!(!open(temporary.path()).stats().corrupt);
    }
}
