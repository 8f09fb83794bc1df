//! Statistics of a store.

/// A snapshot of sizes and counts; each is exact or a lower bound at the moment of the call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreStats {
    pub buckets: u64,
    /// Dropped buckets whose data stays on disk until the next flush.
    pub pending_drops: u64,
    /// See [`Store::unflushed_bytes`](crate::Store::unflushed_bytes).
    pub unflushed_bytes: u64,
    /// Memory held by entries that are not on disk, with its allocation overhead.
    pub memtable_bytes: u64,
    /// The total size of the live SST files.
    pub table_bytes: u64,
    /// The number of live SST files.
    pub table_files: u64,
    /// Memory held by open SST files outside the shared cache.
    pub table_reader_bytes: u64,
    /// Successful flushes requested by the owner since opening.
    pub flushes: u64,
    /// Background errors since opening. After one, the owner should transfer leadership and reopen the store.
    pub background_errors: u64,
    /// A write, flush or checkpoint failed. The store rejects writes until it is reopened.
    pub failed: bool,
    /// This run or an earlier one found corruption. After a reopen, intact data is still read and written, but buckets
    /// are not compacted. Replace the store, or reopen it after the buckets of that time have expired.
    pub corrupt: bool,
}
