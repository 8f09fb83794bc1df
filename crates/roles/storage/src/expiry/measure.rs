//! Turns clock readings into the next tick, which decides how far records age (I11). It reads no clock itself.
//!
//! For example, a new leader measures after all wall clocks were set forward by an hour:
//!
//! | reading | value |
//! |---|---|
//! | the trim clock, from the last tick | 1,000 s |
//! | the leader's lap, which began at its restart | 4 s |
//! | another replica's lap, reported 1 s ago | 9 s |
//! | the wall clocks | 4,610 s |
//!
//! The longest lap counts, so the group has run for 9 + 1 = 10 s, and records age by that much. The tick sets the trim
//! clock to 4,610 s. The other 3,600 s become a gap, which expires nothing. The first test below is this example.

use super::stopwatch::Lap;
use anabranch_cluster::AgreedTime;
use anabranch_shard::RunningTick;
use anabranch_types::{Monotonic, Timestamp};
use std::time::Duration;

/// Everything that a tick depends on.
pub(super) struct Readings {
    pub trim_clock: Timestamp,
    /// This replica's lap before it queried the other nodes.
    pub begun: Lap,
    /// Its lap after those queries, which also covers the puts that were applied meanwhile.
    pub current: Lap,
    pub others: Vec<OtherLap>,
    /// The moment of the measurement.
    pub at: Monotonic,
    /// This node's wall time at that moment.
    pub own: Timestamp,
    /// `None` if no majority of nodes has reported its time.
    pub agreed: Option<AgreedTime>,
    /// Whether the group has streams, or is the one that holds the tables.
    pub has_data: bool,
    pub has_future_records: bool,
}

/// Another replica's [`Lap::elapsed`] and [`Lap::reached`], as of the moment `at` of its reply.
pub(super) struct OtherLap {
    pub elapsed: Duration,
    pub reached: Timestamp,
    pub at: Monotonic,
}

/// Returns `None` if this is the group's first tick and no majority has reported its time.
pub(super) fn measure(readings: &Readings) -> Option<RunningTick> {
    let Readings { trim_clock, begun, agreed, has_future_records, .. } = *readings;
    let is_first = begun.ticks == 0;
    let elapsed = readings.longest_lap();
    let reached = if is_first { readings.proven_time()? } else { readings.time_reached(elapsed) };
    let advance = Duration::from_millis(reached.millis_since(trim_clock));
    debug_assert!(is_first || advance <= elapsed, "records age by at most the running time (I11)");

    Some(RunningTick {
        now: agreed.map_or(reached.max(trim_clock), |agreed| agreed.now),
        after: begun.ticks,
        elapsed,
        advance,
        stepped: agreed.map(|agreed| agreed.stepped).unwrap_or_default(),
        has_future_records,
        confirmed: None,
    })
}

impl Readings {
    /// The running time since the last tick. A replica that has restarted has measured only a part of it.
    fn longest_lap(&self) -> Duration {
        let others = self.others.iter().map(|other| other.elapsed + self.age_of(other));
        others.fold(self.begun.elapsed(self.at), Duration::max)
    }

    /// The time to which the trim clock moves without a gap.
    fn time_reached(&self, elapsed: Duration) -> Timestamp {
        let others = self.others.iter().map(|other| other.reached.plus(self.age_of(other)));
        let furthest = others.fold(self.current.reached(self.trim_clock, self.at), Timestamp::max);
        // This node's clock is a limit too, because it has dated the puts that the others have not seen.
        furthest.min(self.trim_clock.plus(elapsed)).min(self.own)
    }

    /// Replaces [`Self::time_reached`] for the first tick, which has no earlier tick to count from.
    fn proven_time(&self) -> Option<Timestamp> {
        // An empty group does not advance. All its time is then a gap, which can shrink if the clocks were ahead.
        Some(self.agreed?.proven.filter(|_| self.has_data).unwrap_or(self.trim_clock))
    }

    fn age_of(&self, other: &OtherLap) -> Duration {
        self.at.saturating_sub(other.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    fn example() -> Readings {
        let lap = Lap { ticks: 7, since: Monotonic::from_secs(100), is_exact: false, slowest_put: None };
        let other = OtherLap { elapsed: Duration::from_secs(9), reached: time(1_009), at: Monotonic::from_secs(103) };
        Readings {
            trim_clock: time(1_000),
            begun: lap,
            current: lap,
            others: vec![other],
            at: Monotonic::from_secs(104),
            own: time(4_610),
            agreed: Some(AgreedTime {
                now: time(4_610),
                stepped: Duration::from_secs(3_600),
                proven: Some(time(1_005)),
            }),
            has_data: true,
            has_future_records: false,
        }
    }

    #[test]
    fn records_age_by_the_longest_lap_and_not_by_a_jump_of_the_clocks() {
        let expected = RunningTick {
            now: time(4_610),
            after: 7,
            elapsed: Duration::from_secs(10),
            advance: Duration::from_secs(10),
            stepped: Duration::from_secs(3_600),
            has_future_records: false,
            confirmed: None,
        };
        assert_eq!(measure(&example()), Some(expected));
    }

    #[test]
    fn a_tick_advances_no_further_than_a_clock_that_dates_records() {
        let slow_leader = Readings { own: time(1_003), ..example() };
        assert_eq!(measure(&slow_leader).unwrap().advance, Duration::from_secs(3));

        let mut slow_put = Readings { others: Vec::new(), ..example() };
        slow_put.current.slowest_put = Some((time(1_000), Monotonic::from_secs(103)));
        assert_eq!(measure(&slow_put).unwrap().advance, Duration::from_secs(1));
    }

    #[test]
    fn without_a_majority_the_clock_follows_the_running_time() {
        assert_eq!(measure(&Readings { agreed: None, ..example() }).unwrap().now, time(1_010));
    }

    #[test]
    fn the_first_tick_needs_a_majority_and_advances_only_a_group_with_data() {
        let lap = Lap { ticks: 0, ..example().begun };
        let first = || Readings { begun: lap, current: lap, others: Vec::new(), ..example() };
        assert_eq!(measure(&first()).unwrap().advance, Duration::from_secs(5));
        assert_eq!(measure(&Readings { has_data: false, ..first() }).unwrap().advance, Duration::ZERO);
        assert_eq!(measure(&Readings { agreed: None, ..first() }), None);
    }
}
