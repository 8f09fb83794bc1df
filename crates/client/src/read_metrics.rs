//! Counts and logs the records that readers and consumers do not deliver.

use crate::Error;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest time between two warnings of dropped parts.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// The counts of all readers and consumers of a [`Client`](crate::Client) and its clones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadMetrics {
    /// Parts of aggregates that were dropped, because their keys lie outside their shard. It leaves out the aggregates
    /// of [`Producer`](crate::Producer), which resends them.
    pub dropped_parts: u64,
    /// How often records of a shard may have expired unread.
    pub retention_gaps: u64,
    /// Shards that have delivered nothing since they met a disabled or missing master key.
    pub shards_waiting_for_key: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ReadMonitor(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    metrics: ReadMetrics,
    warned_at: Option<Instant>,
    /// The shard of the last dropped part, until it is logged.
    unlogged: Option<String>,
}

/// Counts a shard as waiting until it is dropped.
#[derive(Debug)]
pub(crate) struct KeyWait(ReadMonitor);

impl ReadMonitor {
    pub fn metrics(&self) -> ReadMetrics {
        self.0.lock().metrics
    }

    pub fn dropped(&self, shard: &str, parts: u64) {
        if parts == 0 {
            return;
        }
        let mut state = self.0.lock();
        state.metrics.dropped_parts += parts;
        state.unlogged = Some(shard.to_owned());
        if state.warned_at.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            drop(state);
            self.flush();
        }
    }

    /// Logs the total of dropped parts, if it has changed.
    pub fn flush(&self) {
        let mut state = self.0.lock();
        let Some(shard) = state.unlogged.take() else { return };
        state.warned_at = Some(Instant::now());
        let total = state.metrics.dropped_parts;
        drop(state);
        tracing::warn!(
            shard,
            total,
            "dropped parts of aggregated records whose keys lie outside their shard, as KCL does; KPL resends such \
             parts, but other producers must aggregate for each shard separately"
        );
    }

    pub fn gap(&self, shard: &str, after: Option<&str>) {
        self.0.lock().metrics.retention_gaps += 1;
        tracing::warn!(shard, after, "records may have expired unread; read sooner, or raise the stream's retention");
    }

    pub fn trimmed(&self, shard: &str, through: &str) {
        self.0.lock().metrics.retention_gaps += 1;
        tracing::warn!(shard, through, "records were trimmed unread; reading continues after them");
    }

    pub fn wait_for_key(&self, shard: &str, error: &Error) -> KeyWait {
        self.0.lock().metrics.shards_waiting_for_key += 1;
        tracing::error!(shard, %error, "a shard waits for its master key; restore the key before the records expire");
        KeyWait(self.clone())
    }
}

impl Drop for KeyWait {
    fn drop(&mut self) {
        self.0.0.lock().metrics.shards_waiting_for_key -= 1;
    }
}
