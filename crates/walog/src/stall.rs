//! Whether the disk hangs: it has something to do, and tells neither of success nor of an error.

use std::time::Duration;

use crate::state::State;

/// A disk that has finished nothing for so long hangs. Far above what one takes that is only slow.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// What was seen of a disk that has something to do.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Busy {
    /// What it had finished by then, since the log was opened.
    finished: u64,
    /// When that was first seen.
    since: Duration,
}

impl State {
    /// As [`crate::GroupLog::hangs`]. While `finished` stays, so does the batch that waited at the first look.
    pub(crate) fn hangs(&mut self, now: Duration) -> bool {
        if self.synced + 1 == self.next_batch {
            self.busy = None;
            return false;
        }
        // Segments are recycled between two batches.
        let finished = self.counters.syncs + self.counters.segments_recycled;
        let known = self.busy.filter(|busy| busy.finished == finished);
        let busy = known.unwrap_or(Busy { finished, since: now });
        self.busy = Some(busy);
        now.saturating_sub(busy.since) >= STALLED_AFTER
    }
}
