//! The limits that the state machine enforces.
//!
//! Replicas must agree on the outcome of every command, so a change to a limit on writes needs a feature level.

use std::time::Duration;

/// The quota of all tables together: definitions, items, index entries and the overhead of each.
pub const QUOTA_BYTES: u64 = 64 << 20;
/// The quota charged for each item, index entry and expiry entry in addition to its bytes.
pub const ENTRY_OVERHEAD_BYTES: u64 = 96;
/// From feature level 13, the quota charged for the memory of a table, of each of its indexes, and of each attribute
/// definition, tag and projected name.
pub const TABLE_OVERHEAD_BYTES: u64 = 3072;
pub const INDEX_OVERHEAD_BYTES: u64 = 768;
pub const NAME_OVERHEAD_BYTES: u64 = 128;
pub const MAX_TABLES: usize = 1000;
/// The global secondary indexes of one table.
pub const MAX_GLOBAL_INDEXES: usize = 20;
/// The local secondary indexes of one table.
pub const MAX_LOCAL_INDEXES: usize = 5;
/// The non-key attributes that the indexes of one table project by name.
pub const MAX_PROJECTED_ATTRIBUTES: usize = 100;
pub const MAX_TAGS: usize = 50;
/// The size of an item, as [`item_size`](crate::item_size) counts it.
pub const MAX_ITEM_BYTES: usize = 400 << 10;
/// From feature level 13, the [weight](crate::Value::weight) to which an item can grow. A lease weighs about 3 KiB.
pub const MAX_ITEM_WEIGHT: usize = 4 << 20;
/// The weight of a command or query. Only gateways enforce it.
pub const MAX_OPERATION_WEIGHT: usize = 8 << 20;
/// The levels of lists and maps in an attribute.
pub const MAX_VALUE_DEPTH: usize = 32;
pub const MAX_PARTITION_KEY_BYTES: usize = 2048;
pub const MAX_SORT_KEY_BYTES: usize = 1024;
/// The stored bytes after which a query, scan or batch read stops.
pub const PAGE_BYTES: usize = 1 << 20;
/// The size of an encoded command or query, and the stored bytes that one batch or transaction writes or returns.
pub const MAX_OPERATION_BYTES: usize = 3 << 20;
/// The [`Work`](crate::Work) of one request. A lease renewal needs about 7 KiB.
pub const MAX_WORK_BYTES: usize = 64 << 20;
/// The work up to which a command or a query is cheap, and does not wait for a turn. Only leaders use these.
pub const CHEAP_COMMAND_WORK_BYTES: usize = 256 << 10;
pub const CHEAP_QUERY_WORK_BYTES: usize = 1 << 20;
/// The work of rebuilding the indexes and expiry times of a table. It suffices for a whole quota of leases.
pub const MAX_REBUILD_WORK_BYTES: usize = 1 << 30;
/// How long a client token deduplicates its transaction.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(600);
/// The number of client tokens. A further token evicts the oldest.
pub const MAX_TOKENS: usize = 25_000;
/// The same below feature level 13.
pub const MAX_TOKENS_BEFORE_MEMORY_LIMITS: usize = 100_000;
/// An item whose expiry time is further in the past than this does not expire, as in DynamoDB.
pub const MAX_EXPIRY_AGE: Duration = Duration::from_secs(5 * 365 * 86_400);
/// The items, and the tokens, that one call of [`Tables::expire`](crate::Tables::expire) removes.
pub const EXPIRY_BATCH: usize = 1000;
