//! Flushes the catalog periodically, so that its few entries do not pin the shared log.

use crate::metadata::Metadata;
use std::time::Duration;

/// Maximum delay of a flush. An unflushed change pins the shared log from that entry on, which prevents segment
/// recycling.
const FLUSH_EVERY: Duration = Duration::from_secs(5);
/// Free space that a flush needs: the rows of 100,000 shards plus the engine's own files.
const FLUSH_SPACE_BYTES: u64 = 32 << 20;

/// Flushes when anything was applied since the last flush, until the node stops.
pub(crate) async fn flush(metadata: &Metadata) {
    let stopping = metadata.env.tasks.stopping();
    loop {
        tokio::select! {
            () = stopping.cancelled() => return,
            () = metadata.env.sleep(FLUSH_EVERY) => {}
        }
        let status = metadata.group.status();
        // A flush on a full disk would stop the group. Unflushed changes are safe in the log.
        let fits = metadata.env.disk_space.fits(FLUSH_SPACE_BYTES);
        if fits && status.applied_index > status.flushed_index {
            metadata.group.request_flush().await;
        }
        metadata.group.reclaim_log_space().await;
    }
}
