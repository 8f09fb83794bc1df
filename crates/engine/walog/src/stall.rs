//! Detects a disk that neither completes nor fails its pending writes.

use anabranch_types::Monotonic;
use std::time::Duration;

use crate::state::State;

/// Far longer than a write takes on a disk that is merely slow.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The last observed progress of a disk with pending writes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Busy {
    /// Operations completed since the log was opened.
    finished: u64,
    /// When that count was first observed.
    since: Monotonic,
}

impl State {
    /// See [`crate::GroupLog::hangs`]. While `finished` is unchanged, the batch seen first is still pending.
    pub(crate) fn hangs(&mut self, now: Monotonic) -> bool {
        if self.synced + 1 == self.next_batch {
            self.busy = None;
            return false;
        }
        // Recycling segments between two batches also counts as progress.
        let finished = self.counters.syncs + self.counters.segments_recycled;
        let known = self.busy.filter(|busy| busy.finished == finished);
        let busy = known.unwrap_or(Busy { finished, since: now });
        self.busy = Some(busy);
        now.saturating_sub(busy.since) >= STALLED_AFTER
    }
}
