//! The memory that a replica needs for its tables. `tests/memory.rs` measures each part.

/// A full quota of items, with the allocator's rounding.
pub const TABLES_BYTES: u64 = 80 << 20;
/// The client tokens of transactions.
pub const TOKENS_BYTES: u64 = 8 << 20;
/// The replies that deduplicate retries.
pub const REPLIES_BYTES: u64 = 20 << 20;
/// One entry or two queries, decoded.
pub const WORK_BYTES: u64 = 36 << 20;
pub const TOTAL_BYTES: u64 = TABLES_BYTES + TOKENS_BYTES + REPLIES_BYTES + WORK_BYTES;
