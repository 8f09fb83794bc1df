//! Rewrites a bucket: copies the entries to keep into SST files, ingests those into a new column family, and switches
//! the ledger to it.
//!
//! A manual compaction could not be paced or cancelled, and a full disk would stop the store.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rocksdb::SstFileWriter;

use super::held::Column;
use super::ingest::Ingestion;
use super::ledger::{FamilyNumber, Record};
use super::{RocksStore, translate};
use crate::rewrite::Tail;
use crate::{Direction, Family, Rewrite, StoreError};

/// Begins the name of a file that a rewrite or a flush has not ingested yet. RocksDB ignores such names.
pub(super) const FILE_PREFIX: &str = "rewrite-";
/// Precedes the name of the column family in the host id of a rewritten file. The file is older than the column family,
/// so RocksDB cannot record that name.
pub(super) const REWRITTEN_FOR: &str = "rewritten for ";
const OPERATION: &str = "rewrite";

impl RocksStore {
    /// See [`Store::rewrite`](crate::Store::rewrite).
    pub(super) fn rewrite_step(&self, mut rewrite: Rewrite) -> Result<Option<Rewrite>, StoreError> {
        self.check_not_failed()?;
        let family = self.target_of(&mut rewrite)?;
        let is_supplied = rewrite.supplied.is_some();
        self.copy_file(&mut rewrite, family)?;
        if is_supplied || !rewrite.left.is_empty() {
            return Ok(Some(rewrite));
        }
        self.create_dropped_family(rewrite.bucket, family)?;
        let replaced = self.ingest(family, &rewrite.files).and_then(|()| self.switch(&rewrite, family));
        if replaced.is_err() {
            self.state.lock().pending_drops.push(family);
        }
        self.flush_all(&mut drop)?;
        replaced.map(|()| None)
    }

    /// Returns the new column family. The first call reserves it, and starts the tail of a replacement.
    fn target_of(&self, rewrite: &mut Rewrite) -> Result<FamilyNumber, StoreError> {
        let mut state = self.state.lock();
        if let Some(tail) = &rewrite.tail {
            check_whole(&tail.lock())?;
            state.replaced = Some((state.column(Family::Bucket(rewrite.bucket))?, Arc::downgrade(tail)));
        }
        Ok(FamilyNumber(*rewrite.family.get_or_insert_with(|| state.new_family().0)))
    }

    /// Copies the next entries into a new file, unless none is left.
    fn copy_file(&self, rewrite: &mut Rewrite, target: FamilyNumber) -> Result<(), StoreError> {
        let path = self.dir().join(format!("{FILE_PREFIX}{}-{}", rewrite.bucket, rewrite.files.len()));
        // A file left by an earlier rewrite may be a link to a live SST file, which must not be truncated.
        let _ = std::fs::remove_file(&path);
        rewrite.files.push(path.clone());

        let host_id = format!("db_host_id={REWRITTEN_FOR}{}", target.name());
        let options = self.bucket_options.clone().get_options_from_string(host_id);
        let options = options.map_err(|error| translate(OPERATION, error))?;
        let mut writer = SstFileWriter::create(&options);
        writer.open(&path).map_err(|error| translate(OPERATION, error))?;

        let family = Family::Bucket(rewrite.bucket);
        let step_bytes = rewrite.step_bytes;
        let mut entries = 0_usize;
        let mut bytes = 0_usize;
        for (key, value) in rewrite.supplied.take().into_iter().flatten() {
            entries += 1;
            writer.put(key, value).map_err(|error| translate(OPERATION, error))?;
        }

        while let Some(range) = rewrite.left.pop_front() {
            let mut next = None;
            let mut written = Ok(());
            self.scan_range(family, &range.start, &range.end, Direction::Ascending, &mut |key, value| {
                if entries > 0 && bytes >= step_bytes {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                entries += 1;
                bytes += key.len() + value.len();
                written = writer.put(key, rewrite.changed.get(key).map_or(value, |new| &new[..]));
                if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            written.map_err(|error| translate(OPERATION, error))?;
            if let Some(next) = next {
                rewrite.left.push_front(next..range.end);
                break;
            }
        }

        if entries == 0 {
            // An SST file cannot be empty.
            rewrite.files.pop();
            let _ = std::fs::remove_file(&path);
            return Ok(());
        }
        writer.finish().map_err(|error| translate(OPERATION, error))?;
        rewrite.written_bytes += writer.file_size();
        Ok(())
    }

    /// Creates a column family that is durably recorded as dropped. Ingested files are durable at once, and a crash
    /// before the switch must not leave data without a record.
    fn create_dropped_family(&self, bucket: u32, family: FamilyNumber) -> Result<(), StoreError> {
        let flushing = self.flushing.lock();
        self.create_family(family, &flushing)?;
        self.state.lock().record(family, Record::Dropped(bucket));
        self.flush_locked(&flushing)
    }

    fn ingest(&self, family: FamilyNumber, files: &[PathBuf]) -> Result<(), StoreError> {
        if files.is_empty() {
            return Ok(());
        }
        let _flushing = self.flushing.lock();
        let handle = self.db.cf_handle(&family.name()).expect("created for this rewrite");
        Ingestion::of(&self.db, &handle, files).commit(|| {}).map_err(|error| translate(OPERATION, error))
    }

    /// Makes `family` the column family of the bucket, unless that was dropped. The tail becomes its held writes, so
    /// one flush makes both durable.
    fn switch(&self, rewrite: &Rewrite, family: FamilyNumber) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        state.column(Family::Bucket(rewrite.bucket))?;
        let tail = rewrite.tail.as_ref().map(|tail| std::mem::take(&mut *tail.lock())).unwrap_or_default();
        check_whole(&tail)?;
        state.assign(rewrite.bucket, Some(family));
        for (key, value) in &tail.entries {
            state.set(Column::Bucket(family), key, Some(value));
        }
        self.unflushed_bytes.fetch_add(tail.bytes as u64, Ordering::Relaxed);
        self.charge.add(tail.bytes as u64);
        Ok(())
    }
}

fn check_whole(tail: &Tail) -> Result<(), StoreError> {
    if tail.is_whole() {
        return Ok(());
    }
    let reason = "the bucket grows too fast to be replaced before it is closed".to_owned();
    Err(StoreError::Engine { operation: OPERATION, reason })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Batch, SharedOptions, SharedResources, Store, StoreOptions};

    fn open(dir: &Path) -> RocksStore {
        let shared = SharedResources::new(&SharedOptions::default()).expect("shared resources");
        RocksStore::open(dir, &StoreOptions::default(), &shared).expect("opens")
    }

    fn file_count(dir: &Path, matches: impl Fn(&str) -> bool) -> usize {
        let names = std::fs::read_dir(dir).expect("readable").map(|entry| entry.expect("readable").file_name());
        names.filter(|name| matches(&name.to_string_lossy())).count()
    }

    #[test]
    fn a_replacement_keeps_concurrent_puts_or_changes_nothing() {
        for (value_bytes, is_replaced) in [(10, true), (17 << 20, false)] {
            let temporary = tempfile::tempdir().expect("temporary directory");
            let store = open(temporary.path());
            let put = |key: &[u8], bytes: usize| {
                let mut batch = Batch::new();
                batch.create_bucket(1);
                batch.put(Family::Bucket(1), key, &vec![7; bytes]);
                store.write(batch).expect("written");
            };
            let step = |rewrite| store.rewrite(rewrite).expect("copied").expect("not the last step");
            put(b"old", 1);
            let rewrite = step(Rewrite::replacement(1));
            put(b"flushed", value_bytes);
            store.flush().expect("flushed");
            let rewrite = step(rewrite.supply(vec![(b"supplied".to_vec(), "v".into())]));
            put(b"held", value_bytes);
            assert_eq!(store.rewrite(rewrite).is_ok(), is_replaced);
            store.flush().expect("flushed");
            drop(store);

            let store = open(temporary.path());
            let has = |key: &str| store.get(Family::Bucket(1), key.as_bytes()).expect("readable").is_some();
            assert_eq!(["old", "supplied", "flushed", "held"].map(has), [!is_replaced, is_replaced, true, true]);
        }
    }

    #[test]
    fn a_crash_at_any_stage_of_a_rewrite_leaves_the_old_bucket_and_no_copy() {
        for stages in 1..=4 {
            let temporary = tempfile::tempdir().expect("temporary directory");
            let store = open(temporary.path());
            let mut batch = Batch::new();
            batch.create_bucket(1);
            batch.put(Family::Bucket(1), b"a", b"kept");
            batch.put(Family::Bucket(1), b"b", b"removed");
            store.write(batch).and_then(|()| store.flush()).expect("the disk works");

            let keep = b"a".to_vec()..b"b".to_vec();
            let mut rewrite = Rewrite::new(1, vec![keep], 1 << 20);
            let family = store.target_of(&mut rewrite).expect("reserved");
            store.copy_file(&mut rewrite, family).expect("copied");
            // A crash does not run the destructor, which deletes the files.
            let files = std::mem::take(&mut rewrite.files);
            if stages >= 2 {
                store.create_dropped_family(1, family).expect("created");
                if stages >= 3 {
                    store.ingest(family, &files).expect("ingested");
                }
                if stages >= 4 {
                    store.switch(&rewrite, family).expect("switched");
                    assert_eq!(store.get(Family::Bucket(1), b"b"), Ok(None));
                }
            }
            drop(store);

            let store = open(temporary.path());
            assert_eq!(store.get(Family::Bucket(1), b"a"), Ok(Some("kept".into())), "stage {stages}");
            assert_eq!(store.get(Family::Bucket(1), b"b"), Ok(Some("removed".into())), "stage {stages}");
            assert_eq!(file_count(temporary.path(), |name| name.starts_with(FILE_PREFIX)), 0, "stage {stages}");
            let tables = store.db.live_files().expect("listed");
            let of_buckets = tables.iter().filter(|table| FamilyNumber::from_name(&table.column_family_name).is_some());
            assert_eq!(of_buckets.count(), 1, "stage {stages}");
        }
    }
}
