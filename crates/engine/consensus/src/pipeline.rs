//! Decides when waiting calls start a round of their own, such as a log entry or a heartbeat.
//!
//! A round costs the same CPU time whether it carries one call or fifty. Between nearby nodes, calls therefore wait for
//! the round in flight and share the next. Between distant nodes, that wait would add half a round trip on average, so
//! rounds overlap. Only the network counts: more rounds would not help a busy CPU or a slow disk.

use std::time::Duration;

/// Rounds overlap from this round trip on.
const DISTANT: Duration = Duration::from_millis(1);
/// The depth grows by one for each such part of the round trip. This bounds the rounds per second.
const SPACING: Duration = Duration::from_micros(500);
/// At this depth, the average wait is a sixteenth of a round.
const DEPTH_MAX: usize = 8;
/// A burst or a stall would otherwise keep starting rounds.
const ROUNDS_MAX: usize = 2 * DEPTH_MAX;

/// The rounds in flight, and the calls that they carry.
#[derive(Debug, Default)]
pub struct Pipeline {
    rounds: usize,
    calls: usize,
}

impl Pipeline {
    /// Whether `waiting` calls should start a round now, given the network's `round_trip`.
    ///
    /// A round must carry its share of the calls in flight, which spaces the rounds evenly without a timer. With a fixed
    /// number of rounds, the first few calls would use them all, and the others would still wait.
    pub fn is_due(&self, waiting: usize, round_trip: Duration) -> bool {
        if self.rounds == 0 {
            return waiting > 0;
        }
        let depth = (round_trip.as_micros() / SPACING.as_micros()).min(DEPTH_MAX as u128) as usize;
        round_trip >= DISTANT && self.rounds < ROUNDS_MAX && waiting * depth > self.calls
    }

    pub fn begin(&mut self, calls: usize) {
        self.rounds += 1;
        self.calls += calls;
    }

    /// Ends a round that began with this number of `calls`.
    pub fn end(&mut self, calls: usize) {
        self.rounds -= 1;
        self.calls -= calls;
        debug_assert!(self.rounds > 0 || self.calls == 0, "each round ends with the calls that it began with");
    }

    pub fn rounds(&self) -> usize {
        self.rounds
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use std::collections::VecDeque;

    const FAR: Duration = Duration::from_millis(60);

    /// Runs one call per step, with rounds that take `steps`. Returns the average wait in rounds, and the average number
    /// of rounds in flight.
    fn simulate(steps: usize, round_trip: Duration) -> (f64, f64) {
        let mut pipeline = Pipeline::default();
        let mut ends = VecDeque::new();
        let mut waiting = 0;
        let mut waited = 0;
        let mut rounds = 0;
        let total = 50 * steps;
        for now in 0..total {
            if let Some((_, calls)) = ends.pop_front_if(|(end, _)| *end == now) {
                pipeline.end(calls);
            }
            waiting += 1;
            if pipeline.is_due(waiting, round_trip) {
                pipeline.begin(waiting);
                ends.push_back((now + steps, std::mem::take(&mut waiting)));
            }
            assert!(pipeline.rounds() <= ROUNDS_MAX);
            waited += waiting;
            rounds += pipeline.rounds();
        }
        (waited as f64 / (total * steps) as f64, rounds as f64 / total as f64)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default() })]

        #[test]
        fn distant_calls_wait_little_and_share_few_rounds_at_any_rate(steps in prop_oneof![1..30_usize, 1..2_000_usize]) {
            let (wait, rounds) = simulate(steps, FAR);
            prop_assert!(wait < 0.1 && rounds < 10.0, "{wait}, {rounds}");
            let (wait, rounds) = simulate(steps, 2 * DISTANT);
            prop_assert!(wait < 0.2 && rounds < 6.0, "{wait}, {rounds}");
        }

        #[test]
        fn nearby_rounds_never_overlap_however_slow_they_are(steps in 1..2_000_usize, micros in 0..1_000_u64) {
            prop_assert!(simulate(steps, Duration::from_micros(micros)).1 <= 1.0);
        }
    }
}
