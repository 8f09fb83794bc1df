//! Spaces the reads at the tip while a node is busy, so that an event holds the records of several puts.
//!
//! An event costs about the same whether it has one small record or twenty.

use anabranch_types::Monotonic;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The interval grows while the worker threads run for more than this part of the time.
const BUSY_PERCENT: u128 = 40;
/// It shrinks below this part.
const QUIET_PERCENT: u128 = 25;
/// Fewer events cost too little to be worth a delay, however busy the node is.
const EVENTS_PER_SECOND_MIN: u128 = 500;
/// The interval changes at most this often.
const WINDOW: Duration = Duration::from_millis(250);
const INTERVAL_MIN: Duration = Duration::from_millis(3);
const INTERVAL_MAX: Duration = Duration::from_millis(48);

#[derive(Default)]
pub(crate) struct Spacing(Mutex<Window>);

#[derive(Default)]
struct Window {
    begun: Monotonic,
    /// The result of [`worker_time`] at that time.
    worked: Duration,
    events: u128,
    interval: Duration,
}

impl Spacing {
    /// Counts an event that has reached the tip, and returns the earliest time of its reader's next read. That is a
    /// multiple of the interval, so that readers share their reads and their frames between nodes.
    pub(super) fn next_read_at(&self, read_at: Monotonic) -> Monotonic {
        self.0.lock().count(read_at, worker_time)
    }
}

impl Window {
    fn count(&mut self, at: Monotonic, measure: impl FnOnce() -> Duration) -> Monotonic {
        self.events += 1;
        let elapsed = at.saturating_sub(self.begun);
        if elapsed >= WINDOW {
            let worked = measure();
            let percent = worked.saturating_sub(self.worked).as_millis() * 100 / elapsed.as_millis();
            let interval = adjusted(self.interval, percent, self.events * 1_000 / elapsed.as_millis());
            *self = Window { begun: at, worked, events: 0, interval };
        }

        let passed = at.since_start().as_nanos() % self.interval.as_nanos().max(1);
        at + (self.interval - Duration::from_nanos_u128(passed))
    }
}

fn adjusted(interval: Duration, busy_percent: u128, events_per_second: u128) -> Duration {
    if busy_percent > BUSY_PERCENT && events_per_second > 2 * EVENTS_PER_SECOND_MIN {
        (interval * 2).clamp(INTERVAL_MIN, INTERVAL_MAX)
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

    #[test]
    fn reads_wait_only_while_the_node_is_busy_and_has_many_events() {
        let mut window = Window::default();
        let mut now = Monotonic::ZERO;
        let mut worked = Duration::ZERO;
        // Each load lasts three seconds, and only the last one counts.
        let mut longest_wait = |busy_percent: u32, per_second: u32| {
            let step = Duration::from_secs(1) / per_second;
            let mut longest = Duration::ZERO;
            for nth in 0..3 * per_second {
                now += step;
                worked += step * busy_percent / 100;
                let wait = window.count(now, || worked) - now;
                if nth >= 2 * per_second {
                    longest = longest.max(wait);
                }
            }
            longest
        };
        assert_eq!(longest_wait(30, 10_000), Duration::ZERO);
        assert_eq!(longest_wait(90, 10_000), INTERVAL_MAX);
        assert_eq!(longest_wait(30, 10_000), INTERVAL_MAX);
        assert_eq!(longest_wait(10, 10_000), Duration::ZERO);
        assert_eq!(longest_wait(90, 10_000), INTERVAL_MAX);
        assert_eq!(longest_wait(90, 100), Duration::ZERO);
    }
}
