//! Measures how long a leader's entries wait for its followers.
//!
//! Gateways pace their puts, but they forget a put whose client has given up. Its entry must still be replicated, so
//! only the leader can bound that backlog.

use anabranch_consensus::{GroupStatus, Progress};
use anabranch_types::Monotonic;
use std::time::Duration;

/// Limits the cost of reading the group's status.
const SAMPLE_EVERY: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct ReplicationLag {
    /// The last index of the log at `sampled_at`.
    index: Option<u64>,
    term: u64,
    sampled_at: Monotonic,
}

impl ReplicationLag {
    /// A lower bound of the age of the oldest entry that a majority lacks. It is zero if no majority responds, because
    /// this replica may no longer lead.
    pub fn at(&mut self, now: Monotonic, status: impl FnOnce() -> GroupStatus) -> Duration {
        let age = now.saturating_sub(self.sampled_at);
        if age < SAMPLE_EVERY {
            return Duration::ZERO;
        }
        let status = status();
        let is_majority = |counts: &dyn Fn(&Progress) -> bool| {
            let others = status.progress.iter().filter(|other| status.voters.contains(&other.replica) && counts(other));
            1 + others.count() >= anabranch_types::majority(status.voters.len())
        };
        if status.term != self.term || is_majority(&|other| other.matched_index >= self.index) {
            *self = ReplicationLag { index: status.last_index, term: status.term, sampled_at: now };
            return Duration::ZERO;
        }
        if is_majority(&Progress::is_responsive) { age } else { Duration::ZERO }
    }
}
