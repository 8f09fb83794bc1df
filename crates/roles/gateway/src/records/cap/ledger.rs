//! Decides when a gateway must measure a capped stream again.

use anabranch_types::Monotonic;
use std::time::Duration;

/// An allowance is the cap divided by this, within the next two bounds.
const ALLOWANCE_PARTS: u64 = 100;
const ALLOWANCE_BYTES_MIN: u64 = 256 << 10;
const ALLOWANCE_BYTES_MAX: u64 = 64 << 20;
/// How long a measurement is valid if it is at the cap, or not exact.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long any other measurement is valid. Renewing it only keeps the metric current.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How long the metric shows a measurement.
const METRIC_LIFE: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Accuracy {
    Exact,
    /// Only followers responded for some group.
    Lagging,
    /// A group that may be accepting puts did not respond at all.
    Incomplete,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Measurement {
    pub bytes: u64,
    pub accuracy: Accuracy,
    /// [`Ledger::sent_bytes`] when it began.
    pub sent_before: u64,
    /// The time of its end.
    pub at: Monotonic,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// One put measures, while the others continue.
    Refresh,
    /// Every put waits.
    Measurement,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// All bytes that this gateway has sent to the stream, whatever their outcome.
    pub sent_bytes: u64,
    pub measurements: u64,
    last: Option<Measurement>,
}

fn allowance(cap: u64) -> u64 {
    (cap / ALLOWANCE_PARTS).clamp(ALLOWANCE_BYTES_MIN, ALLOWANCE_BYTES_MAX)
}

impl Ledger {
    pub fn need(&self, cap: u64, now: Monotonic) -> Need {
        let Some(last) = self.last else { return Need::Measurement };
        let age = now.saturating_sub(last.at);
        if last.bytes >= cap {
            return if age < RECHECK_INTERVAL { Need::Nothing } else { Need::Measurement };
        }
        let granted = allowance(cap).min(cap - last.bytes);
        let spent = self.sent_bytes - last.sent_before;
        let life = if last.accuracy == Accuracy::Exact { REFRESH_INTERVAL } else { RECHECK_INTERVAL };
        if spent >= granted {
            Need::Measurement
        } else if spent > granted / 2 || age >= life {
            Need::Refresh
        } else {
            Need::Nothing
        }
    }

    /// An incomplete measurement assumes that everything sent was stored. Otherwise a slow link would lift the cap.
    pub fn record(&mut self, mut new: Measurement) {
        debug_assert!(new.sent_before <= self.sent_bytes, "the sent bytes never fall");
        debug_assert!(self.last.is_none_or(|last| last.sent_before <= new.sent_before), "measurements never overlap");

        if let Some(last) = self.last.filter(|_| new.accuracy == Accuracy::Incomplete) {
            new.bytes = new.bytes.max(last.bytes.saturating_add(new.sent_before - last.sent_before));
        }
        self.last = Some(new);
        self.measurements += 1;
    }

    pub fn stored_bytes(&self) -> u64 {
        self.last.map_or(0, |last| last.bytes)
    }

    pub fn recent_bytes(&self, now: Monotonic) -> Option<u64> {
        self.last.filter(|last| now.saturating_sub(last.at) < METRIC_LIFE).map(|last| last.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const PUT_BYTES_MAX: u64 = 100_000;

    /// The worst case: no time passes, and no early refresh finishes.
    fn put(ledger: &mut Ledger, cap: u64, measured: u64, accuracy: Accuracy, bytes: u64) -> bool {
        let at = Monotonic::ZERO;
        if ledger.need(cap, at) == Need::Measurement {
            ledger.record(Measurement { bytes: measured, accuracy, sent_before: ledger.sent_bytes, at });
        }
        let is_admitted = ledger.stored_bytes() < cap;
        ledger.sent_bytes += if is_admitted { bytes } else { 0 };
        is_admitted
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn a_stream_reaches_its_cap_and_exceeds_it_by_at_most_an_allowance_and_a_put_per_gateway(
            cap in 1..40_000_000_u64,
            puts in prop::collection::vec((0..3_usize, 1..=PUT_BYTES_MAX, prop::bool::weighted(0.01)), 1_000),
        ) {
            let mut gateways: [Ledger; 3] = Default::default();
            let mut stored = 0;
            for (gateway, bytes, restarts) in puts {
                if restarts {
                    gateways[gateway] = Ledger::default();
                }
                if put(&mut gateways[gateway], cap, stored, Accuracy::Exact, bytes) {
                    stored += bytes;
                } else {
                    prop_assert!(stored >= cap);
                }
            }
            prop_assert!(stored <= cap + 3 * (allowance(cap) + PUT_BYTES_MAX));
        }
    }

    #[test]
    fn a_gateway_that_cannot_measure_counts_its_own_puts() {
        let mut ledger = Ledger::default();
        let admitted = (0..100).filter(|_| put(&mut ledger, 10 << 20, 0, Accuracy::Incomplete, 1 << 20)).count();
        assert_eq!(admitted, 10);
        assert_eq!(ledger.need(10 << 20, Monotonic::ZERO + RECHECK_INTERVAL), Need::Measurement);
    }
}
