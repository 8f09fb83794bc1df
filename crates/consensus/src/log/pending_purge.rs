//! A purge that waits for a follower.
//!
//! openraft purges nothing while it sends a follower entries that are to go, and it sends them for as
//! long as the follower answers. One that writes slower than its group would fill the leader's log, which
//! ends all puts of the node. So a crowded log waits for a while only: then the stream of such a follower
//! breaks off, after which openraft purges, and sends it a snapshot (D3).

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// What a replica has asked openraft to purge. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct PendingPurge {
    wait_max: Duration,
    /// What openraft keeps when it purges by itself, after each flush.
    kept_entries: u64,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The last entry that is to go, and since when.
    requested: Option<(u64, Instant)>,
    /// A follower that lacks this entry is sent no more of them.
    abandon_below: Option<u64>,
}

impl PendingPurge {
    /// A crowded log waits for `wait_max`. `kept_entries` is what openraft keeps.
    pub(crate) fn new(wait_max: Duration, kept_entries: u64) -> Self {
        PendingPurge { wait_max, kept_entries, state: Arc::default() }
    }

    /// Up to where openraft is to be asked to purge now. `purged` is the last entry that is gone, `wanted`
    /// the last that is flushed and may go; none while there is room for all. While a purge waits it is asked
    /// for again at each look: every flush sets openraft back to what it purges by itself, and a later one would
    /// only put it off. It moves on only with what openraft purges by itself: nothing less is ever purged.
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

    /// Whether the log waits no more for a follower that has the entries up to `matched`.
    pub(crate) fn abandons(&self, matched: Option<u64>) -> bool {
        matched < self.state.lock().abandon_below
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_purge_is_asked_for_until_it_is_done_and_only_a_crowded_log_gives_followers_up() {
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
    async fn a_follower_that_passes_the_purge_but_not_what_openraft_purges_since_is_given_up() {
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
