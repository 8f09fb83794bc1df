//! Opens a store from its SST files alone, for a salvage.
//!
//! RocksDB's own repair would lose the order of ingested files, whose sequence numbers it finds only in the MANIFEST.

mod manifest;
mod table;

use std::fs;
use std::path::Path;

use self::table::Table;
use super::inspect::{open_read_only, table_number, table_numbers};
use super::ledger::{self, FamilyNumber, LEDGER_FAMILY, META_FAMILY, Record};
use super::linked::link;
use super::open::{engine, unreadable};
use super::{Db, RocksStore, SharedResources, ingest, translate};
use crate::{Family, OpenError, StoreError, StoreOptions};

impl RocksStore {
    /// Like [`RocksStore::open_linked`], but ignores the MANIFEST. Also returns a description of each file that it has
    /// left out.
    ///
    /// Nothing shows here that a file is missing, or that a crash has left only part of a flush. The caller must check
    /// the entries, and the store must never rejoin its group.
    ///
    /// # Errors
    /// [`OpenError`] if the ledger cannot be read.
    pub fn open_rebuilt(
        dir: &Path,
        scratch: &Path,
        options: &StoreOptions,
        shared: &SharedResources,
    ) -> Result<(Self, Vec<String>), OpenError> {
        let io = |source| OpenError::Io { dir: dir.to_owned(), source };
        let dir = &dir.canonicalize().map_err(io)?;
        let mut tables = Vec::new();
        let mut left_out = Vec::new();
        for number in table_numbers(dir).map_err(io)? {
            match Table::read(dir, number) {
                Ok(table) => tables.push(table),
                Err(reason) => left_out.push(format!("{number:06}.sst is unreadable: {reason}")),
            }
        }
        RocksStore::open_tables(dir, scratch, tables, left_out, options, shared)
    }

    /// Like [`RocksStore::open_linked`], but leaves out the files of buckets that cannot be opened, and describes them.
    /// Each would hide the rest of its bucket. Returns `None` if there is no such file.
    ///
    /// # Errors
    /// [`OpenError`] if the MANIFEST or another file cannot be read.
    pub fn open_without_lost_files(
        dir: &Path,
        scratch: &Path,
        options: &StoreOptions,
        shared: &SharedResources,
    ) -> Result<Option<(Self, Vec<String>)>, OpenError> {
        let io = |source| OpenError::Io { dir: dir.to_owned(), source };
        fs::create_dir(scratch).map_err(io)?;
        let listed = scratch.canonicalize().map_err(io)?.join("listed");
        link(dir, &listed).map_err(io)?;
        ingest::restore_spares(&listed).map_err(io)?;

        let database = shared.database(options);
        let names = Db::list_cf(&database, &listed).map_err(|error| engine(dir, error))?;
        let files = open_read_only(&listed, &names, options, shared)?.live_files();

        let mut tables = Vec::new();
        let mut left_out = Vec::new();
        for file in files.map_err(|error| engine(dir, error))? {
            let number = table_number(&file.name).expect("RocksDB numbers its files");
            match Table::read(&listed, number) {
                Ok(table) => tables.push(Table { family: file.column_family_name, ..table }),
                Err(reason) if FamilyNumber::from_name(&file.column_family_name).is_some() => {
                    left_out.push(format!("{number:06}.sst is unreadable: {reason}"));
                }
                Err(reason) => return Err(OpenError::Corrupt { dir: dir.to_owned(), reason }),
            }
        }

        if left_out.is_empty() {
            return Ok(None);
        }
        tables.sort_by_key(|table| table.number);
        RocksStore::open_tables(&listed, &scratch.join("readable"), tables, left_out, options, shared).map(Some)
    }

    /// Opens a store in `scratch` that has these ascending `tables` of the absolute path `dir`.
    fn open_tables(
        dir: &Path,
        scratch: &Path,
        mut tables: Vec<Table>,
        mut left_out: Vec<String>,
        options: &StoreOptions,
        shared: &SharedResources,
    ) -> Result<(Self, Vec<String>), OpenError> {
        let io = |source| OpenError::Io { dir: dir.to_owned(), source };
        fs::create_dir(scratch).map_err(io)?;
        for Table { number, .. } in &tables {
            std::os::unix::fs::symlink(table::path(dir, *number), table::path(scratch, *number)).map_err(io)?;
        }

        let fixed = [LEDGER_FAMILY, META_FAMILY].map(str::to_owned);
        manifest::write(scratch, &fixed, &tables).map_err(io)?;
        let ledger = Db::open_cf_for_read_only(&shared.database(options), scratch, [LEDGER_FAMILY], false);
        let records =
            ledger::records(&ledger.map_err(|error| engine(dir, error))?).map_err(|error| unreadable(dir, error))?;
        let live = records.iter().filter(|(_, record)| matches!(record, Record::Live(_)));
        let buckets: Vec<String> = live.map(|(family, _)| family.name()).collect();

        assign_unnamed(&mut tables, &buckets);
        let unnamed = tables.iter().filter(|table| table.family.is_empty());
        left_out.extend(unnamed.map(|table| format!("the bucket of {:06}.sst is unknown", table.number)));
        manifest::write(scratch, &[&fixed[..], &buckets].concat(), &tables).map_err(io)?;

        // A compaction would copy a bucket into `scratch`.
        let options = StoreOptions { compaction_reserve_bytes: u64::MAX, ..options.clone() };
        Ok((RocksStore::open(scratch, &options, shared)?, left_out))
    }

    /// The first key at or above `from` in each file of `bucket`. All keys must have the length of `from`.
    ///
    /// # Errors
    /// [`StoreError`] if the bucket does not exist, or a file cannot be read.
    pub fn file_starts(&self, bucket: u32, from: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
        let name = self.state.lock().column(Family::Bucket(bucket))?.name();
        let files = self.db.live_files().map_err(|error| translate("scan", error))?;
        let own = files.iter().filter(|file| file.column_family_name == name);
        let starts =
            own.filter_map(|file| table::seek(&self.dir().join(file.name.trim_start_matches('/')), from).transpose());
        starts.collect::<Result<_, _>>().map_err(|status| translate("scan", status))
    }
}

/// Finds the column families of the files that 0.2.0 has rewritten, unless that is ambiguous. Each rewrite gave
/// consecutive numbers to its files, and created a column family that has no others. Both arguments ascend.
fn assign_unnamed(tables: &mut [Table], buckets: &[String]) {
    let empty: Vec<&String> = buckets.iter().filter(|name| tables.iter().all(|table| table.family != **name)).collect();
    let runs = tables.chunk_by_mut(|one, next| one.family == next.family && one.number + 1 == next.number);
    let rewrites: Vec<&mut [Table]> = runs.filter(|run| run[0].family.is_empty()).collect();
    if rewrites.len() == empty.len() {
        for (files, name) in rewrites.into_iter().zip(empty) {
            files.iter_mut().for_each(|table| table.family.clone_from(name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unnamed_files_get_a_bucket_only_if_the_rewrites_match_the_empty_buckets() {
        let assigned = |buckets: &[&str]| {
            let files = [(4, ""), (5, ""), (6, "b"), (7, ""), (9, "")];
            let mut tables = files.map(|(number, name)| Table { number, bytes: 1, family: name.into(), sequence: 0 });
            assign_unnamed(&mut tables, &buckets.iter().map(ToString::to_string).collect::<Vec<_>>());
            tables.map(|table| table.family)
        };
        assert_eq!(assigned(&["a", "b", "c", "d"]), ["a", "a", "b", "c", "d"]);
        assert_eq!(assigned(&["a", "b", "c"]), ["", "", "b", "", ""]);
    }
}
