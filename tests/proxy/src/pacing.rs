//! Computes when a chunk arrives, from its send time and the link's pace.

use crate::link::Pace;
use tokio::time::Instant;

/// One direction of one connection.
#[derive(Debug)]
pub struct Pacing {
    /// The arrival time of the latest chunk. Later chunks never arrive earlier.
    last: Instant,
    random: u64,
}

impl Pacing {
    /// Starts at `now`. Equal seeds give equal jitter.
    pub fn new(now: Instant, seed: u64) -> Self {
        Pacing { last: now, random: seed }
    }

    /// Returns when a chunk that leaves at `now` arrives.
    pub fn arrival(&mut self, now: Instant, pace: Pace) -> Instant {
        let jitter = pace.jitter.mul_f64(self.draw());
        self.last = self.last.max(now + pace.delay + jitter);
        self.last
    }

    /// Between 0 and 1. Source: SplitMix64 by Sebastiano Vigna, in the public domain.
    fn draw(&mut self) -> f64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 31;
        (mixed >> 11) as f64 / (1_u64 << 53) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn a_delay_is_the_same_for_all_chunks() {
        let now = Instant::now();
        let mut pacing = Pacing::new(now, 1);
        let delayed = Pace { delay: 10 * MS, ..Pace::default() };
        assert_eq!(pacing.arrival(now, delayed), now + 10 * MS);
        assert_eq!(pacing.arrival(now + MS, delayed), now + 11 * MS);
    }

    #[tokio::test(start_paused = true)]
    async fn jitter_stays_in_its_bounds_and_never_reorders() {
        let now = Instant::now();
        let mut pacing = Pacing::new(now, 7);
        let pace = Pace { delay: 5 * MS, jitter: 20 * MS, ..Pace::default() };
        let (mut last, mut latest) = (now, now);
        for _ in 0..1000 {
            let arrival = pacing.arrival(now, pace);
            assert!(arrival >= last && arrival >= now + 5 * MS && arrival <= now + 25 * MS);
            (last, latest) = (arrival, latest.max(arrival));
        }
        assert!(latest > now + 20 * MS, "a thousand draws come near the bound");
    }

    #[tokio::test(start_paused = true)]
    async fn removing_a_delay_does_not_reorder_chunks() {
        let now = Instant::now();
        let mut pacing = Pacing::new(now, 1);
        pacing.arrival(now, Pace { delay: 50 * MS, ..Pace::default() });
        assert_eq!(pacing.arrival(now, Pace::default()), now + 50 * MS);
    }
}
