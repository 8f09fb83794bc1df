//! Reads a column family from its files, to find corruption.
//!
//! The open database would serve indexes and metadata from the block cache, which hides their corruption. A bucket is
//! therefore read file by file, and the metadata through a private read-only instance, which also verifies the MANIFEST.

use std::ops::ControlFlow;

use rocksdb::{Options, ReadOptions};

use super::filtered::{Filtered, next_file};
use super::ledger::{LEDGER_FAMILY, META_FAMILY};
use super::{Db, RocksStore, Status, translate};
use crate::{Family, StoreError, Visitor};

/// Where an interrupted scrub continues: at a key of the metadata, or at a file's number and a key of that file.
type Rest = Option<Vec<u8>>;

impl RocksStore {
    /// See [`Store::scrub`](crate::Store::scrub).
    pub(super) fn scrub_family(
        &self,
        family: Family,
        from: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<Rest, StoreError> {
        match family {
            Family::Meta => self.scrub_metadata(from, visit).map_err(|error| self.scrub_failed(error.into())),
            Family::Bucket(_) => self.scrub_bucket(family, from, visit),
        }
    }

    /// Takes the files in the order of their numbers, because a compaction or a rewrite moves entries to higher ones.
    fn scrub_bucket(&self, bucket: Family, from: &[u8], visit: &mut Visitor<'_>) -> Result<Rest, StoreError> {
        // A handle would keep all files of a dropped bucket, so none is held during a read.
        let file_from = |lowest| Ok(self.view(bucket, |handle| next_file(&self.db, &handle, lowest))?.1.flatten());
        let (first, first_key) =
            from.split_first_chunk().map_or((0, &[][..]), |(file, key)| (u64::from_be_bytes(*file), key));

        let mut lowest = first;
        while let Some(number) = file_from(lowest)? {
            let path = self.dir().join(format!("{number:06}.sst"));
            let mut rest = None;
            let read = Filtered::of_file(&path, if number == first { first_key } else { &[] }).and_then(|entries| {
                entries.scan(&mut |key, value| {
                    visit(key, value).map_break(|()| rest = Some([&number.to_be_bytes(), key].concat()))
                })
            });

            match read {
                Ok(ControlFlow::Break(())) => return Ok(rest),
                // A file that the bucket no longer lists may be missing.
                Err(status) if file_from(number)? == Some(number) => return Err(self.scrub_failed(status)),
                Ok(ControlFlow::Continue(())) | Err(_) => lowest = number + 1,
            }
        }
        Ok(None)
    }

    fn scrub_metadata(&self, from: &[u8], visit: &mut Visitor<'_>) -> Result<Rest, rocksdb::Error> {
        // Open files stay readable if a compaction deletes them.
        let mut options = Options::default();
        options.set_max_open_files(-1);
        options.set_max_file_opening_threads(1);
        options.set_skip_stats_update_on_db_open(true);
        // A file that disappears during the open would look like corruption.
        self.db.disable_file_deletions()?;
        let files = Db::open_cf_for_read_only(&options, self.dir(), [LEDGER_FAMILY, META_FAMILY], false);
        self.db.enable_file_deletions()?;

        let files = files?;
        read_family(&files, LEDGER_FAMILY, &[], &mut |_, _| ControlFlow::Continue(()))?;
        read_family(&files, META_FAMILY, from, visit)
    }

    /// Records corruption for this run, and for later ones if `status` names an SST file.
    fn scrub_failed(&self, status: Status) -> StoreError {
        if !status.is_data_loss() {
            return translate("scrub", status);
        }

        let reason = status.message;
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

fn read_family(files: &Db, name: &str, from: &[u8], visit: &mut Visitor<'_>) -> Result<Rest, rocksdb::Error> {
    let family = files.cf_handle(name).expect("opened with the files");
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    let mut entries = files.raw_iterator_cf_opt(&family, options);
    entries.seek(from);
    while let Some((key, value)) = entries.item() {
        if visit(key, value).is_break() {
            return Ok(Some(key.to_vec()));
        }
        entries.next();
    }
    entries.status().map(|()| None)
}
