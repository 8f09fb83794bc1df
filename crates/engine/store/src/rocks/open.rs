//! Opens a store. Data is never deleted because its metadata is missing (D8).

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64};

use anabranch_runtime::durable;
use parking_lot::Mutex;
use rocksdb::{ColumnFamilyDescriptor, FlushOptions};

use super::budget::Charge;
use super::files::Files;
use super::held::Column;
use super::inspect::{Contents, Witness, inspect};
use super::ledger::{FORMAT_KEY, FamilyNumber, LEDGER_FAMILY, LedgerError, META_FAMILY, Record};
use super::options::{SharedResources, logger, write_options};
use super::{Db, RocksStore, State, Status, rewrite};
use crate::{FORMAT_VERSION, OpenError, StoreOptions};

pub(super) fn open(
    dir: &Path,
    options: &StoreOptions,
    shared: &SharedResources,
    witness: Option<&dyn Witness>,
) -> Result<RocksStore, OpenError> {
    let mut database = shared.database(options);
    database.set_info_logger(logger(dir));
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
    remove_leftovers(dir).map_err(|source| OpenError::Io { dir: dir.to_path_buf(), source })?;
    let columns: Vec<Column> = state.buckets.values().copied().map(Column::Bucket).collect();

    let store = RocksStore {
        db,
        bucket_options: shared.bucket(options),
        compaction_reserve_bytes: options.compaction_reserve_bytes,
        ingest_from_bytes: options.ingest_from_bytes,
        compaction_disabled: Mutex::new(families),
        flushing: super::FlushLock::default(),
        state: Mutex::new(state),
        charge: Charge::new(&shared.budget, (options.flush_after_bytes as u64).saturating_mul(2)),
        unflushed_bytes: AtomicU64::new(0),
        flushed_bytes: AtomicU64::new(0),
        cached_flushes: AtomicU8::new(0),
        failure: OnceLock::new(),
        files,
    };

    columns.into_iter().for_each(|column| store.add_family(column));
    store.add_family(Column::Ledger);
    store.add_family(Column::Meta);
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

    let newest = families.last().copied().max(on_record.last().copied());
    let next_number = newest.map_or(FamilyNumber(1), FamilyNumber::next);
    let mut state = State::new(live, next_number);
    dropped.into_iter().for_each(|family| state.forget(family));
    Ok(state)
}

/// Writes the format version of a new store, durably.
fn start_ledger(db: &Db) -> Result<(), rocksdb::Error> {
    db.put_opt(FORMAT_KEY, FORMAT_VERSION.to_be_bytes(), &write_options())?;
    db.flush_opt(&FlushOptions::default())
}

/// Removes the files of rewrites and flushes that a crash interrupted, and the info logs of versions before 0.4.0.
fn remove_leftovers(dir: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(rewrite::FILE_PREFIX) || name == "LOG" || name.starts_with("LOG.old.") {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

pub(super) fn engine(dir: &Path, error: rocksdb::Error) -> OpenError {
    let status = Status::from(error);
    let dir = dir.to_path_buf();
    if status.is_data_loss() {
        OpenError::Corrupt { dir, reason: status.message }
    } else {
        OpenError::Engine { dir, reason: status.message }
    }
}

pub(super) fn unreadable(dir: &Path, error: LedgerError) -> OpenError {
    match error {
        LedgerError::Engine(error) => engine(dir, error),
        LedgerError::Corrupt(_) => OpenError::CorruptRecord { dir: dir.to_path_buf(), what: error.to_string() },
    }
}
