//! Checks a store before RocksDB may write to it.
//!
//! A writable open deletes every SST file that the MANIFEST does not list. Such files are normal after a crash, but a
//! corrupt MANIFEST can also look like a shorter one. They are redundant only if every listed file exists, and the log
//! can repeat everything since the listed state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use rocksdb::{ColumnFamilyDescriptor, LiveFile};

use super::ledger::{self, FamilyNumber, LEDGER_FAMILY, META_FAMILY, Record};
use super::open::{engine, unreadable};
use super::{Buckets, Db, SharedResources, ingest};
use crate::{FORMAT_VERSION, OpenError, StoreOptions};

/// Knows from another source how far a store must have come.
pub trait Witness {
    /// The key of the metadata entry that holds the store's position.
    fn key(&self) -> &[u8];

    /// Confirms that all writes after `position` can be repeated. `deletes_files` is set if opening would delete SST
    /// files, which may hold those writes.
    ///
    /// # Errors
    /// The reason why they cannot.
    fn confirm(&self, position: Option<&[u8]>, deletes_files: bool) -> Result<(), String>;
}

/// What a consistent store holds. The default describes a new one.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) has_version: bool,
    pub(super) families: BTreeSet<FamilyNumber>,
    pub(super) records: Vec<(FamilyNumber, Record)>,
    pub(super) live: Buckets,
}

/// Reads the store in `dir`. It changes nothing but the names of spare links.
pub(super) fn inspect(
    dir: &Path,
    options: &StoreOptions,
    shared: &SharedResources,
    witness: Option<&dyn Witness>,
) -> Result<Contents, OpenError> {
    let io = |source| OpenError::Io { dir: dir.to_path_buf(), source };
    let corrupt = |reason| OpenError::Corrupt { dir: dir.to_path_buf(), reason };
    if !dir.join("CURRENT").exists() {
        if !table_numbers(dir).map_err(io)?.is_empty() {
            return Err(OpenError::MissingManifest { dir: dir.to_path_buf() });
        }
        witness.map_or(Ok(()), |witness| witness.confirm(None, false)).map_err(corrupt)?;
        return Ok(Contents::default());
    }
    ingest::restore_spares(dir).map_err(io)?;
    let database = shared.database(options);
    let read_only = |names: &[String]| open_read_only(dir, names, options, shared);
    // The other column families of a newer format may look corrupt.
    let version = ledger::version(&read_only(&[LEDGER_FAMILY.to_owned()])?).map_err(|error| unreadable(dir, error))?;
    if let Some(found) = version.filter(|found| *found > FORMAT_VERSION) {
        return Err(OpenError::NewerFormat { dir: dir.to_path_buf(), found, supported: FORMAT_VERSION });
    }
    let names = Db::list_cf(&database, dir).map_err(|error| engine(dir, error))?;
    let db = read_only(&names)?;
    let tables = db.live_files().map_err(|error| engine(dir, error))?;
    let contents = check_ledger(dir, &db, &names, &tables, version.is_some())?;

    let listed: BTreeSet<u64> = tables.iter().filter_map(|table| table_number(&table.name)).collect();
    let present = table_numbers(dir).map_err(io)?;
    let deletes_files = !present.is_subset(&listed);
    // RocksDB opens only some files at first. A compaction or a rewrite may have moved this one's data to an unlisted file.
    if deletes_files && let Some(missing) = listed.difference(&present).next() {
        return Err(corrupt(format!("its MANIFEST lists {missing:06}.sst, which does not exist")));
    }
    if let Some(witness) = witness {
        let position = db.cf_handle(META_FAMILY).map_or(Ok(None), |meta| db.get_cf(&meta, witness.key()));
        let position = position.map_err(|error| engine(dir, error))?;
        witness.confirm(position.as_deref(), deletes_files).map_err(corrupt)?;
    }
    Ok(contents)
}

pub(super) fn open_read_only(
    dir: &Path,
    names: &[String],
    options: &StoreOptions,
    shared: &SharedResources,
) -> Result<Db, OpenError> {
    let families = names.iter().map(|name| {
        let is_bucket = FamilyNumber::from_name(name).is_some();
        ColumnFamilyDescriptor::new(name, if is_bucket { shared.bucket(options) } else { shared.metadata(options) })
    });
    Db::open_cf_descriptors_read_only(&shared.database(options), dir, families, false)
        .map_err(|error| engine(dir, error))
}

/// The numbers of the SST files in `dir`, which may be missing.
pub(super) fn table_numbers(dir: &Path) -> io::Result<BTreeSet<u64>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries?,
    };
    entries.filter_map(|entry| entry.map(|entry| table_number(entry.file_name().to_str()?)).transpose()).collect()
}

pub(super) fn table_number(name: &str) -> Option<u64> {
    name.trim_start_matches('/').strip_suffix(".sst")?.parse().ok()
}

/// Rejects every mismatch between the ledger and the column families that a crash cannot explain.
fn check_ledger(
    dir: &Path,
    db: &Db,
    names: &[String],
    tables: &[LiveFile],
    has_version: bool,
) -> Result<Contents, OpenError> {
    let records = ledger::records(db).map_err(|error| unreadable(dir, error))?;
    let is_empty = tables.is_empty() && records.is_empty();
    if !has_version && !is_empty {
        return Err(OpenError::MissingVersion { dir: dir.to_path_buf() });
    }

    let mut families = BTreeSet::new();
    for name in names.iter().filter(|name| *name != LEDGER_FAMILY && *name != META_FAMILY) {
        let is_expected = |family: &FamilyNumber| {
            records.iter().any(|(recorded, _)| recorded == family)
                || tables.iter().all(|table| table.column_family_name != *name)
        };
        let family = FamilyNumber::from_name(name).filter(is_expected);
        families.insert(family.ok_or_else(|| OpenError::StrayFamily { dir: dir.to_path_buf(), family: name.clone() })?);
    }

    let live = live_buckets(dir, &records, &families)?;
    Ok(Contents { has_version, families, records, live })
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
