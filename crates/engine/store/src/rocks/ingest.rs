//! Writes held changes to one SST file per column family, and adds all files to the database in one atomic step.
//! Rewrites add their files in the same way.

#![allow(unsafe_code, reason = "the Rust binding has no atomic ingestion, so this calls `ingest.cc` and the C API")]

use std::ffi::{CString, c_char, c_void};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anabranch_runtime::durable;
use librocksdb_sys as ffi;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, Options};

use super::filtered::{checked, ingested_host_id};
use super::held::{Changes, Column, Held};
use super::rewrite::FILE_PREFIX;
use super::{Db, Handle, Status};

/// Receives the size of each entry that is written. It may block.
pub(super) type OnWritten<'a> = &'a mut dyn FnMut(usize);
type RawFamily = *mut ffi::rocksdb_column_family_handle_t;

#[link(name = "ingest", kind = "static")]
unsafe extern "C" {
    /// Whether the linked RocksDB has the version for which `ingest.cc` was compiled.
    pub(super) safe fn anabranch_headers_match_library() -> bool;
    fn anabranch_record_positions(options: *mut ffi::rocksdb_options_t);
    fn anabranch_writer_create(
        db: *mut ffi::rocksdb_t,
        family: RawFamily,
        host_id: *const c_char,
        evicts: bool,
    ) -> *mut ffi::rocksdb_sstfilewriter_t;
    fn anabranch_ingestion_prepare(
        db: *mut ffi::rocksdb_t,
        families: *const RawFamily,
        paths: *const *const c_char,
        count: usize,
        error: *mut *mut c_char,
    ) -> *mut c_void;
    fn anabranch_ingestion_commit(db: *mut ffi::rocksdb_t, prepared: *mut c_void, error: *mut *mut c_char);
    fn anabranch_ingestion_abort(prepared: *mut c_void);
}

/// Has each flush, compaction and rewrite record the positions of each [`series`](super::series) in its files.
pub(super) fn record_positions(options: &mut Options) {
    // SAFETY: the options are valid, and borrowed exclusively.
    unsafe { anabranch_record_positions(options.as_raw_ptr()) }
}

/// What happens to the pages of a file once they are on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PageCache {
    Keep,
    Evict,
}

/// SST files that the database does not have yet. Nothing else may write to the database while this exists.
pub(super) struct Ingestion<'db> {
    db: &'db Db,
    files: Vec<(Handle<'db>, PathBuf)>,
}

impl<'db> Ingestion<'db> {
    /// Writes and syncs the files. `held` must not be empty, and its column families must exist. `records` applies
    /// to the files of buckets.
    pub(super) fn write(
        db: &'db Db,
        held: &Held,
        records: PageCache,
        on_written: OnWritten<'_>,
    ) -> Result<Self, Status> {
        let mut ingestion = Ingestion { db, files: Vec::new() };
        for (column, changes) in held {
            let family = db.cf_handle(&column.name()).expect("the flush has created it");
            let path = db.path().join(format!("{FILE_PREFIX}{}", column.name()));
            ingestion.files.push((family.clone(), path.clone()));
            let is_bucket = matches!(column, Column::Bucket(_));
            let pages = if is_bucket { records } else { PageCache::Keep };
            write_file(db, &family, &path, changes, is_bucket, pages, on_written)?;
        }
        Ok(ingestion)
    }

    /// Takes over synced files for `family`. There must be at least one, and their keys must not overlap.
    pub(super) fn of(db: &'db Db, family: &Handle<'db>, paths: &[PathBuf]) -> Self {
        Ingestion { db, files: paths.iter().map(|path| (family.clone(), path.clone())).collect() }
    }

    /// Adds all files durably, or none. `on_linked` runs once they have their final names, before the MANIFEST lists them.
    pub(super) fn commit(self, on_linked: impl FnOnce()) -> Result<(), Status> {
        let families: Vec<RawFamily> = self.files.iter().map(|(family, _)| family.inner()).collect();
        let paths: Vec<CString> = self.files.iter().map(|(_, path)| c_path(path)).collect();
        let paths: Vec<*const c_char> = paths.iter().map(|path| path.as_ptr()).collect();

        // While a snapshot exists, every file gets the next sequence number, which `write_file` has recorded in it.
        let _snapshot = self.db.snapshot();
        // SAFETY: both arrays have one valid element per file, and outlive the call.
        let prepared = checked(|error| unsafe {
            anabranch_ingestion_prepare(self.db.as_raw_ptr(), families.as_ptr(), paths.as_ptr(), paths.len(), error)
        })?;

        // RocksDB removes its links if the commit fails, but a MANIFEST whose sync failed may list them.
        let mut spares = Vec::new();
        if let Err(error) = self.link_spares(&mut spares) {
            // SAFETY: `prepared` is valid, and is not used again.
            unsafe { anabranch_ingestion_abort(prepared) };
            spares.iter().for_each(|spare| drop(fs::remove_file(spare)));
            return Err(Status::io(&format!("cannot link an SST file in {}: {error}", self.db.path().display())));
        }
        on_linked();

        // SAFETY: `prepared` is valid, and is not used again.
        let committed = checked(|error| unsafe { anabranch_ingestion_commit(self.db.as_raw_ptr(), prepared, error) });
        if committed.as_ref().err().is_none_or(Status::is_corruption) {
            spares.iter().for_each(|spare| drop(fs::remove_file(spare)));
        }
        committed
    }

    /// Durably links each file once more, as [`FILE_PREFIX`] and the name that RocksDB has given it.
    fn link_spares(&self, spares: &mut Vec<PathBuf>) -> io::Result<()> {
        let entries = fs::read_dir(self.db.path())?.collect::<io::Result<Vec<_>>>()?;
        for (_, path) in &self.files {
            let inode = entries.iter().find(|entry| entry.path() == *path).map(DirEntryExt::ino);
            let linked = entries.iter().find(|entry| Some(entry.ino()) == inode && entry.path() != *path);
            let name = linked.ok_or_else(|| io::Error::other("the file system must support hard links"))?.file_name();
            let spare = path.with_file_name(format!("{FILE_PREFIX}{}", name.display()));
            fs::hard_link(path, &spare)?;
            spares.push(spare);
        }

        durable::sync_dir(self.db.path())
    }
}

/// Returns the files of a failed commit to their names, before the database opens. RocksDB removes those that its
/// MANIFEST does not list.
pub(super) fn restore_spares(dir: &Path) -> io::Result<()> {
    for spare in fs::read_dir(dir)? {
        let spare = spare?.path();
        let name = spare.file_name().and_then(|name| name.to_str()?.strip_prefix(FILE_PREFIX));
        if let Some(name) = name.filter(|name| spare.extension() == Some("sst".as_ref()) && !dir.join(name).exists()) {
            fs::rename(&spare, dir.join(name))?;
            durable::sync_parent(&spare)?;
        }
    }
    Ok(())
}

impl Drop for Ingestion<'_> {
    fn drop(&mut self) {
        for (_, path) in &self.files {
            // A commit has moved the file. The next open removes any other that remains.
            let _ = fs::remove_file(path);
        }
    }
}

fn write_file(
    db: &Db,
    family: &Handle<'_>,
    path: &Path,
    changes: &Changes,
    is_bucket: bool,
    pages: PageCache,
    on_written: OnWritten<'_>,
) -> Result<(), Status> {
    // A file left by an earlier flush may be a link to a live SST file, which must not be truncated.
    let _ = fs::remove_file(path);
    let path = c_path(path);
    let host_id = ingested_host_id(db.latest_sequence_number() + 1);

    // RocksDB puts a file that overlaps no other into the last level, where small files would never be merged. A
    // tombstone for the empty key makes a bucket's files overlap, so each is a sorted run, as after a memtable flush.
    let needs_overlap = is_bucket && changes.get(&[]).is_none_or(|value| value.is_none());
    let entries = changes.entries().filter(|(key, _)| !(needs_overlap && key.is_empty()));
    let mut entries = needs_overlap.then_some((&[][..], None)).into_iter().chain(entries);

    // SAFETY: every pointer is valid for its length during its call, and the writer is destroyed once, at the end.
    unsafe {
        let writer =
            anabranch_writer_create(db.as_raw_ptr(), family.inner(), host_id.as_ptr(), pages == PageCache::Evict);
        let mut write = || {
            checked(|error| ffi::rocksdb_sstfilewriter_open(writer, path.as_ptr(), error))?;
            // A range deletion does not cover the entries of its own file.
            for range in changes.deleted_ranges() {
                let from = range.start.as_ptr().cast();
                let to = range.end.as_ptr().cast();
                let from_bytes = range.start.len();
                let to_bytes = range.end.len();
                checked(|error| {
                    ffi::rocksdb_sstfilewriter_delete_range(writer, from, from_bytes, to, to_bytes, error);
                })?;
            }
            entries.try_for_each(|(key, value)| {
                let start = key.as_ptr().cast();
                let length = key.len();
                on_written(length + value.map_or(0, |value| value.len()));
                checked(|error| match value {
                    Some(value) => {
                        ffi::rocksdb_sstfilewriter_put(
                            writer,
                            start,
                            length,
                            value.as_ptr().cast(),
                            value.len(),
                            error,
                        );
                    }
                    None => ffi::rocksdb_sstfilewriter_delete(writer, start, length, error),
                })
            })?;
            checked(|error| ffi::rocksdb_sstfilewriter_finish(writer, error))
        };

        let written = write();
        ffi::rocksdb_sstfilewriter_destroy(writer);
        written
    }
}

pub(super) fn c_path(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).expect("the path of an existing directory has no zero byte")
}
