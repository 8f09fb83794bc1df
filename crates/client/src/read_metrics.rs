//! Counts and logs the records that readers and consumers do not deliver.

use crate::Error;
use parking_lot::Mutex;
use std::sync::Arc;

/// The counts of all readers and consumers of a [`Client`](crate::Client) and its clones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadMetrics {
    /// Parts of aggregates that were skipped, because a producer of 0.7.0 or earlier sent them again after a reshard.
    pub dropped_parts: u64,
    /// How often records of a shard may have expired unread.
    pub retention_gaps: u64,
    /// Shards that have delivered nothing since they met a disabled or missing master key.
    pub shards_waiting_for_key: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ReadMonitor(Arc<Mutex<ReadMetrics>>);

/// Counts a shard as waiting until it is dropped.
#[derive(Debug)]
pub(crate) struct KeyWait(ReadMonitor);

impl ReadMonitor {
    pub fn metrics(&self) -> ReadMetrics {
        *self.0.lock()
    }

    pub fn dropped_part(&self) {
        self.0.lock().dropped_parts += 1;
    }

    pub fn gap(&self, shard: &str, after: Option<&str>) {
        self.0.lock().retention_gaps += 1;
        tracing::warn!(shard, after, "records may have expired unread; read sooner, or raise the stream's retention");
    }

    pub fn trimmed(&self, shard: &str, through: &str) {
        self.0.lock().retention_gaps += 1;
        tracing::warn!(shard, through, "records were trimmed unread; reading continues after them");
    }

    pub fn wait_for_key(&self, shard: &str, error: &Error) -> KeyWait {
        self.0.lock().shards_waiting_for_key += 1;
        tracing::error!(shard, %error, "a shard waits for its master key; restore the key before the records expire");
        KeyWait(self.clone())
    }
}

impl Drop for KeyWait {
    fn drop(&mut self) {
        self.0.0.lock().shards_waiting_for_key -= 1;
    }
}
