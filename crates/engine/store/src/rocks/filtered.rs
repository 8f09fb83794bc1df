//! Iterators over chosen SST files. The Rust binding lacks RocksDB's table filter, so this calls the C API.

#![allow(unsafe_code, reason = "the table filter exists only in the C API")]

use std::ffi::{CStr, CString, c_char, c_uchar, c_void};
use std::marker::PhantomData;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::{ptr, slice};

use librocksdb_sys as ffi;
use rocksdb::{AsColumnFamilyRef, AsRawPtr};

use super::ingest::c_path;
use super::status::Status;
use super::{Db, Handle};
use crate::Visitor;

unsafe extern "C" {
    fn anabranch_table_positions(table: *const ffi::rocksdb_table_properties_t, length: *mut usize) -> *const c_char;
    fn anabranch_table_next(
        db: *mut ffi::rocksdb_t,
        family: *mut ffi::rocksdb_column_family_handle_t,
        from: u64,
    ) -> u64;
    fn anabranch_table_iterator(path: *const c_char, error: *mut *mut c_char) -> *mut ffi::rocksdb_iterator_t;
}

/// Precedes the sequence number in the host id of a file that a flush has ingested.
pub(super) const INGESTED_AT: &str = "ingested at ";

/// What the table filter sees of a file. That does not include its name.
pub(super) struct Properties<'a>(&'a ffi::rocksdb_table_properties_t);

impl Properties<'_> {
    pub(super) fn origin(&self) -> Origin {
        // SAFETY: the properties and their strings are valid while they are borrowed.
        unsafe {
            let mut length = 0;
            let host_id = ffi::rocksdb_table_properties_db_host_id(self.0, &raw mut length);
            let sequence =
                str::from_utf8(bytes(host_id, length)).ok().and_then(|id| id.strip_prefix(INGESTED_AT)?.parse().ok());
            sequence.map_or(Origin::Number(ffi::rocksdb_table_properties_orig_file_number(self.0)), Origin::Ingested)
        }
    }

    /// `None` if the file does not record the positions of its series.
    pub(super) fn positions(&self) -> Option<&[u8]> {
        // SAFETY: the properties and their strings are valid while they are borrowed.
        unsafe {
            let mut length = 0;
            let start = anabranch_table_positions(self.0, &raw mut length);
            (!start.is_null()).then(|| bytes(start, length))
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    /// RocksDB wrote the file under this number. Files from outside all have the number 1.
    Number(u64),
    /// A flush ingested it with this sequence number.
    Ingested(u64),
}

/// The host id by which the filter recognises a file that is ingested with `sequence`.
pub(super) fn ingested_host_id(sequence: u64) -> CString {
    CString::new(format!("{INGESTED_AT}{sequence}")).expect("it has no zero byte")
}

/// The level of each file of the column family `name`, and both origins that it may have. The oldest run is first.
pub(super) fn files_of(db: &Db, name: &str) -> Vec<(i32, [Origin; 2])> {
    // SAFETY: the indexes are below the count, and the strings are read before the list is destroyed.
    unsafe {
        let files = ffi::rocksdb_livefiles(db.as_raw_ptr());
        let text = |text| CStr::from_ptr(text).to_string_lossy();
        let describe = |at| {
            let file = text(ffi::rocksdb_livefiles_name(files, at));
            let number = file.trim_start_matches('/').trim_end_matches(".sst").parse();
            let number = Origin::Number(number.expect("RocksDB names files by their number"));
            let sequence = Origin::Ingested(ffi::rocksdb_livefiles_largest_seqno(files, at));
            (ffi::rocksdb_livefiles_level(files, at), [number, sequence])
        };

        // RocksDB lists the newest run first. Sequence numbers give no order, because a compaction may reset them.
        let all = (0..ffi::rocksdb_livefiles_count(files)).rev();
        let own = all.filter(|at| text(ffi::rocksdb_livefiles_column_family_name(files, *at)) == name);
        let described = own.map(describe).collect();
        ffi::rocksdb_livefiles_destroy(files);
        described
    }
}

/// The lowest number at or above `from` of the files of `family`.
pub(super) fn next_file(db: &Db, family: &Handle<'_>, from: u64) -> Option<u64> {
    // SAFETY: both handles are valid during the call.
    Some(unsafe { anabranch_table_next(db.as_raw_ptr(), family.inner(), from) }).filter(|number| *number != 0)
}

/// Runs a call of the C API that reports failure through its last argument.
pub(super) fn checked<T>(call: impl FnOnce(*mut *mut c_char) -> T) -> Result<T, Status> {
    let mut error = ptr::null_mut();
    let result = call(&raw mut error);
    // SAFETY: a failed call has stored an allocated string.
    if error.is_null() { Ok(result) } else { Err(Status { message: unsafe { take_string(error) } }) }
}

/// Copies and frees a string that RocksDB has allocated.
pub(super) unsafe fn take_string(text: *mut c_char) -> String {
    // SAFETY: the caller passes a valid string, and does not use it again.
    unsafe {
        let copy = CStr::from_ptr(text).to_string_lossy().into_owned();
        ffi::rocksdb_free(text.cast());
        copy
    }
}

/// The entries of the memtables and of some SST files, as they were when it was created.
pub(super) struct Filtered<'a> {
    iterator: *mut ffi::rocksdb_iterator_t,
    options: *mut ffi::rocksdb_readoptions_t,
    from: &'a [u8],
    /// RocksDB keeps pointers to the database, the upper bound and the filter.
    borrowed: PhantomData<&'a Db>,
}

impl<'a> Filtered<'a> {
    pub(super) fn new<F: Fn(Properties<'_>) -> bool>(
        db: &'a Db,
        family: &'a Handle<'_>,
        keys: Range<&'a [u8]>,
        accepts: &'a F,
    ) -> Self {
        // SAFETY: every pointer that RocksDB keeps is borrowed for `'a`, and `drop` frees the options last.
        unsafe {
            let options = ffi::rocksdb_readoptions_create();
            ffi::rocksdb_readoptions_set_fill_cache(options, 0);
            ffi::rocksdb_readoptions_set_iterate_upper_bound(options, keys.end.as_ptr().cast(), keys.end.len());
            let state = ptr::from_ref(accepts).cast_mut().cast();
            ffi::rocksdb_readoptions_set_table_filter(options, state, None, Some(filter::<F>));
            let iterator = ffi::rocksdb_create_iterator_cf(db.as_raw_ptr(), options, family.inner());
            Filtered { iterator, options, from: keys.start, borrowed: PhantomData }
        }
    }

    /// The entries of one file alone, which is read without its database and without a cache.
    pub(super) fn of_file(path: &Path, from: &'a [u8]) -> Result<Self, Status> {
        let path = c_path(path);
        // SAFETY: the path is valid during the call.
        let iterator = checked(|error| unsafe { anabranch_table_iterator(path.as_ptr(), error) })?;
        Ok(Filtered { iterator, options: ptr::null_mut(), from, borrowed: PhantomData })
    }

    /// Visits the entries in ascending order.
    pub(super) fn scan(self, visit: &mut Visitor<'_>) -> Result<ControlFlow<()>, Status> {
        // SAFETY: a key and its value are read only while the iterator is valid, and are not kept when it moves.
        unsafe {
            ffi::rocksdb_iter_seek(self.iterator, self.from.as_ptr().cast(), self.from.len());
            while ffi::rocksdb_iter_valid(self.iterator) != 0 {
                let mut key_bytes = 0;
                let mut value_bytes = 0;
                let key = ffi::rocksdb_iter_key(self.iterator, &raw mut key_bytes);
                let value = ffi::rocksdb_iter_value(self.iterator, &raw mut value_bytes);
                if visit(bytes(key, key_bytes), bytes(value, value_bytes)).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                ffi::rocksdb_iter_next(self.iterator);
            }
            checked(|error| ffi::rocksdb_iter_get_error(self.iterator, error)).map(ControlFlow::Continue)
        }
    }
}

impl Drop for Filtered<'_> {
    fn drop(&mut self) {
        // SAFETY: nothing else frees them, and RocksDB accepts null options.
        unsafe {
            ffi::rocksdb_iter_destroy(self.iterator);
            ffi::rocksdb_readoptions_destroy(self.options);
        }
    }
}

/// RocksDB calls it on the thread that creates or moves the iterator.
unsafe extern "C" fn filter<F: Fn(Properties<'_>) -> bool>(
    state: *mut c_void,
    table: *const ffi::rocksdb_table_properties_t,
) -> c_uchar {
    // SAFETY: `state` is the `&F` of `Filtered::new`, and `table` is valid during the call.
    unsafe { (*state.cast::<F>())(Properties(&*table)).into() }
}

unsafe fn bytes<'a>(start: *const c_char, length: usize) -> &'a [u8] {
    // SAFETY: the caller passes a slice of RocksDB, whose pointer may be null only if it is empty.
    if length == 0 { &[] } else { unsafe { slice::from_raw_parts(start.cast(), length) } }
}
