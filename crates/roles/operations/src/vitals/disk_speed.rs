//! Decides whether this node's disk is so much slower than the others that the node should not lead.

use anabranch_types::Monotonic;
use anabranch_walog::Counters;
use std::collections::VecDeque;
use std::time::Duration;

/// All of this many samples must be slow. Other nodes report the median of theirs, which rises three samples earlier,
/// so disks that slow down together do not count.
const SAMPLES: usize = 7;
/// An idle log gives no samples. Older ones say nothing about the disk.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(300);
/// A slow disk takes this many times as long as the median of the others, and at least [`SLOW_MIN`].
const SLOW_FACTOR: u32 = 5;
const SLOW_MIN: Duration = Duration::from_millis(100);
/// How long a slow disk must be fast again. It doubles with each relapse, because a disk may be slow only while its
/// node leads.
const PROBATION_MIN: Duration = Duration::from_secs(30);
const PROBATION_MAX: Duration = Duration::from_secs(960);

#[derive(Default)]
pub(super) struct DiskSpeed {
    counters: Counters,
    /// The time and the mean latency of each observation with syncs, newest first.
    samples: VecDeque<(Monotonic, Duration)>,
    is_slow: bool,
    /// When the disk was last seen to be slow.
    slow_at: Monotonic,
    probation: Duration,
}

impl DiskSpeed {
    pub fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// The median of the samples, if there are enough.
    pub fn latency(&self) -> Option<Duration> {
        let latencies = self.samples.iter().map(|(_, latency)| *latency);
        median(latencies.collect()).filter(|_| self.samples.len() > SAMPLES / 2)
    }

    /// Records the log's `counters` and the latencies of the `others` at `now`. Logs each change.
    pub fn observe(&mut self, counters: Counters, others: Vec<Duration>, now: Monotonic) {
        let before = std::mem::replace(&mut self.counters, counters);
        let syncs = u32::try_from(counters.syncs - before.syncs).unwrap_or(u32::MAX);
        if let Some(mean) = (counters.sync_time - before.sync_time).checked_div(syncs) {
            self.samples.push_front((now, mean));
            self.samples.truncate(SAMPLES);
        }
        self.samples.retain(|(at, _)| now < *at + SAMPLE_AGE_MAX);
        let limit = median(others).map_or(Duration::MAX, |usual| usual.saturating_mul(SLOW_FACTOR).max(SLOW_MIN));
        if self.is_slow {
            if self.latency().is_some_and(|latency| latency > limit / 2) {
                self.slow_at = now;
            } else if now >= self.slow_at + self.probation {
                self.is_slow = false;
                tracing::info!("the disk is no longer slower than the others; this node may lead again");
            }
        } else if self.samples.iter().filter(|(_, latency)| *latency > limit).count() == SAMPLES {
            let is_relapse = now < self.slow_at + self.probation + PROBATION_MAX;
            let doubled = if is_relapse { self.probation * 2 } else { Duration::ZERO };
            self.probation = doubled.clamp(PROBATION_MIN, PROBATION_MAX);
            self.is_slow = true;
            self.slow_at = now;
            let sync = self.latency().unwrap_or_default();
            tracing::warn!(?sync, "the disk is much slower than those of other nodes; this node should not lead");
        }
    }
}

/// Of two values the larger counts: with two slow disks of three, no leader commits faster.
fn median(mut values: Vec<Duration>) -> Option<Duration> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// Runs three disks for ten minutes, and returns the seconds at which the state of the first changed. `millis` gets
    /// the second and that state, and gives each disk's latency, or 0 for no sync.
    fn changes(millis: impl Fn(u64, bool) -> [u64; 3]) -> Vec<u64> {
        let mut disks: [DiskSpeed; 3] = Default::default();
        let has_changed = |second: &u64| {
            let was_slow = disks[0].is_slow();
            let reported = disks.each_ref().map(DiskSpeed::latency);
            for (index, millis) in millis(*second, was_slow).into_iter().enumerate() {
                let mut counters = disks[index].counters;
                counters.syncs += millis.min(1);
                counters.sync_time += Duration::from_millis(millis);
                let others = [1, 2].into_iter().filter_map(|step| reported[(index + step) % 3]).collect();
                disks[index].observe(counters, others, Monotonic::from_secs(*second));
            }
            disks[0].is_slow() != was_slow
        };
        (0..600).filter(has_changed).collect()
    }

    #[test]
    fn one_slow_disk_is_found_in_seven_seconds_and_cleared_after_its_probation() {
        assert_eq!(changes(|second, _| [if (10..100).contains(&second) { 400 } else { 2 }, 2, 2]), [16, 132]);
    }

    #[test]
    fn a_spike_a_small_difference_and_a_slow_majority_do_not_count() {
        assert!(changes(|second, _| [if second % 20 < 5 { 900 } else { 2 }, 2, 2]).is_empty());
        for millis in [[90, 1, 1], [400, 100, 100], [400, 400, 2], [400, 0, 0]] {
            assert!(changes(|_, _| millis).is_empty(), "{millis:?}");
        }
    }

    #[test]
    fn a_disk_near_the_limit_does_not_flap() {
        assert_eq!(changes(|second, _| [if second % 100 < 10 { 110 } else { 70 }, 2, 2]), [6]);
    }

    #[test]
    fn a_disk_that_is_slow_only_while_it_leads_waits_twice_as_long_each_time() {
        let changes = changes(|_, is_slow| [if is_slow { 2 } else { 400 }, 2, 2]);
        let waits: Vec<u64> = changes.as_chunks().0.iter().map(|[begun, ended]| ended - begun).collect();
        assert_eq!(waits, [33, 63, 123, 243]);
    }

    #[test]
    fn an_idle_disk_stays_slow_until_its_samples_expire() {
        assert_eq!(changes(|second, _| if second < 10 { [400, 2, 2] } else { [0; 3] }), [6, 335]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 32, ..ProptestConfig::default() })]

        #[test]
        fn disks_that_change_together_are_never_slow(powers in prop::collection::vec(0..12_u32, 61), lead in 0..3_u64) {
            let at = |second: u64| 1 << powers[second as usize / 10];
            prop_assert!(changes(|second, _| [at(second + lead), at(second), at(second)]).is_empty());
        }
    }
}
