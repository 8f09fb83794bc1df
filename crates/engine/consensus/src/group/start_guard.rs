//! Keeps a replica out of elections for a short time after a restart (D1).
//!
//! A leader's lease relies on each follower not voting for `election_max` after it responded. openraft forgets on
//! restart when it last heard from the leader, so the replica assumes that this was just before it started. Leadership
//! transfers are exempt.

use std::time::Duration;
use tokio::time::Instant;

/// When the replica may take part in elections.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartGuard {
    until: Option<Instant>,
}

impl StartGuard {
    /// For a replica that may have responded to a leader before its restart. `lease` is the longest that a leader
    /// relies on a response.
    pub(crate) fn after_restart(lease: Duration) -> Self {
        StartGuard { until: Some(Instant::now() + lease) }
    }

    /// For a replica that has never voted, and so has never responded to a leader.
    pub(crate) fn none() -> Self {
        StartGuard { until: None }
    }

    /// The remaining time, if any.
    pub(crate) fn left(self) -> Option<Duration> {
        let left = self.until?.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }

    /// Waits until the replica may take part in elections. Cancel-safe.
    pub(crate) async fn passed(self) {
        if let Some(until) = self.until {
            tokio::time::sleep_until(until).await;
        }
    }
}
