//! Flushes the catalog periodically, so that its few entries do not pin the shared log.

use crate::metadata::Metadata;
use std::time::Duration;

/// Maximum delay of a flush. An unflushed change pins the shared log from that entry on, which prevents segment
/// recycling.
const FLUSH_EVERY: Duration = Duration::from_secs(5);
/// How often the log is checked. A log under pressure is flushed and purged at this pace.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Free space that a flush needs: the rows of 100,000 shards plus the engine's own files.
pub(crate) const FLUSH_SPACE_BYTES: u64 = 32 << 20;

/// Flushes when anything was applied since the last flush, until the node stops.
pub(crate) async fn flush(metadata: Metadata) {
    let mut due_at = metadata.env.clock.monotonic() + FLUSH_EVERY;
    while metadata.env.every(CHECK_EVERY).await {
        let status = metadata.group.status();
        let now = metadata.env.clock.monotonic();
        let is_due = now >= due_at || metadata.group.log_is_under_pressure();
        if is_due {
            due_at = now + FLUSH_EVERY;
        }
        // A flush on a full disk would stop the group. Unflushed changes are safe in the log.
        if is_due && status.applied_index > status.flushed_index && metadata.env.disk_space.fits(FLUSH_SPACE_BYTES) {
            metadata.group.request_flush().await;
        }
        metadata.group.reclaim_log_space().await;
    }
}
