//! Opens a store. Data is never deleted because its metadata is missing (D8).

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64};

use anabranch_runtime::durable;
use parking_lot::Mutex;
use rocksdb::{ColumnFamilyDescriptor, FlushOptions, WriteBatch};

use super::budget::Charge;
use super::files::Files;
use super::inspect::{Contents, Witness, inspect};
use super::ledger::{FORMAT_KEY, FamilyNumber, LEDGER_FAMILY, LedgerError, META_FAMILY, Record};
use super::options::{SharedResources, write_options};
use super::{Db, RocksStore, State, rewrite};
use crate::{FORMAT_VERSION, OpenError, StoreOptions};

pub(super) fn open(
    dir: &Path,
    options: &StoreOptions,
    shared: &SharedResources,
    witness: Option<&dyn Witness>,
) -> Result<RocksStore, OpenError> {
    let database = shared.database(options);
    let contents = inspect(dir, options, shared, witness)?;
    let families = contents.families.clone();
    if !contents.has_version {
        durable::create_dir(dir).map_err(|source| OpenError::Io { dir: dir.to_path_buf(), source })?;
    }
    let files = Files::in_dir(dir);
    // RocksDB would immediately retry a compaction that hit corruption or a full disk, and stop the store again. The
    // space that each bucket needs is known only after opening, so a flush enables its compaction.
    let mut found_options = shared.bucket(options);
    found_options.set_disable_auto_compactions(true);
    let descriptors = [LEDGER_FAMILY, META_FAMILY]
        .map(|name| ColumnFamilyDescriptor::new(name, shared.metadata(options)))
        .into_iter()
        .chain(families.iter().map(|family| ColumnFamilyDescriptor::new(family.name(), found_options.clone())));
    let db = Db::open_cf_descriptors(&database, dir, descriptors).map_err(|error| engine(dir, error))?;
    let state = reconcile(dir, &db, contents)?;
    rewrite::remove_unfinished(dir).map_err(|source| OpenError::Io { dir: dir.to_path_buf(), source })?;
    let store = RocksStore {
        db,
        bucket_options: shared.bucket(options),
        compaction_reserve_bytes: options.compaction_reserve_bytes,
        ingest_from_bytes: options.ingest_from_bytes,
        compaction_disabled: Mutex::new(families),
        flushing: Mutex::new(()),
        state: Mutex::new(state),
        charge: Charge::new(&shared.budget, (options.flush_after_bytes as u64).saturating_mul(2)),
        unflushed_bytes: AtomicU64::new(0),
        flushed_bytes: AtomicU64::new(0),
        flushes: AtomicU64::new(0),
        cached_flushes: AtomicU8::new(0),
        failure: OnceLock::new(),
        files,
    };
    store.measure_tables();
    Ok(store)
}

/// Completes flushed drops, and removes the empty column families that have no record.
fn reconcile(dir: &Path, db: &Db, contents: Contents) -> Result<State, OpenError> {
    let Contents { has_version, families, records, live } = contents;
    if !has_version {
        start_ledger(db).map_err(|error| engine(dir, error))?;
    }
    let on_record: BTreeSet<FamilyNumber> = records.iter().map(|(family, _)| *family).collect();
    let unknown = families.difference(&on_record);
    let is_dropped =
        |(family, record): &(FamilyNumber, Record)| matches!(record, Record::Dropped(_)).then_some(*family);
    let dropped: BTreeSet<FamilyNumber> = records.iter().filter_map(is_dropped).collect();
    for family in unknown.chain(dropped.intersection(&families)) {
        db.drop_cf(&family.name()).map_err(|error| engine(dir, error))?;
    }
    forget(db, dropped.iter().copied()).map_err(|error| engine(dir, error))?;
    let newest = families.last().copied().max(on_record.last().copied());
    let next_number = newest.map_or(FamilyNumber(1), FamilyNumber::next);
    Ok(State::new(live, next_number))
}

/// Writes the format version of a new store, durably.
fn start_ledger(db: &Db) -> Result<(), rocksdb::Error> {
    db.put_opt(FORMAT_KEY, FORMAT_VERSION.to_be_bytes(), &write_options())?;
    db.flush_opt(&FlushOptions::default())
}

/// Deletes the records of removed column families.
pub(super) fn forget(db: &Db, families: impl Iterator<Item = FamilyNumber>) -> Result<(), rocksdb::Error> {
    let mut batch = WriteBatch::default();
    families.for_each(|family| batch.delete(family.key()));
    if batch.is_empty() { Ok(()) } else { db.write_opt(batch, &write_options()) }
}

pub(super) fn engine(dir: &Path, error: rocksdb::Error) -> OpenError {
    let (is_corrupt, dir, reason) = (super::is_corruption(&error), dir.to_path_buf(), error.into_string());
    if is_corrupt { OpenError::Corrupt { dir, reason } } else { OpenError::Engine { dir, reason } }
}

pub(super) fn unreadable(dir: &Path, error: LedgerError) -> OpenError {
    match error {
        LedgerError::Engine(error) => engine(dir, error),
        LedgerError::Corrupt(_) => OpenError::CorruptRecord { dir: dir.to_path_buf(), what: error.to_string() },
    }
}
