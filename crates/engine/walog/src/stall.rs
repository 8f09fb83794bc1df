//! Detects a disk that neither completes nor fails its pending writes.

use anabranch_types::Monotonic;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::state::State;

/// Far longer than a write takes on a disk that is merely slow.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// How many syncs of files and of the directory have completed. Clones share the count.
///
/// Batches are no measure of progress, because the first one in a segment can wait for five syncs.
#[derive(Clone, Default)]
pub(crate) struct SyncCount(Arc<AtomicU64>);

impl SyncCount {
    pub(crate) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// The last observed progress of a disk with pending writes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Busy {
    /// Syncs completed since the log was opened.
    finished: u64,
    /// When that count was first observed.
    since: Monotonic,
}

impl State {
    /// See [`crate::GroupLog::hangs`].
    pub(crate) fn hangs(&mut self, syncs: &SyncCount, now: Monotonic) -> bool {
        if self.synced + 1 == self.next_batch {
            self.busy = None;
            return false;
        }

        let finished = syncs.0.load(Ordering::Relaxed);
        let known = self.busy.filter(|busy| busy.finished == finished);
        let busy = known.unwrap_or(Busy { finished, since: now });
        self.busy = Some(busy);
        now.saturating_sub(busy.since) >= STALLED_AFTER
    }
}
