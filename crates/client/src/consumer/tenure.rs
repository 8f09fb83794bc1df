//! How far a worker can trust its leases without a message from the server.

use std::time::Duration;
use tokio::time::Instant;

/// The times of one membership.
#[derive(Debug)]
pub(super) struct Tenure {
    pub lease_time: Duration,
    /// When the last successful renewal was sent.
    renewed_at: Instant,
    /// When the session last waited for space in a queue.
    held_up_at: Option<Instant>,
}

impl Tenure {
    pub fn new(lease_time: Duration) -> Self {
        Tenure { lease_time, renewed_at: Instant::now(), held_up_at: None }
    }

    pub fn ends_at(&self) -> Instant {
        self.renewed_at + self.lease_time
    }

    pub fn has_lapsed(&self) -> bool {
        Instant::now() >= self.ends_at()
    }

    /// Counts from `sent_at`, because the server's lease time began no earlier. A lapse is final, because a lease that
    /// has seen it has stopped.
    pub fn renew(&mut self, sent_at: Instant, lease_time: Duration) {
        if !self.has_lapsed() {
            self.renewed_at = sent_at;
            self.lease_time = lease_time;
        }
    }

    /// Notes that the session has stopped reading events, because a queue is full.
    pub fn hold_up(&mut self) {
        self.held_up_at = Some(Instant::now());
    }

    /// Whether a grant or a revocation may have waited behind unread records.
    pub fn are_events_late(&self) -> bool {
        self.held_up_at.is_some_and(|at| at.elapsed() < self.lease_time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn a_renewal_counts_from_its_sending_and_cannot_undo_a_lapse() {
        let second = Duration::from_secs(1);
        let mut tenure = Tenure::new(10 * second);
        advance(9 * second).await;
        tenure.renew(Instant::now() - second, 10 * second);
        advance(8 * second).await;
        assert!(!tenure.has_lapsed());

        advance(second).await;
        tenure.renew(Instant::now() - second, 10 * second);
        assert!(tenure.has_lapsed());
    }
}
