//! The progress of [`Store::rewrite`](crate::Store::rewrite).

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;

/// The keys with `start <= key < end`.
pub type KeyRange = Range<Vec<u8>>;

/// A rewrite of one bucket that has not finished. Dropping it deletes what was copied, and leaves the bucket unchanged.
#[derive(Debug)]
pub struct Rewrite {
    pub(crate) bucket: u32,
    /// The keys that remain to be copied, ascending.
    pub(crate) left: VecDeque<KeyRange>,
    pub(crate) step_bytes: usize,
    /// The SST files written so far. They do not belong to the database yet.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) written_bytes: u64,
}

impl Rewrite {
    /// Prepares to keep only the entries of `bucket` in `keep`. Each step copies about `step_bytes` of them into one
    /// file.
    ///
    /// # Panics
    /// If the ranges do not ascend, or overlap.
    #[must_use]
    pub fn new(bucket: u32, keep: Vec<KeyRange>, step_bytes: usize) -> Self {
        assert!(keep.iter().flat_map(|range| [&range.start, &range.end]).is_sorted(), "the ranges to keep must ascend");
        Rewrite { bucket, left: keep.into(), step_bytes, files: Vec::new(), written_bytes: 0 }
    }

    /// The disk space that the copy takes so far.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }
}

impl Drop for Rewrite {
    fn drop(&mut self) {
        for file in &self.files {
            // A finished rewrite has moved its files. The next open removes any other file that remains.
            let _ = std::fs::remove_file(file);
        }
    }
}
