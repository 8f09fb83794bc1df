//! Tells a bad path from a slow one, by trying another.
//!
//! A path that loses many packets shows signs of life, but delivers almost nothing. So does a proxy whose node is frozen.
//! A call therefore leaves its node after a short silence. If the next call is silent for as long, the link is slow, and
//! leaving again would only repeat the transfer. docs/reference/timeouts.md states these timers for all clients.

use crate::connection::Identity;
use anabranch_runtime::transfer_time;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a patient wait may be, and for how long after a late one the waits are patient.
pub(crate) const PATIENT_TIME: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Patience {
    until: Option<Instant>,
}

impl Patience {
    /// Whether a wait that began at `since` may outlast the short limit.
    pub fn covers(&self, since: Instant) -> bool {
        self.until.is_some_and(|until| since < until)
    }

    /// Notes that the wait which began at `since` is late, and returns whether it may continue.
    pub fn excuses(&mut self, since: Instant, longest: Duration) -> bool {
        let is_patient = self.covers(since);
        self.note_late();
        is_patient && since.elapsed() < longest
    }

    pub fn note_late(&mut self) {
        self.until = Some(Instant::now() + PATIENT_TIME);
    }
}

/// Returns `None` if `limit` passes while the connection receives less than half of the minimum rate, unless `excuses`
/// accepts the start of the wait.
pub(crate) async fn unless_late<T>(
    connection: &Identity,
    limit: Duration,
    mut excuses: impl FnMut(Instant) -> bool,
    wait: impl Future<Output = T>,
) -> Option<T> {
    let since = Instant::now();
    let mut wait = pin!(wait);
    loop {
        let received_before = connection.received_bytes();
        if let Ok(output) = timeout(limit, &mut wait).await {
            return Some(output);
        }
        let earned = transfer_time(connection.received_bytes().wrapping_sub(received_before));
        if earned < limit / 2 && !excuses(since) {
            return None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_wait_is_excused_only_soon_after_another_and_within_its_limit() {
        let mut patience = Patience::default();
        let mut excused = Vec::new();
        for (pause_seconds, wait_seconds) in [(0, 5), (1, 5), (29, 59), (1, 60), (1, 5), (30, 5)] {
            tokio::time::sleep(Duration::from_secs(pause_seconds)).await;
            let since = Instant::now();
            tokio::time::sleep(Duration::from_secs(wait_seconds)).await;
            excused.push(patience.excuses(since, Duration::from_secs(60)));
        }
        assert_eq!(excused, [false, true, true, false, true, false]);
    }
}
