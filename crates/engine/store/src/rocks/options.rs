//! RocksDB settings, and the resources that a node's stores share.

use std::path::Path;
use std::sync::Arc;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedTablePinningTier, Cache, ChecksumType, DBCompactionStyle,
    DBCompressionType, Env, InfoLogger, LogLevel, Options, ReadOptions, WriteOptions,
};

use super::budget::Budget;
use super::ingest::{anabranch_headers_match_library, record_positions};
use crate::{Family, OpenError, SharedOptions, StoreOptions};

/// Settings for which the Rust binding has no method.
///
/// Closing a store does not flush, so a close and a power loss leave the same state and share one recovery path.
/// RocksDB never resumes after a background error; the owner reopens the store and replays the log. A flush waits for
/// each range to be written before it sends the next, because the log's syncs would queue behind it. A file that is
/// ingested into the last level is not compacted at once only to reset its sequence numbers.
const UNWRAPPED_SETTINGS: &str = "avoid_flush_during_shutdown=true;max_bgerror_resume_count=0;\
    strict_bytes_per_sync=true;bottommost_file_compaction_delay=86400";

/// A healthy store causes these: the first two by any ingestion, the third by a file with many series, and the last when
/// two threads delete the same file.
const ROUTINE_WARNINGS: [&str; 4] =
    ["Tail prefetch size", "opened without unique ID", "Estimated tail size", "Unable to delete options file"];

/// The memtable arena block size. Entries below a quarter of it share blocks. With RocksDB's default, a column family
/// with a single entry would use 1 MiB.
const ARENA_BLOCK_BYTES: usize = 64 << 10;
/// Small chunks of JSON take a tenth more space in blocks of half this size. Larger blocks would widen each small read,
/// and each corrupt range.
const BUCKET_BLOCK_BYTES: usize = 32 << 10;
/// The number of sorted runs in a bucket that triggers compaction. Each flush adds one.
pub(super) const BUCKET_FILES_MAX: i32 = 64;
/// High enough that a bucket's file count never stalls writes.
const FILES_NEVER: i32 = 1 << 20;

/// The block cache, memory budget and background threads of all stores. Create one per process.
pub struct SharedResources {
    block_cache: Cache,
    pub(super) budget: Arc<Budget>,
    base: Options,
}

impl SharedResources {
    /// Creates the resources. Memory is allocated on use.
    ///
    /// # Errors
    /// [`OpenError::SharedResources`] if RocksDB rejects the settings, or is not the bundled version.
    pub fn new(options: &SharedOptions) -> Result<Self, OpenError> {
        if !anabranch_headers_match_library() {
            let reason = "the linked RocksDB is not the bundled version; build without ROCKSDB_LIB_DIR".to_owned();
            return Err(OpenError::SharedResources { reason });
        }
        let to_open_error = |error: rocksdb::Error| OpenError::SharedResources { reason: error.into_string() };
        let mut env = Env::new().map_err(to_open_error)?;
        env.set_high_priority_background_threads(i32::from(options.flush_threads.max(1)));
        env.set_low_priority_background_threads(i32::from(options.compaction_threads.max(1)));
        let mut base = Options::default().get_options_from_string(UNWRAPPED_SETTINGS).map_err(to_open_error)?;
        base.set_env(&env);
        Ok(Self {
            // An estimated entry charge of 0 lets the cache's table grow with its content.
            block_cache: Cache::new_hyper_clock_cache(options.block_cache_bytes, 0),
            budget: Budget::new(options.memtable_bytes_max as u64),
            base,
        })
    }

    /// Bytes the block cache holds now.
    #[must_use]
    pub fn block_cache_bytes(&self) -> u64 {
        self.block_cache.get_usage() as u64
    }

    /// Bytes that unflushed entries of all stores hold now.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        self.budget.bytes()
    }

    pub(super) fn database(&self, options: &StoreOptions) -> Options {
        let mut database = self.base.clone();
        database.create_if_missing(true);
        database.create_missing_column_families(true);
        // Without a WAL, only an atomic flush makes all column families recover to the same batch.
        database.set_atomic_flush(true);
        database.set_paranoid_checks(true);
        database.set_max_background_jobs(2);
        database.set_max_open_files(i32::try_from(options.open_files_max).unwrap_or(i32::MAX));
        database.set_table_cache_num_shard_bits(2);
        // Each store has one writer, so concurrent memtable writes gain nothing.
        database.set_allow_concurrent_memtable_write(false);
        database.set_enable_write_thread_adaptive_yield(false);
        // Write files back steadily instead of all at once at the sync.
        database.set_bytes_per_sync(1 << 20);
        // Each open reads all of it. RocksDB raises this limit in proportion to the live files.
        database.set_max_manifest_file_size(1 << 20);
        database.set_manifest_preallocation_size(64 << 10);
        database.set_skip_stats_update_on_db_open(true);
        database.set_log_level(LogLevel::Warn);
        database.set_stats_dump_period_sec(0);
        database.set_stats_persist_period_sec(0);
        database
    }

    /// Options for the metadata and the ledger. Their rows are small, often overwritten and read by key, so they use
    /// levelled compaction and a Bloom filter.
    pub(super) fn metadata(&self, options: &StoreOptions) -> Options {
        let mut family = self.family(options);
        let mut table = self.table(4 << 10);
        table.set_bloom_filter(10.0, false);
        family.set_block_based_table_factory(&table);
        family.set_target_file_size_base(8 << 20);
        family
    }

    /// Options for a bucket, which is appended to, scanned and dropped as a whole. A read merges the bucket's files,
    /// each of which holds a shard's records contiguously.
    ///
    /// A bucket is compacted at [`BUCKET_FILES_MAX`] sorted runs, which bounds the files that a read opens. Universal
    /// compaction merges runs of similar size, so write amplification grows only with the logarithm of the flushes.
    pub(super) fn bucket(&self, options: &StoreOptions) -> Options {
        let mut family = self.family(options);
        if options.compress {
            // Higher levels take longer and store about as much. Each block names its codec, so older files keep LZ4.
            let zstandard = family.get_options_from_string("compression=kZSTD;compression_opts={level=1}");
            family = zstandard.expect("the settings are valid");
        }
        let mut table = self.table(BUCKET_BLOCK_BYTES);
        // Only the top level of a partitioned index is pinned. Whole indexes of large files would outgrow the cache.
        table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        family.set_block_based_table_factory(&table);
        family.set_compaction_style(DBCompactionStyle::Universal);
        family.set_level_zero_file_num_compaction_trigger(BUCKET_FILES_MAX);
        family.set_level_zero_slowdown_writes_trigger(FILES_NEVER);
        family.set_level_zero_stop_writes_trigger(FILES_NEVER);
        record_positions(&mut family);
        family.set_ttl(0);
        family.set_periodic_compaction_seconds(0);
        family
    }

    fn family(&self, options: &StoreOptions) -> Options {
        let mut family = self.base.clone();
        family.set_arena_block_size(ARENA_BLOCK_BYTES);
        let compression = if options.compress { DBCompressionType::Lz4 } else { DBCompressionType::None };
        family.set_compression_type(compression);
        family
    }

    fn table(&self, block_bytes: usize) -> BlockBasedOptions {
        let mut table = BlockBasedOptions::default();
        table.set_block_size(block_bytes);
        table.set_checksum_type(ChecksumType::XXH3);
        table.set_block_cache(&self.block_cache);
        // Indexes are charged to the cache and pinned while their file is open. Bucket scans do not fill the cache and
        // would otherwise reread them.
        table.set_cache_index_and_filter_blocks(true);
        table.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::All);
        table
    }
}

/// Passes RocksDB's warnings to our log. Its own logger keeps the options of each new column family in memory.
pub(super) fn logger(dir: &Path) -> InfoLogger {
    let dir = dir.to_owned();
    InfoLogger::new_callback_logger(LogLevel::Warn, move |level, text| {
        // The owner logs an error if the store stops.
        if matches!(level, LogLevel::Warn | LogLevel::Error | LogLevel::Fatal)
            && !ROUTINE_WARNINGS.iter().any(|routine| text.contains(routine))
        {
            tracing::warn!(dir = %dir.display(), text = text.trim_end(), "RocksDB reports a problem");
        }
    })
}

/// Writes bypass RocksDB's WAL, because the shared log provides durability.
pub(super) fn write_options() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Options for scanning `family` within `from <= key < to`.
pub(super) fn scan_options(family: Family, from: &[u8], to: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(from);
    options.set_iterate_upper_bound(to);
    // Records are read sequentially and served by the page cache. The block cache is for metadata and indexes.
    options.fill_cache(family == Family::Meta);
    options
}
