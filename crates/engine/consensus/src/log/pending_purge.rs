//! Bounds how long a lagging follower can delay a purge.
//!
//! openraft does not purge entries that it is still sending to a follower, and it keeps sending while the follower
//! responds. A follower that is slower than its group would fill the leader's log and so block all puts on the node. A
//! log under pressure therefore waits for a limited time and then ends the follower's stream. openraft then purges and
//! sends a snapshot (D3).

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The purge that was requested from openraft and is not done yet. Clones share the state.
#[derive(Debug, Clone)]
pub(crate) struct PendingPurge {
    wait_max: Duration,
    /// How many entries openraft keeps in its automatic purge after each flush.
    kept_entries: u64,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The last index to purge, and the time of the first request.
    requested: Option<(u64, Instant)>,
    /// Replication stops for followers whose matched index is below this.
    abandon_below: Option<u64>,
}

impl PendingPurge {
    /// A log under pressure waits up to `wait_max` for followers.
    pub(crate) fn new(wait_max: Duration, kept_entries: u64) -> Self {
        PendingPurge { wait_max, kept_entries, state: Arc::default() }
    }

    /// Returns the index up to which openraft should purge now. `purged` is the last purged index. `wanted` is the last
    /// flushed index, or `None` if no purge is needed.
    ///
    /// The target of a pending purge does not follow `wanted`, since a later index would postpone the purge. It
    /// advances only with openraft's automatic target, below which openraft never purges.
    pub(crate) fn request(&self, purged: Option<u64>, wanted: Option<u64>, is_under_pressure: bool) -> Option<u64> {
        let mut state = self.state.lock();
        let waiting = state.requested.filter(|(upto, _)| purged < Some(*upto));
        state.requested = wanted.map(|flushed| match waiting {
            Some((upto, since)) => (upto.max(flushed.saturating_sub(self.kept_entries)), since),
            None => (flushed, Instant::now()),
        });
        let upto = state.requested.map(|(upto, _)| upto);
        let is_overdue =
            is_under_pressure && state.requested.is_some_and(|(_, since)| since.elapsed() >= self.wait_max);
        state.abandon_below = upto.filter(|_| is_overdue);
        upto
    }

    /// Whether to stop waiting for a follower that has the entries up to `matched`.
    pub(crate) fn abandons(&self, matched: Option<u64>) -> bool {
        matched < self.state.lock().abandon_below
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_purge_is_repeated_until_done_and_only_a_log_under_pressure_abandons_followers() {
        let purge = PendingPurge::new(Duration::from_secs(10), 100);
        assert_eq!(purge.request(None, Some(5), true), Some(5));
        assert_eq!(purge.request(Some(2), Some(9), true), Some(5), "a later index would postpone the purge");
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(purge.request(Some(2), Some(9), false), Some(5));
        assert!(!purge.abandons(Some(1)), "the log is not under pressure");
        assert_eq!(purge.request(Some(2), Some(9), true), Some(5));
        assert!(
            purge.abandons(Some(4)) && !purge.abandons(Some(5)),
            "only followers below the purge index are abandoned"
        );
        assert_eq!(purge.request(Some(5), Some(9), true), Some(9));
        assert!(!purge.abandons(Some(1)), "the log has been purged");
        assert_eq!(purge.request(Some(5), None, false), None, "no purge is needed");
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_behind_the_automatic_purge_target_is_abandoned() {
        let purge = PendingPurge::new(Duration::from_secs(10), 100);
        assert_eq!(purge.request(None, Some(50), true), Some(50));
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(purge.request(None, Some(200), true), Some(100), "a flush has advanced the automatic target");
        assert!(!purge.abandons(Some(60)), "the wait is not over");
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(purge.request(None, Some(300), true), Some(200));
        assert!(purge.abandons(Some(60)) && !purge.abandons(Some(200)));
        assert_eq!(purge.request(Some(200), Some(300), true), Some(300));
        assert!(!purge.abandons(Some(60)), "the next purge restarts the wait");
    }
}
