//! An iterator that leaves out SST files. The Rust binding lacks RocksDB's table filter, so this calls the C API.

#![allow(unsafe_code, reason = "the table filter exists only in the C API")]

use std::ffi::{CStr, c_char, c_uchar, c_void};
use std::marker::PhantomData;
use std::ops::{ControlFlow, Range};
use std::{ptr, slice};

use librocksdb_sys as ffi;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, ReadTier};

use super::{Db, Handle};
use crate::Visitor;

/// The entries of the memtables and of some SST files, as they were when it was created.
pub(super) struct Filtered<'a> {
    iterator: *mut ffi::rocksdb_iterator_t,
    options: *mut ffi::rocksdb_readoptions_t,
    from: &'a [u8],
    /// RocksDB keeps pointers to the database, the upper bound and the filter.
    borrowed: PhantomData<&'a Db>,
}

impl<'a> Filtered<'a> {
    /// `accepts` receives the number under which each file was written. Without it, no file is opened.
    pub(super) fn new<F: Fn(u64) -> bool>(
        db: &'a Db,
        family: &'a Handle<'_>,
        keys: Range<&'a [u8]>,
        accepts: Option<&'a F>,
    ) -> Self {
        // SAFETY: every pointer that RocksDB keeps is borrowed for `'a`, and `drop` frees the options last.
        unsafe {
            let options = ffi::rocksdb_readoptions_create();
            ffi::rocksdb_readoptions_set_fill_cache(options, 0);
            ffi::rocksdb_readoptions_set_iterate_upper_bound(options, keys.end.as_ptr().cast(), keys.end.len());
            if let Some(accepts) = accepts {
                let state = ptr::from_ref(accepts).cast_mut().cast();
                ffi::rocksdb_readoptions_set_table_filter(options, state, None, Some(filter::<F>));
            } else {
                ffi::rocksdb_readoptions_set_read_tier(options, ReadTier::Memtable as i32);
            }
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
            let mut error = ptr::null_mut();
            ffi::rocksdb_iter_get_error(self.iterator, &raw mut error);
            if error.is_null() {
                return Ok(ControlFlow::Continue(()));
            }
            let reason = CStr::from_ptr(error).to_string_lossy().into_owned();
            ffi::rocksdb_free(error.cast());
            Err(reason)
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
unsafe extern "C" fn filter<F: Fn(u64) -> bool>(
    state: *mut c_void,
    table: *const ffi::rocksdb_table_properties_t,
) -> c_uchar {
    // SAFETY: `state` is the `&F` of `Filtered::new`, and `table` is valid during the call.
    unsafe { (*state.cast::<F>())(ffi::rocksdb_table_properties_orig_file_number(table)).into() }
}

unsafe fn bytes<'a>(start: *const c_char, length: usize) -> &'a [u8] {
    // SAFETY: the caller passes a slice of RocksDB, whose pointer may be null only if it is empty.
    if length == 0 { &[] } else { unsafe { slice::from_raw_parts(start.cast(), length) } }
}
