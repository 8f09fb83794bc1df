//! The bounds and intervals of delivery.

use anabranch_types::limits::RECORD_BYTES_MAX;
use std::time::Duration;

/// The steps that one channel takes at a time on a node. It is also how many steps of a node can read at a time.
pub(crate) const STEPS_AT_ONCE: usize = 4;
/// More than one channel can take, so that a single hanging folder does not stop its bucket.
pub(crate) const STEPS_PER_BUCKET: usize = STEPS_AT_ONCE + 1;
/// Only one step at a time may read an aggregate with more invalid parts than this. A range cannot end within a record,
/// and one record can give over a million dead letters.
pub(crate) const INVALID_PARTS_MAX: u64 = 10_000;
/// A range ends with the record by which its objects reach this size.
pub(crate) const OBJECT_BYTES: usize = 8 << 20;
/// The same for the size of its records before compression.
pub(crate) const RANGE_BYTES: usize = 64 << 20;
/// A step that reads holds its objects, the record that ends them, and one read, which is at most one record of the
/// largest size.
pub(crate) const READING_BYTES: u32 = OBJECT_BYTES as u32 + 2 * RECORD_BYTES_MAX as u32;
/// What an upload holds in addition to its objects.
pub(crate) const CONNECTION_BYTES: usize = 128 << 10;
/// The memory of a gateway's steps.
pub const MEMORY_BYTES: u64 = STEPS_AT_ONCE as u64 * READING_BYTES as u64;
/// How often a worker looks for shards that are due.
pub(crate) const TICK: Duration = Duration::from_millis(500);
/// A shard is due this long before its freshness ends, which leaves time for the upload.
pub(crate) const UPLOAD_MARGIN: Duration = Duration::from_secs(2);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// How often a worker looks for shards that another gateway fails to deliver.
pub(crate) const STANDBY_INTERVAL: Duration = Duration::from_secs(5);
/// How often an upload changes its cursor's version. Below [`STANDBY_INTERVAL`], so that no other gateway repeats it.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
/// The pause before each test of a stalled store. Another gateway can take over in this time.
pub(crate) const STALL_PAUSE: Duration = STANDBY_INTERVAL.saturating_mul(3);
/// How often a gateway logs the dead letters of a channel.
pub(crate) const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// A gateway skips undecryptable records only after it has failed this long, so that one with the key can take over.
pub(crate) const SKIP_DELAY: Duration = Duration::from_secs(60);
/// How often the cursor of an idle shard records that no record is waiting.
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_secs(600);
pub(crate) const MONITOR_INTERVAL: Duration = Duration::from_secs(5);
