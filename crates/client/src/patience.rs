//! Tells a bad path from a slow one, by trying another.
//!
//! A path that loses many packets shows signs of life, but delivers almost nothing. So does a proxy whose node is frozen.
//! A call therefore leaves its node after a short silence. If the next call is silent for as long, the link is slow, and
//! leaving again would only repeat the transfer.

use std::time::Duration;
use tokio::time::Instant;

/// Long enough to connect again, and to reach the message that was slow.
const PATIENT_TIME: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Patience {
    until: Option<Instant>,
}

impl Patience {
    /// Whether a wait that began at `since` may outlast the short limit.
    pub fn covers(&self, since: Instant) -> bool {
        self.until.is_some_and(|until| since < until)
    }

    /// Notes the end of a wait, whatever its outcome.
    pub fn note_wait(&mut self, since: Instant, short_limit: Duration) {
        let now = Instant::now();
        if now - since >= short_limit {
            self.until = Some(now + PATIENT_TIME);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_waits_soon_after_a_long_one_are_patient() {
        let mut patience = Patience::default();
        let mut covered = Vec::new();
        for seconds in [1, 12, 2, 600, 5, 5, 5, 1] {
            let since = Instant::now();
            covered.push(patience.covers(since));
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            patience.note_wait(since, Duration::from_secs(12));
        }
        assert_eq!(covered, [false, false, true, true, true, true, true, false]);
    }
}
