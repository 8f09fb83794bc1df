//! The trait that both stores implement.

use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;

use crate::{Batch, Family, KeyRange, Rewrite, StoreError, StoreStats};

/// Receives a key and its value, and returns whether the scan continues.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// What [`Store::scan_intact`] meets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Found<'a> {
    Entry {
        key: &'a [u8],
        value: &'a [u8],
    },
    /// A corrupt block, which may hold entries between the previous one and the next. Gaps can follow each other.
    Gap,
}

/// Receives an entry or a gap, and returns whether the scan continues.
pub type FoundVisitor<'a> = dyn FnMut(Found<'_>) -> ControlFlow<()> + 'a;

/// The order in which [`Store::scan`] visits keys. Keys compare as unsigned bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Smallest key first.
    Ascending,
    /// Largest key first.
    Descending,
}

/// The applied state of one replication group, with one column family for metadata and one per time bucket.
///
/// A write is visible immediately. It is durable once a flush that began after it has returned. After a crash the store
/// holds a prefix of the batches, the same in every column family. The prefix ends where a flush began, or later if the
/// store flushed by itself under memory pressure. An applied index written in each batch is therefore accurate after
/// reopening (I1, I9).
///
/// The store is designed for one writer. Concurrent writes are safe but serialized. Reads run concurrently with writes,
/// flushes and bucket drops.
pub trait Store: Send + Sync + 'static {
    /// Applies the operations of `batch` atomically and in order.
    ///
    /// Creating an existing bucket and dropping a missing one are no-ops, so replaying log entries is harmless. A
    /// dropped bucket disappears for readers immediately. Its data is deleted after a flush makes the drop durable.
    ///
    /// It waits for the disk only if the memory for unflushed writes is full.
    ///
    /// # Errors
    /// [`StoreError::UnknownBucket`] if an operation names a bucket that does not exist at that point in the batch.
    /// Nothing is changed then. Any other error is latched: the store serves reads but rejects writes and flushes until
    /// it is reopened.
    fn write(&self, batch: Batch) -> Result<(), StoreError>;

    /// Whether the next write may wait for a flush.
    fn may_stall(&self) -> bool {
        false
    }

    /// Makes all earlier writes durable, atomically across column families.
    ///
    /// # Errors
    /// Any disk error, which is latched as for [`Store::write`]. The disk keeps the state of the last successful flush.
    fn flush(&self) -> Result<(), StoreError>;

    /// Like [`Store::flush`], but may take seconds longer, to leave the disk to the log. No other call waits for its pauses.
    ///
    /// # Errors
    /// Those of [`Store::flush`].
    fn flush_in_background(&self) -> Result<(), StoreError> {
        self.flush()
    }

    /// Has the running background flush, or else the next one, proceed at full speed.
    fn hurry_flush(&self) {}

    /// Returns the value of `key`, if any.
    ///
    /// # Errors
    /// [`StoreError::UnknownBucket`] if the bucket does not exist or is dropped during the call, or a read error.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Visits the entries with `from <= key < to` in `direction` until `visit` breaks.
    ///
    /// The scan sees one point in time. A range with `from >= to` is empty. `visit` may read from the store but must
    /// not write to it.
    ///
    /// A bucket's keys should be `series u32 | position u64 | 6 bytes`, big-endian. A series is one shard's keys. An
    /// ascending scan from the lowest key of a position to that of the next series reads only the files that it needs.
    /// Unlike other scans, it can see writes made during the call.
    ///
    /// # Errors
    /// Those of [`Store::get`]. Entries visited before a read error are valid.
    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError>;

    /// Like an ascending [`Store::scan`], but never waits for the disk. Returns false, and visits nothing, unless all
    /// entries of the range are known to be in memory.
    fn scan_held(&self, _family: Family, _from: &[u8], _to: &[u8], _visit: &mut Visitor<'_>) -> bool {
        false
    }

    /// Visits the entries of `series` from `from` on in ascending order, and continues past corrupt blocks and
    /// unreadable sectors. It can be much slower than [`Store::scan`], but writes nothing.
    ///
    /// The keys of `series` must have been written in ascending order, each once, and all before the call. They must
    /// differ in their first 16 bytes. A store without files has no gaps.
    ///
    /// # Errors
    /// [`StoreError::UnknownBucket`] if the bucket does not exist, or any other read error.
    fn scan_intact(
        &self,
        bucket: u32,
        series: &KeyRange,
        from: &[u8],
        visit: &mut FoundVisitor<'_>,
    ) -> Result<(), StoreError> {
        let visit = &mut |key: &[u8], value: &[u8]| visit(Found::Entry { key, value });
        self.scan(Family::Bucket(bucket), from, &series.end, Direction::Ascending, visit)
    }

    /// Visits the flushed entries in any order, and verifies every block that holds them. It reads the files and neither
    /// uses nor fills the block cache. `visit` may block, but a file that is deleted meanwhile can keep its disk space
    /// until the call returns.
    ///
    /// Start with an empty `from`. If `visit` breaks, returns the `from` that continues with the same entry.
    ///
    /// A store without files has nothing to verify, and never calls `visit`.
    ///
    /// # Errors
    /// Those of [`Store::get`]. A missing file or an unreadable sector counts as [`StoreError::Corrupt`].
    fn scrub(&self, _family: Family, _from: &[u8], _visit: &mut Visitor<'_>) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(None)
    }

    /// Clears [`StoreStats::corrupt`]. Call it after a scrub of every column family has passed.
    fn forget_corruption(&self) {}

    /// The buckets that exist, ascending.
    fn buckets(&self) -> Vec<u32>;

    /// The memory of the writes since the last flush began, which is at least their [`Batch::bytes`]. Includes those of a
    /// failed flush.
    fn unflushed_bytes(&self) -> u64;

    /// Flushes and creates a copy in `dir` that opens as a separate store. `dir` must not exist, but its parent must.
    /// Returns the metadata entry `row` as it is in the copy, which identifies the point in time that was copied.
    ///
    /// On the same file system the copy shares the SST files, including any corruption, so all existing data is verified
    /// first. That can take minutes and fails as soon as `is_wanted` returns false.
    ///
    /// # Errors
    /// Those of [`Store::flush`], and errors of verifying and copying. The caller must then remove `dir`.
    fn checkpoint(&self, dir: &Path, row: &[u8], is_wanted: &dyn Fn() -> bool) -> Result<Option<Bytes>, StoreError>;

    /// Like [`Store::checkpoint`], but verifies nothing, so its cost does not depend on the stored bytes. Reading the
    /// copy finds any corruption.
    ///
    /// # Errors
    /// Those of [`Store::flush`], and errors of copying. The caller must then remove `dir`.
    fn fork(&self, dir: &Path) -> Result<(), StoreError>;

    /// Performs one step of `rewrite`, and returns the remainder. The last step removes the entries outside the ranges
    /// to keep, flushes, and returns `None`. Until then the bucket is unchanged, and the copy takes extra space.
    ///
    /// The bucket must not be re-created meanwhile, and only a [`Rewrite::replacement`] allows puts into it. Only one
    /// rewrite may be in progress.
    ///
    /// # Errors
    /// Those of [`Store::scan`] and [`Store::flush`], and errors of writing the copy, which are not latched.
    fn rewrite(&self, rewrite: Rewrite) -> Result<Option<Rewrite>, StoreError>;

    /// Estimates the disk space of each range of a bucket, without reading it. Unflushed entries may not count.
    ///
    /// # Errors
    /// [`StoreError::UnknownBucket`] if the bucket does not exist.
    fn range_bytes(&self, bucket: u32, ranges: &[KeyRange]) -> Result<Vec<u64>, StoreError>;

    /// The size of the SST files at the last flush, plus the bytes written since. Never waits for the disk.
    fn disk_bytes(&self) -> u64;

    /// Sizes and counts for metrics and for the owner's decisions.
    fn stats(&self) -> StoreStats;
}
