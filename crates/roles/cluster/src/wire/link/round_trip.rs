//! The round trip to one node. Both links to it share these measurements.

use std::time::Duration;
use tokio::time::Instant;

/// A slower sample raises the floor by the difference, divided by this.
const RISE_DIVISOR: u32 = 64;
/// The samples of one busy moment raise the floor only once.
const RISE_EVERY: Duration = Duration::from_millis(40);

#[derive(Default)]
pub(in crate::wire) struct RoundTrip {
    /// That of the last ping that followed no entries. The link without entries thus measures the queues that other
    /// traffic causes.
    pub last_ping: Duration,
    floor: Duration,
    rose_at: Option<Instant>,
}

impl RoundTrip {
    /// The network's own part. Busy CPUs and queues only add to a sample, so it falls at once and rises slowly.
    pub fn floor(&self) -> Duration {
        self.floor
    }

    /// Records the response to a ping or request.
    pub fn observe(&mut self, sent_at: Instant) {
        let now = Instant::now();
        let took = now - sent_at;
        if took <= self.floor {
            self.floor = took;
        } else if self.rose_at.is_none_or(|rose_at| now - rose_at >= RISE_EVERY) {
            self.floor += (took - self.floor) / RISE_DIVISOR;
            self.rose_at = Some(now);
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
            advance(RISE_EVERY).await;
            let sent_at = Instant::now();
            advance(Duration::from_micros(*took)).await;
            (0..100).for_each(|_| round_trip.observe(sent_at));
        }
        round_trip.floor().as_micros()
    }

    #[tokio::test(start_paused = true)]
    async fn the_floor_follows_the_network_and_not_a_busy_node() {
        let round_trip = &mut RoundTrip::default();
        for _ in 0..20 {
            assert!(floor_after(round_trip, &[100, 4_000, 9_000, 2_000, 20_000, 3_000, 5_000]).await < 1_000);
        }
        assert!(floor_after(round_trip, &[2_000; 200]).await > 1_900);
        assert_eq!(floor_after(round_trip, &[100]).await, 100);
    }
}
