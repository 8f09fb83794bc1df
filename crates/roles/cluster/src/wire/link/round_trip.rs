//! The round trip to one node. Both links to it share these measurements.

use std::time::Duration;
use tokio::time::Instant;

/// Responses that arrive together are one sample of the recent ones.
const SAMPLE_EVERY: Duration = Duration::from_millis(40);
/// The waits for a busy CPU can be steady too, but are then shorter than this.
const STEADY_MIN: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(in crate::wire) struct RoundTrip {
    /// The round trip of the last ping that had no entries ahead of it. It includes the queues that other traffic
    /// causes.
    pub last_ping: Duration,
    fastest: Duration,
    /// `fastest` belongs to the present connections.
    is_current: bool,
    recent: [Duration; 3],
    sampled_at: Option<Instant>,
}

impl RoundTrip {
    /// The round trip of the network alone. This is the fastest sample, because busy CPUs and queues only add delay.
    /// Only a long and steady delay raises it, since that shows that the path has changed.
    pub fn floor(&self) -> Duration {
        let mut recent = self.recent;
        recent.sort_unstable();
        let [least, _, most] = recent;
        let is_steady = least >= STEADY_MIN && most - least <= least / 8;
        if is_steady { least } else { self.fastest }
    }

    /// A new connection may take another path. The earlier measurement stands until the next one, because timeouts
    /// that count on it would otherwise shrink whenever one of the two links connects.
    pub fn reconnect(&mut self) {
        self.is_current = false;
    }

    /// Records the response to a ping or request.
    pub fn observe(&mut self, sent_at: Instant) {
        let now = Instant::now();
        let took = now - sent_at;
        self.fastest = if self.is_current { self.fastest.min(took) } else { took };
        self.is_current = true;
        if self.sampled_at.is_none_or(|sampled_at| now - sampled_at >= SAMPLE_EVERY) {
            self.recent = [self.recent[1], self.recent[2], took];
            self.sampled_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    /// The floor in microseconds after a burst of responses for each of `micros`.
    async fn floor_after(round_trip: &mut RoundTrip, micros: &[u64]) -> u128 {
        for took in micros {
            advance(SAMPLE_EVERY).await;
            let sent_at = Instant::now();
            advance(Duration::from_micros(*took)).await;
            (0..100).for_each(|_| round_trip.observe(sent_at));
        }
        round_trip.floor().as_micros()
    }

    #[tokio::test(start_paused = true)]
    async fn the_floor_follows_the_network_and_not_a_busy_node() {
        let round_trip = &mut RoundTrip::default();
        assert_eq!(floor_after(round_trip, &[5_000, 100]).await, 100);
        for overloaded in [4_000, 4_000, 4_000, 90_000, 300_000, 120_000].repeat(100) {
            assert_eq!(floor_after(round_trip, &[overloaded]).await, 100);
        }
        assert_eq!(floor_after(round_trip, &[61_000, 60_000, 64_000]).await, 60_000, "the path has changed");
        assert_eq!(floor_after(round_trip, &[300]).await, 100);
        round_trip.reconnect();
        assert_eq!(floor_after(round_trip, &[]).await, 100);
        assert_eq!(floor_after(round_trip, &[9_000, 2_000, 5_000]).await, 2_000);
    }
}
