//! The limits of queues.

/// The delivered records of a queue that are neither acknowledged nor dead. Each of its data groups gets an equal part.
/// Source: AWS quota of records in flight.
pub const UNACKNOWLEDGED_MAX: usize = 120_000;
/// The dead letters of a queue, divided in the same way.
pub const DEAD_LETTERS_MAX: usize = 100_000;
/// Replaces both limits while the memory for queues is full, so that failing queues do not stop the others.
pub const RESERVED_RECORDS: usize = 1_000;
/// Counting stops at so many visible records. Source: AWS's metric of them.
pub const COUNTED_MAX: u64 = 1_000_000;
/// The most records that one entry delivers, forgets or releases after their deadlines. Apply depends on it, so a
/// change needs a new entry version.
pub const ENTRY_RECORDS_MAX: usize = 10_000;
