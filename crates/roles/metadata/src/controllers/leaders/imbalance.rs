//! Delays the transfers that even out traffic, so that a burst moves no leader.

use std::time::Duration;

/// How long traffic must stay uneven before leaders move. It is also the least time between two such moves.
const LASTING: Duration = Duration::from_secs(30);

/// Tracks since when the nodes' traffic has been uneven.
#[derive(Debug, Default)]
pub(super) struct Imbalance {
    since: Option<Duration>,
}

impl Imbalance {
    /// Records whether the traffic is uneven at the monotonic time `now`. Returns whether to move leaders now.
    pub fn is_due(&mut self, is_uneven: bool, now: Duration) -> bool {
        let since = self.since.unwrap_or(now);
        let is_due = is_uneven && now >= since + LASTING;
        self.since = (is_uneven && !is_due).then_some(since);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_imbalance_moves_leaders() {
        let mut imbalance = Imbalance::default();
        let due = (0..140).filter(|second| imbalance.is_due(*second != 20, Duration::from_secs(*second)));
        assert_eq!(due.collect::<Vec<u64>>(), [51, 82, 113]);
    }
}
