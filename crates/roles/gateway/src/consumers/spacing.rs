//! Spaces the polls of the feeds while a node is busy, so that an event holds the records of several puts.
//!
//! An event costs about the same whether it has one small record or twenty.

use anabranch_runtime::MOMENT;
use anabranch_types::Monotonic;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The interval grows while the worker threads run for more than this part of the time.
const BUSY_PERCENT: u128 = 40;
/// It shrinks below this part.
const QUIET_PERCENT: u128 = 25;
/// Above this part, puts and reads queue anyway, so the interval grows beyond [`BUSY_INTERVAL_MAX`].
const SATURATED_PERCENT: u128 = 85;
/// Such an interval shrinks below this part.
const RELIEVED_PERCENT: u128 = 65;
/// Fewer events cost too little to be worth a delay, however busy the node is.
const EVENTS_PER_SECOND_MIN: u128 = 500;
/// The bytes of a larger event cost more than the event itself.
const SMALL_EVENT_BYTES: u128 = 32 << 10;
const INTERVAL_MIN: Duration = Duration::from_millis(3);
const BUSY_INTERVAL_MAX: Duration = Duration::from_millis(48);
const SATURATED_INTERVAL_MAX: Duration = Duration::from_millis(384);

#[derive(Default)]
pub(crate) struct Spacing(Mutex<Window>);

#[derive(Default)]
struct Window {
    begun: Monotonic,
    /// The result of [`worker_time`] at that time.
    worked: Duration,
    events: u128,
    bytes: u128,
    interval: Duration,
}

/// The means of a window.
struct Load {
    busy_percent: u128,
    events_per_second: u128,
    event_bytes: u128,
}

impl Spacing {
    /// Counts the events of a feed's reply, and returns the earliest time of its next poll. That is a multiple of the
    /// interval, so that the events of all feeds share their packets.
    pub(super) fn next_poll_at(&self, now: Monotonic, events: u64, bytes: u64) -> Monotonic {
        if events == 0 { now } else { self.0.lock().count(now, events, bytes, worker_time) }
    }
}

impl Window {
    fn count(&mut self, at: Monotonic, events: u64, bytes: u64, measure: impl FnOnce() -> Duration) -> Monotonic {
        self.events += u128::from(events);
        self.bytes += u128::from(bytes);
        let elapsed = at.saturating_sub(self.begun);
        if elapsed >= MOMENT {
            let worked = measure();
            let load = Load {
                busy_percent: worked.saturating_sub(self.worked).as_millis() * 100 / elapsed.as_millis(),
                events_per_second: self.events * 1_000 / elapsed.as_millis(),
                event_bytes: self.bytes / self.events,
            };
            *self = Window { begun: at, worked, events: 0, bytes: 0, interval: adjusted(self.interval, &load) };
        }

        let passed = at.since_start().as_nanos() % self.interval.as_nanos().max(1);
        at + (self.interval - Duration::from_nanos_u128(passed))
    }
}

fn adjusted(interval: Duration, load: &Load) -> Duration {
    let Load { busy_percent, events_per_second, event_bytes } = *load;
    let has_many_small = events_per_second > EVENTS_PER_SECOND_MIN && event_bytes < SMALL_EVENT_BYTES;
    if busy_percent > SATURATED_PERCENT && has_many_small {
        return (interval * 2).clamp(INTERVAL_MIN, SATURATED_INTERVAL_MAX);
    }
    // A long interval itself leaves few events.
    if interval > BUSY_INTERVAL_MAX && events_per_second >= EVENTS_PER_SECOND_MIN / 4 {
        let is_useful = busy_percent >= RELIEVED_PERCENT && event_bytes < 2 * SMALL_EVENT_BYTES;
        return if is_useful { interval } else { interval / 2 };
    }

    if busy_percent > BUSY_PERCENT && events_per_second > 2 * EVENTS_PER_SECOND_MIN {
        (interval * 2).clamp(INTERVAL_MIN, BUSY_INTERVAL_MAX)
    } else if events_per_second < EVENTS_PER_SECOND_MIN {
        Duration::ZERO
    } else if busy_percent >= QUIET_PERCENT {
        interval
    } else if interval > INTERVAL_MIN {
        interval / 2
    } else {
        Duration::ZERO
    }
}

/// The mean time that the worker threads have run so far. A simulation has none, so it sees no real time.
fn worker_time() -> Duration {
    let runtime = Handle::current();
    if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
        return Duration::ZERO;
    }
    let metrics = runtime.metrics();
    let workers = metrics.num_workers();
    (0..workers).map(|worker| metrics.worker_total_busy_duration(worker)).sum::<Duration>() / workers as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Node {
        window: Window,
        now: Monotonic,
        worked: Duration,
    }

    impl Node {
        /// Runs a load for four seconds, and returns the interval at its end.
        fn run(&mut self, busy_percent: u32, per_second: u32, event_bytes: u64) -> Duration {
            let step = Duration::from_secs(1) / per_second;
            for _ in 0..4 * per_second {
                self.now += step;
                self.worked += step * busy_percent / 100;
                let next = self.window.count(self.now, 1, event_bytes, || self.worked);
                let interval = self.window.interval;
                assert!(next - self.now <= interval);
                assert_eq!(next.since_start().as_nanos() % interval.as_nanos().max(1), 0, "feeds wake together");
            }
            self.window.interval
        }
    }

    #[test]
    fn reads_wait_only_while_the_node_is_busy_and_has_many_events() {
        let mut node = Node::default();
        assert_eq!(node.run(30, 10_000, 1_000), Duration::ZERO);
        assert_eq!(node.run(80, 10_000, 1_000), BUSY_INTERVAL_MAX);
        assert_eq!(node.run(30, 10_000, 1_000), BUSY_INTERVAL_MAX);
        assert_eq!(node.run(10, 10_000, 1_000), Duration::ZERO);
        assert_eq!(node.run(80, 10_000, 1_000), BUSY_INTERVAL_MAX);
        assert_eq!(node.run(100, 100, 1_000), Duration::ZERO);
    }

    #[test]
    fn reads_wait_longer_only_while_the_node_is_saturated_with_small_events() {
        let mut node = Node::default();
        assert_eq!(node.run(95, 2_000, 50_000), BUSY_INTERVAL_MAX);
        assert_eq!(node.run(95, 2_000, 5_000), SATURATED_INTERVAL_MAX);
        assert_eq!(node.run(70, 250, 40_000), SATURATED_INTERVAL_MAX, "the interval has caused this load");
        assert_eq!(node.run(50, 2_000, 5_000), BUSY_INTERVAL_MAX);
        assert_eq!(node.run(95, 2_000, 5_000), SATURATED_INTERVAL_MAX);
        assert_eq!(node.run(95, 2_000, 100_000), BUSY_INTERVAL_MAX);
    }

    #[test]
    fn the_first_event_after_a_pause_causes_no_wait() {
        let mut node = Node::default();
        assert_eq!(node.run(95, 2_000, 5_000), SATURATED_INTERVAL_MAX);
        let later = node.now + Duration::from_secs(10);
        assert_eq!(node.window.count(later, 1, 5_000, || node.worked), later);
    }
}
