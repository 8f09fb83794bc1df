//! An iterator that leaves out SST files. The Rust binding lacks RocksDB's table filter, so this calls the C API.

#![allow(unsafe_code, reason = "the table filter exists only in the C API")]

use std::ffi::{CStr, CString, c_char, c_uchar, c_void};
use std::marker::PhantomData;
use std::ops::{ControlFlow, Range};
use std::{ptr, slice};

use librocksdb_sys as ffi;
use rocksdb::{AsColumnFamilyRef, AsRawPtr};

use super::{Db, Handle};
use crate::Visitor;

/// Precedes the sequence number in the host id of a file that a flush has ingested.
pub(super) const INGESTED_AT: &str = "ingested at ";

/// What the table filter can tell about a file. It does not see the file's name.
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

/// Runs a call of the C API that reports failure through its last argument. An error is RocksDB's message.
pub(super) fn checked<T>(call: impl FnOnce(*mut *mut c_char) -> T) -> Result<T, String> {
    let mut error = ptr::null_mut();
    let result = call(&raw mut error);
    // SAFETY: a failed call has stored an allocated string.
    if error.is_null() { Ok(result) } else { Err(unsafe { take_string(error) }) }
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
    pub(super) fn new<F: Fn(Origin) -> bool>(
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

    /// Visits the entries in ascending order. An error is RocksDB's message.
    pub(super) fn scan(self, visit: &mut Visitor<'_>) -> Result<ControlFlow<()>, String> {
        // SAFETY: a key and its value are read only while the iterator is valid, and are not kept when it moves.
        unsafe {
            ffi::rocksdb_iter_seek(self.iterator, self.from.as_ptr().cast(), self.from.len());
            while ffi::rocksdb_iter_valid(self.iterator) != 0 {
                let (mut key_bytes, mut value_bytes) = (0, 0);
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
        // SAFETY: `new` created both, and nothing else frees them.
        unsafe {
            ffi::rocksdb_iter_destroy(self.iterator);
            ffi::rocksdb_readoptions_destroy(self.options);
        }
    }
}

/// RocksDB calls it on the thread that creates or moves the iterator.
unsafe extern "C" fn filter<F: Fn(Origin) -> bool>(
    state: *mut c_void,
    table: *const ffi::rocksdb_table_properties_t,
) -> c_uchar {
    // SAFETY: `state` is the `&F` of `Filtered::new`, and `table` is valid during the call.
    unsafe {
        let mut length = 0;
        let host_id = ffi::rocksdb_table_properties_db_host_id(table, &raw mut length);
        let sequence =
            str::from_utf8(bytes(host_id, length)).ok().and_then(|id| id.strip_prefix(INGESTED_AT)?.parse().ok());
        let number = Origin::Number(ffi::rocksdb_table_properties_orig_file_number(table));
        (*state.cast::<F>())(sequence.map_or(number, Origin::Ingested)).into()
    }
}

unsafe fn bytes<'a>(start: *const c_char, length: usize) -> &'a [u8] {
    // SAFETY: the caller passes a slice of RocksDB, whose pointer may be null only if it is empty.
    if length == 0 { &[] } else { unsafe { slice::from_raw_parts(start.cast(), length) } }
}
