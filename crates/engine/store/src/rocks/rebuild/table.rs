//! Reads one SST file without its database.

#![allow(unsafe_code, reason = "the C API has no reader of SST files, so this calls `ingest.cc`")]

use std::ffi::c_char;
use std::path::{Path, PathBuf};
use std::ptr;

use crate::rocks::filtered::{INGESTED_AT, checked, take_string};
use crate::rocks::ingest::c_path;
use crate::rocks::rewrite::REWRITTEN_FOR;
use crate::rocks::status::Status;

unsafe extern "C" {
    fn anabranch_table_describe(
        path: *const c_char,
        family: *mut *mut c_char,
        host_id: *mut *mut c_char,
        error: *mut *mut c_char,
    ) -> u64;
    fn anabranch_table_seek(path: *const c_char, key: *mut c_char, length: usize, error: *mut *mut c_char) -> bool;
}

/// What an SST file records about itself.
pub(super) struct Table {
    pub(super) number: u64,
    pub(super) bytes: u64,
    /// The name of its column family. Empty in a file that 0.2.0 has rewritten.
    pub(super) family: String,
    /// The sequence number of its newest entry.
    pub(super) sequence: u64,
}

pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:06}.sst"))
}

impl Table {
    pub(super) fn read(dir: &Path, number: u64) -> Result<Table, String> {
        let path = path(dir, number);
        let bytes = path.metadata().map_err(|error| error.to_string())?.len();
        let path = c_path(&path);
        let mut family = ptr::null_mut();
        let mut host_id = ptr::null_mut();
        // SAFETY: every pointer is valid during the call.
        let largest = checked(|error| unsafe {
            anabranch_table_describe(path.as_ptr(), &raw mut family, &raw mut host_id, error)
        })
        .map_err(|status| status.message)?;
        // SAFETY: the call has succeeded, so it has allocated both strings.
        let [family, host_id] = [family, host_id].map(|text| unsafe { take_string(text) });
        let family = host_id.strip_prefix(REWRITTEN_FOR).map_or(family, str::to_owned);
        let sequence = host_id.strip_prefix(INGESTED_AT).and_then(|number| number.parse().ok()).unwrap_or(largest);
        Ok(Table { number, bytes, family, sequence })
    }
}

/// The first key at or above `from`. All keys must have the length of `from`.
pub(super) fn seek(path: &Path, from: &[u8]) -> Result<Option<Vec<u8>>, Status> {
    let path = c_path(path);
    let mut key = from.to_vec();
    // SAFETY: every pointer is valid during the call, which writes at most the length of `key`.
    let is_found =
        checked(|error| unsafe { anabranch_table_seek(path.as_ptr(), key.as_mut_ptr().cast(), key.len(), error) })?;
    Ok(is_found.then_some(key))
}
