//! Detects a replica whose entries no longer become durable.
//!
//! openraft responds to heartbeats without the disk. The leader would then count such a replica as healthy, and could
//! choose it as its successor or rely on it for a majority during a move.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STALLED_AFTER: Duration = Duration::from_secs(5);

/// Tracks the appends of one replica that are not durable yet. Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct AppendSyncs(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    pending: usize,
    /// When a check first found the oldest append pending.
    seen_at: Option<Instant>,
}

impl AppendSyncs {
    pub(crate) fn begin(&self) {
        self.0.lock().pending += 1;
    }

    pub(crate) fn end(&self) {
        let mut state = self.0.lock();
        state.pending -= 1;
        state.seen_at = None;
    }

    /// Call it periodically: each call compares with earlier ones.
    pub(crate) fn is_stalled(&self) -> bool {
        let mut state = self.0.lock();
        state.pending > 0 && state.seen_at.get_or_insert_with(Instant::now).elapsed() >= STALLED_AFTER
    }
}
