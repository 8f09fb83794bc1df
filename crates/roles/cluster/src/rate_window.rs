//! Sizes the bytes in flight on a path by its measured rate.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The bytes that a path carries within a target delay. More would only wait in its queues.
#[derive(Debug, Clone)]
pub struct RateWindow {
    bytes: usize,
    range: RangeInclusive<usize>,
}

impl RateWindow {
    /// A window that starts at `bytes` and stays within `range`.
    pub const fn new(bytes: usize, range: RangeInclusive<usize>) -> Self {
        RateWindow { bytes, range }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that `bytes`, which were in flight together, `took` this long.
    ///
    /// A transfer within `target` never shrinks the window, because it may have been too small to fill the path.
    pub fn observe(&mut self, bytes: usize, took: Duration, target: Duration) {
        let fitting = bytes as u128 * target.as_micros() / took.as_micros().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        let wanted = if took > target { fitting } else { fitting.max(self.bytes) };
        self.bytes = wanted.clamp(*self.range.start(), *self.range.end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const TARGET: Duration = Duration::from_secs(1);

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

        #[test]
        fn a_full_window_converges_on_the_target_delay(
            start in 1_000..1_usize << 30,
            bytes_per_second in 1e5..1e9,
            round_trip in 0.0..0.5,
        ) {
            let mut window = RateWindow::new(start, 1_000..=usize::MAX);
            let took = |bytes: usize| Duration::from_secs_f64(round_trip + bytes as f64 / bytes_per_second);
            for _ in 0..30 {
                window.observe(window.bytes(), took(window.bytes()), TARGET);
            }
            prop_assert!(took(window.bytes()).abs_diff(TARGET) < TARGET / 100);
        }
    }

    #[test]
    fn only_a_late_transfer_shrinks_the_window() {
        let mut window = RateWindow::new(500, 100..=1_000);
        window.observe(1, TARGET, TARGET);
        assert_eq!(window.bytes(), 500);
        window.observe(1, 2 * TARGET, TARGET);
        assert_eq!(window.bytes(), 100);
    }
}
