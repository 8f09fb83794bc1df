//! The progress of [`Store::rewrite`](crate::Store::rewrite).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// The most that a bucket may gain during a replacement. A bucket that gains more is soon full, and then gains nothing.
const TAIL_BYTES_MAX: usize = 32 << 20;

/// The keys with `start <= key < end`.
pub type KeyRange = Range<Vec<u8>>;

/// A rewrite of one bucket that has not finished. Dropping it deletes what was copied, and leaves the bucket unchanged.
#[derive(Debug)]
pub struct Rewrite {
    pub(crate) bucket: u32,
    /// The keys that remain to be copied, ascending.
    pub(crate) left: VecDeque<KeyRange>,
    /// New values for some of those keys.
    pub(crate) changed: BTreeMap<Vec<u8>, Bytes>,
    pub(crate) step_bytes: usize,
    /// The SST files written so far. They do not belong to the database yet.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) written_bytes: u64,
    /// The number of the new column family, from the first step on.
    pub(crate) family: Option<u64>,
    /// The entries for the next step of a replacement. A step without them is the last.
    pub(crate) supplied: Option<Vec<(Vec<u8>, Bytes)>>,
    /// Only a replacement has one.
    pub(crate) tail: Option<Arc<Mutex<Tail>>>,
}

/// The puts into a bucket since its replacement began.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    pub(crate) entries: Vec<(Bytes, Bytes)>,
    pub(crate) bytes: usize,
}

impl Tail {
    pub(crate) fn push(&mut self, key: &[u8], value: &[u8]) {
        self.bytes = self.bytes.saturating_add(size_of::<(Bytes, Bytes)>() + key.len() + value.len());
        if self.is_whole() {
            // A shared value would pin its whole log entry.
            self.entries.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        }
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.bytes <= TAIL_BYTES_MAX
    }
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
        Rewrite {
            bucket,
            left: keep.into(),
            changed: BTreeMap::new(),
            step_bytes,
            files: Vec::new(),
            written_bytes: 0,
            family: None,
            supplied: None,
            tail: None,
        }
    }

    /// Gives some of the entries to keep a new value.
    #[must_use]
    pub fn changing(mut self, values: BTreeMap<Vec<u8>, Bytes>) -> Self {
        self.changed = values;
        self
    }

    /// Prepares to replace the entries of `bucket` without reading them. The first step copies nothing. The bucket
    /// keeps what is put after that step, and what the caller [supplies](Rewrite::supply). Nothing may be deleted from
    /// it meanwhile.
    #[must_use]
    pub fn replacement(bucket: u32) -> Self {
        let mut rewrite = Rewrite::new(bucket, Vec::new(), 0);
        rewrite.tail = Some(Arc::default());
        rewrite.supply(Vec::new())
    }

    /// Sets the entries for the next step of a replacement. Keys must ascend over all steps. A step without this call
    /// is the last.
    #[must_use]
    pub fn supply(mut self, entries: Vec<(Vec<u8>, Bytes)>) -> Self {
        self.supplied = Some(entries);
        self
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
