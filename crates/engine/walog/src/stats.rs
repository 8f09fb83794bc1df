//! Statistics of the log.

use anabranch_types::GroupId;
use std::time::Duration;

/// Whether entries are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Space {
    /// The log has space or can prepare a segment.
    Writable,
    /// No further segment can be prepared. Entries are rejected now or soon. Purges, votes and commit marks use the
    /// reserve.
    Full {
        /// Which limit was reached.
        reason: String,
    },
}

/// Counted since the log was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Batches that were synced; one fdatasync each.
    pub syncs: u64,
    /// The time that their writes and syncs took. Measured only if [`crate::Options::on_sync`] is set.
    pub sync_time: Duration,
    /// Frames in them.
    pub frames: u64,
    /// Entries appended.
    pub entries: u64,
    /// Bytes written for batches, with padding.
    pub bytes_written: u64,
    pub segments_begun: u64,
    /// Segments reused as spares or removed.
    pub segments_recycled: u64,
    /// Entries read from disk instead of memory.
    pub disk_reads: u64,
}

/// The state of the log at one point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stats {
    /// Since the log was opened.
    pub counters: Counters,
    /// Segments that are part of the log.
    pub segments: usize,
    /// Prepared segments that are not in use yet.
    pub spares: usize,
    /// Bytes on disk of segments and spares.
    pub disk_bytes: u64,
    /// Bytes that wait to become durable.
    pub queued_bytes: u64,
    /// Entry bodies in memory, in bytes.
    pub cached_bytes: u64,
    /// Whether entries are accepted.
    pub space: Space,
    /// Groups with entries in the oldest segment, which prevent it from being recycled.
    pub pinning: Vec<GroupId>,
    /// Why the log is poisoned, if it is.
    pub poisoned: Option<String>,
}
