//! Opens a store. Data is never deleted because its metadata is missing (D8).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64};

use anabranch_runtime::durable;
use parking_lot::Mutex;
use rocksdb::{ColumnFamilyDescriptor, FlushOptions, Options, WriteBatch};

use super::budget::Charge;
use super::files::Files;
use super::ledger::{self, FORMAT_KEY, FamilyNumber, LEDGER_FAMILY, LedgerError, META_FAMILY, Record};
use super::options::{SharedResources, write_options};
use super::{Buckets, Db, RocksStore, State, ingest, rewrite};
use crate::{FORMAT_VERSION, OpenError, StoreOptions};

pub(super) fn open(dir: &Path, options: &StoreOptions, shared: &SharedResources) -> Result<RocksStore, OpenError> {
    let database = shared.database(options);
    let families = existing_families(dir, &database)?;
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
    let state = reconcile(dir, &db, &families)?;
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

/// Lists the buckets' column families, or creates the directory of a new store. Opens an existing store read-only, so
/// that a newer format stays untouched.
fn existing_families(dir: &Path, database: &Options) -> Result<BTreeSet<FamilyNumber>, OpenError> {
    if !dir.join("CURRENT").exists() {
        // RocksDB would create a new database and delete the unknown SST files.
        if holds_tables(dir)? {
            return Err(OpenError::MissingManifest { dir: dir.to_path_buf() });
        }
        durable::create_dir(dir).map_err(|source| OpenError::Io { dir: dir.to_path_buf(), source })?;
        return Ok(BTreeSet::new());
    }
    ingest::restore_spares(dir).map_err(|source| OpenError::Io { dir: dir.to_path_buf(), source })?;
    let peek = Db::open_cf_for_read_only(database, dir, [LEDGER_FAMILY], false).map_err(|error| engine(dir, error))?;
    if let Some(found) = ledger::version(&peek).map_err(|error| unreadable(dir, error))?
        && found > FORMAT_VERSION
    {
        return Err(OpenError::NewerFormat { dir: dir.to_path_buf(), found, supported: FORMAT_VERSION });
    }
    drop(peek);
    let names = Db::list_cf(database, dir).map_err(|error| engine(dir, error))?;
    names
        .into_iter()
        .filter(|name| name != LEDGER_FAMILY && name != META_FAMILY)
        .map(|name| {
            FamilyNumber::from_name(&name).ok_or(OpenError::StrayFamily { dir: dir.to_path_buf(), family: name })
        })
        .collect()
}

fn holds_tables(dir: &Path) -> Result<bool, OpenError> {
    let io = |source| OpenError::Io { dir: dir.to_path_buf(), source };
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(io(error)),
    };
    for entry in entries {
        if Path::new(&entry.map_err(io)?.file_name()).extension().is_some_and(|extension| extension == "sst") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reconciles the column families with the ledger. Completes flushed drops, removes empty ones without a
/// record and rejects any other mismatch.
fn reconcile(dir: &Path, db: &Db, families: &BTreeSet<FamilyNumber>) -> Result<State, OpenError> {
    let records = ledger::records(db).map_err(|error| unreadable(dir, error))?;
    let tables = db.live_files().map_err(|error| engine(dir, error))?;
    let holding: BTreeSet<&str> = tables.iter().map(|table| table.column_family_name.as_str()).collect();
    if ledger::version(db).map_err(|error| unreadable(dir, error))?.is_none() {
        if !holding.is_empty() || !records.is_empty() {
            return Err(OpenError::MissingVersion { dir: dir.to_path_buf() });
        }
        start_ledger(db).map_err(|error| engine(dir, error))?;
    }
    let live = live_buckets(dir, &records, families)?;
    let on_record: BTreeSet<FamilyNumber> = records.iter().map(|(family, _)| *family).collect();
    let unknown = families.difference(&on_record);
    if let Some(stray) = unknown.clone().map(|family| family.name()).find(|name| holding.contains(name.as_str())) {
        return Err(OpenError::StrayFamily { dir: dir.to_path_buf(), family: stray });
    }
    // All validation is done and nothing has been changed yet.
    let is_dropped =
        |(family, record): &(FamilyNumber, Record)| matches!(record, Record::Dropped(_)).then_some(*family);
    let dropped: BTreeSet<FamilyNumber> = records.iter().filter_map(is_dropped).collect();
    for family in unknown.chain(dropped.intersection(families)) {
        db.drop_cf(&family.name()).map_err(|error| engine(dir, error))?;
    }
    forget(db, dropped.iter().copied()).map_err(|error| engine(dir, error))?;
    let newest = families.last().copied().max(on_record.last().copied());
    let next_number = newest.map_or(FamilyNumber(1), FamilyNumber::next);
    Ok(State::new(live, next_number))
}

/// The recorded buckets and their column families.
fn live_buckets(
    dir: &Path,
    records: &[(FamilyNumber, Record)],
    families: &BTreeSet<FamilyNumber>,
) -> Result<Buckets, OpenError> {
    let mut live = BTreeMap::new();
    for (family, record) in records {
        let Record::Live(bucket) = *record else { continue };
        if !families.contains(family) {
            return Err(OpenError::MissingFamily { dir: dir.to_path_buf(), bucket, family: family.name() });
        }
        if let Some(other) = live.insert(bucket, *family) {
            let what = format!("bucket {bucket} is in both {} and {}", other.name(), family.name());
            return Err(OpenError::CorruptRecord { dir: dir.to_path_buf(), what });
        }
    }
    Ok(live)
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

fn engine(dir: &Path, error: rocksdb::Error) -> OpenError {
    let (is_corrupt, dir, reason) = (super::is_corruption(&error), dir.to_path_buf(), error.into_string());
    if is_corrupt { OpenError::Corrupt { dir, reason } } else { OpenError::Engine { dir, reason } }
}

fn unreadable(dir: &Path, error: LedgerError) -> OpenError {
    match error {
        LedgerError::Engine(error) => engine(dir, error),
        LedgerError::Corrupt(_) => OpenError::CorruptRecord { dir: dir.to_path_buf(), what: error.to_string() },
    }
}
