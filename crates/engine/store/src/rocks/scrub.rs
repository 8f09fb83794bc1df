//! Reads a column family from its files, to find corruption.
//!
//! A private read-only instance does the reading. The open database would serve indexes and metadata from the block
//! cache, which hides their corruption, and would load every index into that cache.

use std::ops::ControlFlow;

use rocksdb::{Options, ReadOptions};

use super::ledger::LEDGER_FAMILY;
use super::{Db, RocksStore, is_corruption, translate};
use crate::{Family, StoreError, Visitor};

impl RocksStore {
    /// See [`Store::scrub`](crate::Store::scrub).
    pub(super) fn scrub_family(&self, family: Family, from: &[u8], visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        let column = self.state.lock().column(family)?;
        let name = column.name();
        if self.db.cf_handle(&name).is_none() {
            // The bucket has not been flushed yet.
            return Ok(());
        }
        let read = self.open_files_of(&name).and_then(|files| {
            if family == Family::Meta {
                read_family(&files, LEDGER_FAMILY, &[], &mut |_, _| ControlFlow::Continue(()))?;
            }
            read_family(&files, &name, from, visit)
        });
        read.map_err(|error| match family {
            // The bucket was dropped, or was read whole and rewritten.
            Family::Bucket(bucket) if self.state.lock().column(family) != Ok(column) => {
                StoreError::UnknownBucket { bucket }
            }
            _ if is_corruption(&error) => self.found_by_scrub(error.into_string()),
            _ => translate("scrub", error),
        })
    }

    /// Opens every SST file of the column family `name`, which verifies its footer and index, and the MANIFEST. The
    /// files stay readable if a compaction or a drop deletes them afterwards.
    fn open_files_of(&self, name: &str) -> Result<Db, rocksdb::Error> {
        let mut options = Options::default();
        options.set_max_open_files(-1);
        options.set_max_file_opening_threads(1);
        options.set_skip_stats_update_on_db_open(true);
        // A file that disappears during the open would look like corruption.
        self.db.disable_file_deletions()?;
        let files = Db::open_cf_for_read_only(&options, self.dir(), [LEDGER_FAMILY, name], false);
        self.db.enable_file_deletions()?;
        files
    }

    /// Records the corruption for this run, and for later ones if `reason` names an SST file.
    fn found_by_scrub(&self, reason: String) -> StoreError {
        self.files.note_corruption();
        let tables = self.db.live_files().unwrap_or_default();
        let named = tables.iter().filter(|table| reason.contains(&table.name));
        let names: Vec<_> = named.map(|table| table.name.trim_start_matches('/').to_owned()).collect();
        if !names.is_empty() && !self.files.is_corrupt() {
            self.files.record_corruption(&reason, &names);
        }
        StoreError::Corrupt { operation: "scrub", reason }
    }
}

fn read_family(files: &Db, name: &str, from: &[u8], visit: &mut Visitor<'_>) -> Result<(), rocksdb::Error> {
    let family = files.cf_handle(name).expect("opened with the files");
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    let mut entries = files.raw_iterator_cf_opt(&family, options);
    entries.seek(from);
    while let Some((key, value)) = entries.item() {
        if visit(key, value).is_break() {
            return Ok(());
        }
        entries.next();
    }
    entries.status()
}
