//! Options of a store and of the resources that a node's stores share.

/// Options of one group's store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreOptions {
    /// The owner must call [`Store::flush`](crate::Store::flush) before
    /// [`Store::unflushed_bytes`](crate::Store::unflushed_bytes) exceeds this. Default 32 MiB.
    ///
    /// As a backstop, a column family whose memtable reaches twice this size triggers an atomic flush. With `n` column
    /// families being written, a store holds at most about `2 n + 1` times this size, and normally no more than this
    /// size.
    pub flush_after_bytes: usize,
    /// The maximum number of open SST files. Default 128. The index of each open file of a bucket is pinned in the
    /// shared cache.
    pub open_files_max: u32,
    /// The free disk space required for the largest compaction. Default 1.5 GiB, for buckets of 1 GiB.
    ///
    /// A compaction writes up to a whole bucket, and running out of space stops the store. A smaller bucket needs 1.5
    /// times its size, plus a sixth of this value for concurrent flushes.
    pub compaction_space_bytes: u64,
    /// Whether to compress SST files with LZ4. Default true. Disable it for incompressible payloads.
    pub compress: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self { flush_after_bytes: 32 << 20, open_files_max: 128, compaction_space_bytes: 3 << 29, compress: true }
    }
}

/// Options of the resources that all stores of a node share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedOptions {
    /// The size of the block cache. Default 64 MiB.
    pub block_cache_bytes: usize,
    /// The memtable budget of all stores (D16). Default 256 MiB. Above it, the store being written flushes atomically.
    pub memtable_bytes_max: usize,
    /// The number of concurrent flushes, across all stores. Default 2.
    pub flush_threads: u16,
    /// The write rate limit for flushes and compactions, across all stores. Default none.
    pub write_bytes_per_second: Option<u32>,
}

impl Default for SharedOptions {
    fn default() -> Self {
        Self {
            block_cache_bytes: 64 << 20,
            memtable_bytes_max: 256 << 20,
            flush_threads: 2,
            write_bytes_per_second: None,
        }
    }
}
