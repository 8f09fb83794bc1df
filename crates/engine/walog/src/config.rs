//! Options of the log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_runtime::Clock;

use crate::error::OpenError;
use crate::format::layout::{BLOCK_BYTES, SEGMENT_START};

/// The space for the headers and the roster that precede the largest entry in a new segment.
const ROSTER_SPACE_BYTES: u64 = 2 << 20;

/// A hook that is called once, with the reason, when the log is poisoned. The process should then exit.
#[derive(Clone)]
pub struct OnPoison(Arc<dyn Fn(&str) + Send + Sync>);

impl OnPoison {
    /// `hook` runs on the thread that hit the error. It must not call the log.
    pub fn new(hook: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(hook))
    }

    pub(crate) fn call(&self, reason: &str) {
        (self.0)(reason);
    }
}

impl fmt::Debug for OnPoison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnPoison")
    }
}

/// A hook that is called with the duration of each batch's write and sync.
#[derive(Debug, Clone)]
pub struct OnSync {
    /// Measures the duration.
    pub clock: Arc<dyn Clock>,
    /// Runs on the writer's thread. It must not block or call the log.
    pub hook: fn(Duration),
}

/// Sizes and limits of a log. The defaults suit a server's data disk.
#[derive(Debug, Clone)]
pub struct Options {
    /// The size of a new segment, a multiple of 4096. Existing segments of other sizes stay readable.
    pub segment_bytes: u64,
    /// Spare segments reserved for votes, truncations, purges and commit marks, so that these work on a full disk. Each
    /// holds at least `segment_bytes / 4096 - 2` batches. [`crate::GroupLog::append_reserved`] may use all but the
    /// last.
    pub reserved_segments: u32,
    /// Suits a small disk. A new log prepares no spares until it has used a quarter of its first segment, whose rest is
    /// the reserve meanwhile. While the disk is low on space, a second segment puts the log under pressure.
    pub saves_space: bool,
    /// The size at which a batch is closed. A larger entry gets its own batch.
    pub batch_bytes_max: u64,
    /// `append` blocks while more than this many bytes wait to become durable.
    pub queue_bytes_max: u64,
    /// The largest entry body. It must leave 2 MiB or half of a segment.
    pub entry_bytes_max: u64,
    /// The size of the entry cache, across all groups. Bodies that are not durable yet may exceed it.
    pub cache_bytes: u64,
    /// The memory for the entry index, across all groups, above which the log is under pressure
    /// ([`crate::GroupLog::is_under_pressure`]). Each unpurged entry takes about 80 bytes.
    pub index_bytes: u64,
    /// Old segments are kept for reuse up to this size, unless the disk is low on space
    /// ([`crate::Walog::set_low_on_space`]). Overwriting blocks is faster than writing them for the first time. The
    /// reserve is always kept.
    pub spare_bytes_max: u64,
    /// The disk space that new segments must leave free. It is for the flushes that precede a purge, and for purges,
    /// votes and truncations once the reserve is used up.
    pub keep_free_bytes: u64,
    /// Added to `keep_free_bytes` for each group.
    pub keep_free_bytes_per_group: u64,
    /// The limit on the total size of the log's files, which bounds what a slow group can pin. Only purges, votes and
    /// truncations exceed it, one segment at a time, once the reserve is used up.
    pub quota_bytes: u64,
    /// The size above which the log counts as long ([`crate::GroupLog::is_long`]). A short log reuses its segments
    /// sooner and opens faster, because opening reads all of it.
    pub long_bytes: u64,
    /// How far the log may reach back for a lagging replica ([`crate::GroupLog::can_keep`]). Half of `quota_bytes` is
    /// the limit if that is less.
    pub lag_bytes_max: u64,
    /// After this idle time the writer adds an empty batch, which confirms that the previous one was synced.
    pub witness_after: Duration,
    /// A random number, used when the log is created. It seeds every checksum, so that a client cannot craft a record
    /// that looks like a frame.
    pub salt: u64,
    /// Called when the log is poisoned.
    pub on_poison: Option<OnPoison>,
    /// Called after each successful sync of a batch.
    pub on_sync: Option<OnSync>,
    /// A deliberate bug for the simulation to find.
    #[cfg(feature = "planted-bugs")]
    pub planted: Option<crate::planted::Bug>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            reserved_segments: 2,
            saves_space: false,
            batch_bytes_max: 4 << 20,
            queue_bytes_max: 32 << 20,
            entry_bytes_max: 24 << 20,
            cache_bytes: 64 << 20,
            index_bytes: 64 << 20,
            spare_bytes_max: 1 << 30,
            keep_free_bytes: 0,
            keep_free_bytes_per_group: 0,
            quota_bytes: 16 << 30,
            long_bytes: 1 << 30,
            lag_bytes_max: u64::MAX,
            witness_after: Duration::from_millis(50),
            salt: 0,
            on_poison: None,
            on_sync: None,
            #[cfg(feature = "planted-bugs")]
            planted: None,
        }
    }
}

impl Options {
    pub(crate) fn check(&self) -> Result<(), OpenError> {
        if !self.segment_bytes.is_multiple_of(BLOCK_BYTES) || self.segment_bytes < SEGMENT_START + 4 * BLOCK_BYTES {
            return Err(OpenError::Options("segment_bytes must be a multiple of 4096 and at least 20480"));
        }
        if self.segment_bytes > u64::from(u32::MAX) {
            return Err(OpenError::Options("segment_bytes must fit 32 bits"));
        }
        if self.entry_bytes_max > self.segment_bytes - ROSTER_SPACE_BYTES.min(self.segment_bytes / 2) {
            return Err(OpenError::Options("entry_bytes_max must leave 2 MiB or half of segment_bytes"));
        }
        if self.quota_bytes / self.segment_bytes < u64::from(self.reserved_segments) + 2 {
            return Err(OpenError::Options("quota_bytes must hold the reserved segments and two more"));
        }
        Ok(())
    }

    /// The number of spares to keep ready: the reserve plus the next segment.
    pub(crate) fn spares_wanted(&self) -> usize {
        self.reserved_segments as usize + 1
    }
}
