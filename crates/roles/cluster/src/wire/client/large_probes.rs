//! Decides when a path gets a large probe, and what the results mean. It sends nothing and reads no clock.
//!
//! A wrong MTU drops only large packets. Heartbeats and ordinary probes pass, while entries and records never arrive.
//! Each large probe needs a connection of its own, so they are rare until something suggests such a fault.

use crate::vitals::LargePackets;
use anabranch_types::Monotonic;
use std::time::Duration;

/// More than a jumbo frame, in each direction.
pub(super) const PADDING_BYTES: usize = 16 << 10;
/// Finds the fault on an idle path, before the first large put does.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(300);
/// The interval while any path is in doubt. It renews a pass before that expires, because a node withdraws only if the
/// paths between the others are known to work.
const DOUBT_INTERVAL: Duration = Duration::from_secs(2);
/// This many results in a row show that large packets are lost, or pass again.
const RESULTS_IN_A_ROW: u32 = 3;
/// On a slower path, the handshakes alone can use up a probe's time.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);

/// The large probes of one path.
#[derive(Default)]
pub(super) struct LargeProbes {
    state: LargePackets,
    /// The results in a row that speak against `state`.
    contrary: u32,
    probed_at: Option<Monotonic>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Arrived,
    TimedOut,
    /// An error is no sign of lost packets. The certificate may have expired, for example.
    Failed,
}

impl LargeProbes {
    pub fn state(&self) -> LargePackets {
        self.state
    }

    pub fn is_due(&self, is_any_path_in_doubt: bool, now: Monotonic) -> bool {
        let interval = if is_any_path_in_doubt { DOUBT_INTERVAL } else { ROUTINE_INTERVAL };
        matches!(self.state, LargePackets::Doubtful | LargePackets::Lost)
            || self.probed_at.is_none_or(|probed_at| now >= probed_at + interval)
    }

    /// `round_trip` is that of the small probe just before.
    pub fn record(&mut self, outcome: Outcome, round_trip: Duration, now: Monotonic) {
        self.probed_at = Some(now);
        let is_lost = outcome == Outcome::TimedOut && round_trip <= ROUND_TRIP_MAX;
        (self.state, self.contrary) = match (self.state, outcome) {
            (LargePackets::Lost, Outcome::TimedOut) => (LargePackets::Lost, 0),
            (LargePackets::Lost, _) if self.contrary + 1 < RESULTS_IN_A_ROW => (LargePackets::Lost, self.contrary + 1),
            (_, Outcome::Arrived) => (LargePackets::Pass, 0),
            _ if is_lost && self.contrary + 1 == RESULTS_IN_A_ROW => (LargePackets::Lost, 0),
            _ if is_lost => (LargePackets::Doubtful, self.contrary + 1),
            _ => (LargePackets::Untested, 0),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a` arrives, `t` times out, `s` times out on a slow path, and `f` fails.
    fn states(outcomes: &str) -> String {
        let mut probes = LargeProbes::default();
        let state_after = |letter| {
            let (outcome, millis) = match letter {
                'a' => (Outcome::Arrived, 1),
                't' => (Outcome::TimedOut, 1),
                's' => (Outcome::TimedOut, 400),
                _ => (Outcome::Failed, 1),
            };
            probes.record(outcome, Duration::from_millis(millis), Monotonic::ZERO);
            format!("{:?}", probes.state()).remove(0)
        };
        outcomes.chars().map(state_after).collect()
    }

    #[test]
    fn three_results_in_a_row_change_the_verdict() {
        assert_eq!(states("attattt"), "PDDPDDL");
        assert_eq!(states("tttaataaa"), "DDLLLLLLP");
    }

    #[test]
    fn a_slow_path_or_an_error_is_no_loss() {
        assert_eq!(states("ttstsss"), "DDUDUUU");
        assert_eq!(states("ffftttfff"), "UUUDDLLLU");
    }

    #[test]
    fn a_healthy_path_is_probed_rarely_unless_another_is_in_doubt() {
        let mut probes = LargeProbes::default();
        assert!(probes.is_due(false, Monotonic::ZERO));
        probes.record(Outcome::Arrived, Duration::ZERO, Monotonic::ZERO);

        let later = Monotonic::ZERO + DOUBT_INTERVAL;
        assert_eq!([false, true].map(|is_in_doubt| probes.is_due(is_in_doubt, later)), [false, true]);
        assert!(probes.is_due(false, Monotonic::ZERO + ROUTINE_INTERVAL));
    }
}
