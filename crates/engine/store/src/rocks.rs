//! The RocksDB store: one database per replication group, with its WAL disabled.
//!
//! Writes are [`held`] in memory, and reads merge them with the database. Only a [`flush`] changes the database, in one
//! atomic step, so a write never waits for RocksDB.
//!
//! Buckets live in numbered column families, and the [`ledger`] maps one to the other. Creating or dropping a bucket
//! changes a record, which is an ordinary write. Creating and removing column families is slow and immediately durable,
//! so it happens in a flush.
//!
//! Lock order: `flushing`, `compaction_disabled`, `state`.

mod budget;
#[cfg(test)]
mod codec_tests;
mod families;
mod files;
mod filtered;
mod flush;
mod held;
mod ingest;
mod inspect;
mod intact;
mod ledger;
mod linked;
mod open;
mod options;
mod pace;
mod provider;
mod read;
mod rebuild;
mod rewrite;
mod scrub;
mod series;
mod status;
mod verify;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::Options;

use self::budget::Charge;
use self::files::Files;
pub use self::inspect::Witness;
use self::ledger::FamilyNumber;
pub use self::options::SharedResources;
use self::pace::FlushLock;
pub use self::provider::RocksProvider;
use self::status::Status;
use self::write::State;
use crate::{
    Batch, Direction, Family, FoundVisitor, KeyRange, OpenError, Rewrite, Store, StoreError, StoreOptions, StoreStats,
    Visitor,
};

/// A database whose column families can be created and removed concurrently.
type Db = rocksdb::DBWithThreadMode<rocksdb::MultiThreaded>;
/// Keeps a column family readable, even after it is removed.
type Handle<'db> = std::sync::Arc<rocksdb::BoundColumnFamily<'db>>;

/// A [`Store`] on disk.
///
/// Dropping it writes nothing, so unflushed data is lost as in a crash. Flush first to make the next start fast.
pub struct RocksStore {
    /// Declared first so that its handles are dropped before `db`.
    state: Mutex<State>,
    db: Db,
    bucket_options: Options,
    compaction_reserve_bytes: u64,
    ingest_from_bytes: u64,
    /// Column families whose automatic compaction is off.
    compaction_disabled: Mutex<BTreeSet<FamilyNumber>>,
    /// Held by whatever writes to the database.
    flushing: FlushLock,
    charge: Charge,
    unflushed_bytes: AtomicU64,
    /// The size of the SST files at the last flush, plus the bytes of a running one.
    flushed_bytes: AtomicU64,
    /// How many more flushes leave their records in the page cache.
    cached_flushes: AtomicU8,
    /// The first failure. Set once, cleared by reopening.
    failure: OnceLock<String>,
    /// Declared last so that it is dropped after `db`.
    files: Files,
}

/// The column family of each bucket.
type Buckets = BTreeMap<u32, FamilyNumber>;

impl RocksStore {
    /// Opens the store in `dir`, or creates one if `dir` is missing or empty.
    ///
    /// The content is that of the last flush. Opening removes only empty column families left by a crash and those
    /// whose drop was flushed.
    ///
    /// # Errors
    /// [`OpenError`]. Nothing was deleted.
    pub fn open(dir: &Path, options: &StoreOptions, shared: &SharedResources) -> Result<Self, OpenError> {
        open::open(dir, options, shared, None)
    }

    pub(crate) fn open_with(
        dir: &Path,
        options: &StoreOptions,
        shared: &SharedResources,
        witness: Option<&dyn Witness>,
    ) -> Result<Self, OpenError> {
        open::open(dir, options, shared, witness)
    }

    pub(crate) fn dir(&self) -> &Path {
        self.files.dir()
    }

    /// Deletes the store's files when its last reference is dropped.
    pub(crate) fn remove_when_closed(&self) {
        self.files.remove_on_drop();
    }

    /// Translates an error and latches the first one. Corruption is recorded for the next open.
    fn fail(&self, operation: &'static str, error: impl Into<Status>) -> StoreError {
        let error = self.read_failed(operation, error);
        // Keep the first failure, since it causes the later ones.
        let is_first = self.failure.set(error.to_string()).is_ok();
        if is_first && matches!(error, StoreError::Corrupt { .. }) {
            let mut tables = self.db.live_files().unwrap_or_default();
            tables.retain(|table| FamilyNumber::from_name(&table.column_family_name).is_some());
            let names: Vec<_> = tables.iter().map(|table| table.name.trim_start_matches('/').to_owned()).collect();
            self.files.record_corruption(&error.to_string(), &names);
        }
        error
    }

    /// Translates an error without latching it. Corruption shows in the statistics from now on.
    fn read_failed(&self, operation: &'static str, error: impl Into<Status>) -> StoreError {
        let error = translate(operation, error);
        if matches!(error, StoreError::Corrupt { .. }) {
            self.files.note_corruption();
        }
        error
    }

    fn check_not_failed(&self) -> Result<(), StoreError> {
        match self.failure.get() {
            Some(first) => Err(StoreError::Failed { first: first.clone() }),
            None => Ok(()),
        }
    }
}

fn translate(operation: &'static str, error: impl Into<Status>) -> StoreError {
    let status = error.into();
    if status.is_corruption() {
        StoreError::Corrupt { operation, reason: status.message }
    } else if status.is_disk_full() {
        StoreError::DiskFull { operation, reason: status.message }
    } else {
        StoreError::Engine { operation, reason: status.message }
    }
}

impl Store for RocksStore {
    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        self.write_batch(batch)
    }

    fn may_stall(&self) -> bool {
        self.charge.is_nearly_full()
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.flush_all(&mut drop)
    }

    fn flush_in_background(&self) -> Result<(), StoreError> {
        let flushed = self.flush_all(&mut pace::paced(&self.flushing, &self.charge.budget));
        self.flushing.set_hurried(false);
        flushed
    }

    fn hurry_flush(&self) {
        self.flushing.set_hurried(true);
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.read_value(family, key)
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.scan_range(family, from, to, direction, visit)
    }

    fn scan_held(&self, family: Family, from: &[u8], to: &[u8], visit: &mut Visitor<'_>) -> bool {
        self.scan_held_series(family, from, to, visit)
    }

    fn scan_intact(
        &self,
        bucket: u32,
        series: &KeyRange,
        from: &[u8],
        visit: &mut FoundVisitor<'_>,
    ) -> Result<(), StoreError> {
        self.scan_runs(bucket, series, from, visit)
    }

    fn scrub(&self, family: Family, from: &[u8], visit: &mut Visitor<'_>) -> Result<Option<Vec<u8>>, StoreError> {
        self.scrub_family(family, from, visit)
    }

    fn forget_corruption(&self) {
        // A store that corruption has stopped must still report why.
        if self.failure.get().is_none() {
            self.files.forget_corruption();
        }
    }

    fn buckets(&self) -> Vec<u32> {
        self.state.lock().buckets.keys().copied().collect()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.unflushed_bytes.load(Ordering::Relaxed)
    }

    fn checkpoint(&self, dir: &Path, row: &[u8], is_wanted: &dyn Fn() -> bool) -> Result<Option<Bytes>, StoreError> {
        self.checkpoint_after(|first| verify::read_all(first, is_wanted), dir, row)
    }

    fn fork(&self, dir: &Path) -> Result<(), StoreError> {
        self.copy_to(dir, &[]).map(drop)
    }

    fn rewrite(&self, rewrite: Rewrite) -> Result<Option<Rewrite>, StoreError> {
        self.rewrite_step(rewrite)
    }

    fn range_bytes(&self, bucket: u32, ranges: &[KeyRange]) -> Result<Vec<u64>, StoreError> {
        self.estimate_ranges(bucket, ranges)
    }

    fn disk_bytes(&self) -> u64 {
        self.flushed_bytes.load(Ordering::Relaxed) + self.unflushed_bytes.load(Ordering::Relaxed)
    }

    fn stats(&self) -> StoreStats {
        self.read_stats()
    }
}
