//! Flushes, and the work that is tied to them: creating and removing column families, and checkpoints.

use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::MutexGuard;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{FlushOptions, properties};

use super::ledger::{FamilyNumber, LEDGER_FAMILY, META_FAMILY};
use super::options::BUCKET_FILES_MAX;
use super::{Handle, RocksStore, open, translate};
use crate::{Family, Store, StoreError, directory};

/// What a flush covers.
#[derive(Debug)]
struct Selection {
    /// All column families other than the ledger and the metadata.
    families: Vec<FamilyNumber>,
    /// Those whose drop this flush makes durable.
    drops: Vec<FamilyNumber>,
    /// The unflushed bytes when the flush began. They are subtracted from the counter.
    covered_bytes: u64,
}

impl RocksStore {
    /// See [`Store::flush`](crate::Store::flush).
    pub(super) fn flush_all(&self) -> Result<(), StoreError> {
        let flushing = self.flushing.lock();
        let result = self.flush_locked(&flushing);
        // An owner that flushes again immediately must not starve a writer that waits for a spare.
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
        // Flush twice, so that little is left to flush while writes are blocked.
        self.flush_locked(&flushing)?;
        self.flush_locked(&flushing)?;
        let writes_wait = self.pool.lock();
        let row = self.get(Family::Meta, row)?;
        // This flushes again, which is safe while no column family is being created. An error here concerns `dir`, so
        // it is not latched.
        Checkpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(dir))
            .map_err(|error| translate("checkpoint", error))?;
        drop(writes_wait);
        // RocksDB syncs the contents of `dir`, but not its directory entry.
        directory::sync_parent(dir).map_err(checkpoint_error)?;
        Ok(row)
    }

    pub(super) fn flush_locked(&self, flushing: &MutexGuard<'_, ()>) -> Result<(), StoreError> {
        self.check_not_failed()?;
        self.flush_selected(&self.select())?;
        self.ensure_spare(flushing)
    }

    /// Selects the column families to flush. Spares are included, because one may become a bucket and receive part of a
    /// batch before RocksDB switches memtables.
    fn select(&self) -> Selection {
        // The lock excludes writers, so every counted byte has been applied.
        let pool = self.pool.lock();
        let buckets = self.buckets.read();
        let families = buckets.values().chain(&pool.spares).chain(&pool.pending_drops);
        Selection {
            families: families.copied().collect(),
            drops: pool.pending_drops.clone(),
            covered_bytes: self.unflushed_bytes.swap(0, Ordering::Relaxed),
        }
    }

    fn flush_selected(&self, selection: &Selection) -> Result<(), StoreError> {
        self.flushed_bytes.fetch_add(selection.covered_bytes, Ordering::Relaxed);
        self.update_auto_compaction(&selection.families);
        let names = selection.families.iter().map(|family| family.name());
        let names = [LEDGER_FAMILY, META_FAMILY].map(str::to_owned).into_iter().chain(names);
        let handles: Vec<Handle<'_>> =
            names.map(|name| self.db.cf_handle(&name).expect("recorded column families exist")).collect();
        let handles: Vec<&Handle<'_>> = handles.iter().collect();
        self.db.flush_cfs_opt(&handles, &FlushOptions::default()).map_err(|error| {
            self.unflushed_bytes.fetch_add(selection.covered_bytes, Ordering::Relaxed);
            self.fail("flush", error)
        })?;
        self.flushes.fetch_add(1, Ordering::Relaxed);
        self.measure_tables();
        self.remove_dropped(&selection.drops)
    }

    /// Enables or disables compaction for each bucket, depending on free disk space. Buckets are checked separately, so
    /// that a large finished one does not block compaction of the growing one.
    ///
    /// Each change rewrites RocksDB's options file, so a bucket that is far from a compaction keeps its setting.
    fn update_auto_compaction(&self, buckets: &[FamilyNumber]) {
        let mut disabled = self.compaction_disabled.lock();
        for bucket in buckets {
            let family = self.db.cf_handle(&bucket.name()).expect("recorded column families exist");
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
            let name = family.name();
            // Keep the handle, so that the SST files are deleted here and not under RocksDB's lock on its column
            // families.
            let handle = self.db.cf_handle(&name);
            self.db.drop_cf(&name).map_err(|error| self.fail("drop bucket", error))?;
            drop(handle);
            self.compaction_disabled.lock().remove(family);
        }
        let mut pool = self.pool.lock();
        pool.pending_drops.retain(|family| !drops.contains(family));
        open::forget(&self.db, drops.iter().copied()).map_err(|error| self.fail("drop bucket", error))
    }

    /// Creates a column family in advance, so that starting a bucket needs no disk access during apply. A store without
    /// buckets needs none.
    fn ensure_spare(&self, flushing: &MutexGuard<'_, ()>) -> Result<(), StoreError> {
        if self.buckets.read().is_empty() { Ok(()) } else { self.create_spares_locked(1, flushing) }
    }

    /// Ensures that `wanted` spare column families exist. Waits for a running flush.
    pub(super) fn create_spares(&self, wanted: usize) -> Result<(), StoreError> {
        self.create_spares_locked(wanted, &self.flushing.lock())
    }

    fn create_spares_locked(&self, wanted: usize, flushing: &MutexGuard<'_, ()>) -> Result<(), StoreError> {
        while self.pool.lock().spares.len() < wanted {
            let family = self.create_family(flushing)?;
            self.pool.lock().spares.push(family);
        }
        Ok(())
    }

    /// Creates an empty column family with the options of a bucket.
    pub(super) fn create_family(&self, _flushing: &MutexGuard<'_, ()>) -> Result<FamilyNumber, StoreError> {
        let family = {
            let mut pool = self.pool.lock();
            let family = pool.next_number;
            pool.next_number = family.next();
            family
        };
        // Compaction starts enabled. A flush checks the free space long before there are enough files to compact.
        self.db.create_cf(family.name(), &self.bucket_options).map_err(|error| self.fail("create bucket", error))?;
        Ok(family)
    }
}

fn checkpoint_error(error: std::io::Error) -> StoreError {
    StoreError::Engine { operation: "checkpoint", reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use rocksdb::WaitForCompactOptions;

    use super::super::verify;
    use super::*;
    use crate::{Batch, Direction, SharedOptions, SharedResources, StoreOptions};

    fn open(dir: &Path) -> RocksStore {
        open_with(dir, 0)
    }

    fn open_with(dir: &Path, compaction_reserve_bytes: u64) -> RocksStore {
        let shared = SharedResources::new(&SharedOptions::default()).expect("shared resources");
        let options = StoreOptions { compaction_reserve_bytes, ..StoreOptions::default() };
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
    fn a_bucket_created_as_a_flush_begins_is_flushed_with_its_batch_or_not_at_all() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let store = open(temporary.path());
        apply(&store, 1);
        store.flush().expect("flush");
        // The flush has selected its column families, but RocksDB has not switched memtables yet.
        let selection = store.select();
        apply(&store, 2);
        store.flush_selected(&selection).expect("flush");
        assert!(store.unflushed_bytes() > 0, "later writes count as unflushed");
        drop(store);
        let store = open(temporary.path());
        let applied = store.get(Family::Meta, b"applied").expect("get").expect("flushed");
        let second = store.get(Family::Bucket(2), b"record");
        assert_eq!(applied.as_ref() == 2_u32.to_be_bytes(), second == Ok(Some("v".into())), "{applied:?} {second:?}");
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
        let store = open(dir);
        flush_one(&store, 0).expect("written");
        let bucket = store.buckets.read()[&1].name();
        let tables = store.db.live_files().expect("listed");
        let table = tables.iter().find(|table| table.column_family_name == bucket).expect("it was flushed");
        let path = dir.join(table.name.trim_start_matches('/'));
        let mut content = std::fs::read(&path).expect("readable");
        content[0] ^= 1;
        std::fs::write(&path, content).expect("written");
        store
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
