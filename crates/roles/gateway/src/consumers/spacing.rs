//! Spaces the reads at the tip while a gateway delivers many events, so that an event holds the records of several puts.
//!
//! An event costs about the same whether it has one small record or twenty.

use anabranch_types::Monotonic;
use parking_lot::Mutex;
use std::time::Duration;

/// The gateway is busy above this rate of events for each worker thread.
const BUSY_EVENTS_PER_SECOND: u128 = 2_000;
/// The interval changes at most this often.
const WINDOW: Duration = Duration::from_millis(250);
const INTERVAL_MIN: Duration = Duration::from_millis(3);
const INTERVAL_MAX: Duration = Duration::from_millis(48);

#[derive(Default)]
pub(crate) struct Spacing(Mutex<Window>);

#[derive(Default)]
struct Window {
    begun: Monotonic,
    events: u128,
    interval: Duration,
}

impl Spacing {
    /// Counts an event that has reached the tip, and returns the earliest time of its reader's next read. That is a
    /// multiple of the interval, so that readers share their reads and their frames between nodes.
    pub(super) fn next_read_at(&self, now: Monotonic) -> Monotonic {
        let mut window = self.0.lock();
        window.events += 1;
        let elapsed = now.saturating_sub(window.begun);
        if elapsed >= WINDOW {
            let workers = tokio::runtime::Handle::current().metrics().num_workers() as u128;
            let rate = window.events * 1_000 / elapsed.as_millis() / workers;
            *window = Window { begun: now, events: 0, interval: adjusted(window.interval, rate) };
        }

        let passed = now.since_start().as_nanos() % window.interval.as_nanos().max(1);
        now + (window.interval - Duration::from_nanos_u128(passed))
    }
}

/// Half the interval at most doubles the rate, so a steady load has a steady interval.
fn adjusted(interval: Duration, events_per_second: u128) -> Duration {
    if events_per_second > BUSY_EVENTS_PER_SECOND {
        (interval * 2).clamp(INTERVAL_MIN, INTERVAL_MAX)
    } else if events_per_second > BUSY_EVENTS_PER_SECOND / 2 {
        interval
    } else if events_per_second > BUSY_EVENTS_PER_SECOND / 16 && interval > INTERVAL_MIN {
        interval / 2
    } else {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reads_wait_only_while_the_gateway_is_busy() {
        let spacing = Spacing::default();
        let longest_wait = |seconds: std::ops::Range<u64>, per_second: u64| {
            let events = seconds.start * per_second..seconds.end * per_second;
            let times = events.map(|nth| Monotonic::from_micros(nth * 1_000_000 / per_second));
            times.map(|now| spacing.next_read_at(now) - now).max()
        };
        assert_eq!(longest_wait(0..3, 1_900), Some(Duration::ZERO));
        assert_eq!(longest_wait(3..6, 10_000), Some(INTERVAL_MAX));
        assert!(longest_wait(6..8, 500) <= Some(INTERVAL_MAX));
        assert_eq!(longest_wait(8..9, 500), Some(Duration::ZERO));
    }
}
