//! Options of a store and of the resources that a node's stores share.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreOptions {
    /// The owner must call [`Store::flush`](crate::Store::flush) before
    /// [`Store::unflushed_bytes`](crate::Store::unflushed_bytes) exceeds this. Default 32 MiB.
    ///
    /// As a backstop, a store that holds twice this size flushes before its next write.
    pub flush_after_bytes: usize,
    /// A flush of at least this size writes its SST files directly and ingests them. Default 0. A smaller one goes
    /// through the memtables, where RocksDB holds a lock that reads need during one sync.
    pub ingest_from_bytes: u64,
    /// The maximum number of open SST files. Default 128. Each pins the top level of its index in the shared cache.
    pub open_files_max: u32,
    /// The free disk space that a compaction leaves for concurrent flushes. Default 256 MiB.
    ///
    /// A compaction writes up to a whole bucket, and running out of space stops the store. A bucket is compacted only
    /// while 1.5 times its size is free in addition to this.
    pub compaction_reserve_bytes: u64,
    /// Whether to compress SST files. Default true. Disable it for incompressible payloads.
    pub compress: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            flush_after_bytes: 32 << 20,
            ingest_from_bytes: 0,
            open_files_max: 128,
            compaction_reserve_bytes: 256 << 20,
            compress: true,
        }
    }
}

/// Options of the resources that all stores of a node share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedOptions {
    /// The size of the block cache. Default 64 MiB.
    pub block_cache_bytes: usize,
    /// The memory for the unflushed writes of all stores (D16). Default 256 MiB. Above it, a store that holds more than
    /// an even share flushes before its next write.
    pub memtable_bytes_max: usize,
    /// The number of concurrent memtable flushes, across all stores. Default 2.
    pub flush_threads: u16,
    /// The number of concurrent compactions, across all stores. Each store runs one at a time. Default 1.
    pub compaction_threads: u16,
}

impl Default for SharedOptions {
    fn default() -> Self {
        Self { block_cache_bytes: 64 << 20, memtable_bytes_max: 256 << 20, flush_threads: 2, compaction_threads: 1 }
    }
}
