//! The wall clock and the monotonic clock.
//!
//! Records and users see wall time. Timers, leases and budgets use only monotonic time. [`crate::ClockJump`] decides
//! whether the wall clock can be trusted.

use anabranch_types::{Monotonic, Timestamp};
use parking_lot::Mutex;
use std::fmt;
use std::time::{Duration, Instant, SystemTime};

/// A source of time (D12).
pub trait Clock: Send + Sync + fmt::Debug {
    /// The time of day. An operator or a time daemon may move it in either direction.
    fn wall(&self) -> Timestamp;

    /// Zero at the start of the node. It never moves backwards, ignores wall clock jumps, and pauses while the
    /// machine is suspended.
    fn monotonic(&self) -> Monotonic;
}

#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
}

impl SystemClock {
    /// A clock whose monotonic time starts now.
    pub fn new() -> Self {
        SystemClock { started: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock::new()
    }
}

impl Clock for SystemClock {
    /// A date before 1970 reads as the epoch.
    fn wall(&self) -> Timestamp {
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Timestamp::EPOCH.plus(since_epoch)
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::ZERO + self.started.elapsed()
    }
}

/// Follows the async runtime's time, so that the clock and sleeps agree when that time is paused or simulated.
#[derive(Debug)]
pub struct SimulatedClock {
    started: tokio::time::Instant,
    /// Wall time at monotonic zero; moved by [`SimulatedClock::set_wall`].
    wall_at_start_millis: Mutex<i128>,
}

impl SimulatedClock {
    /// Creates a clock at monotonic zero and wall time `wall`. Call it inside the runtime that it should follow.
    pub fn starting_at(wall: Timestamp) -> Self {
        SimulatedClock {
            started: tokio::time::Instant::now(),
            wall_at_start_millis: Mutex::new(i128::from(wall.as_millis())),
        }
    }

    /// Sets the wall clock without changing monotonic time.
    pub fn set_wall(&self, wall: Timestamp) {
        let elapsed_millis = self.monotonic().since_start().as_millis() as i128;
        *self.wall_at_start_millis.lock() = i128::from(wall.as_millis()) - elapsed_millis;
    }
}

impl Clock for SimulatedClock {
    fn wall(&self) -> Timestamp {
        let elapsed_millis = self.monotonic().since_start().as_millis() as i128;
        let millis = (*self.wall_at_start_millis.lock() + elapsed_millis).max(0);
        Timestamp::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::ZERO + self.started.elapsed()
    }
}

#[derive(Debug)]
pub struct ManualClock {
    /// Wall and monotonic time.
    now: Mutex<(Timestamp, Monotonic)>,
}

impl ManualClock {
    /// A clock that shows `wall` and monotonic zero.
    pub fn starting_at(wall: Timestamp) -> Self {
        ManualClock { now: Mutex::new((wall, Monotonic::ZERO)) }
    }

    pub fn advance(&self, span: Duration) {
        let mut now = self.now.lock();
        now.0 = now.0.plus(span);
        now.1 += span;
    }

    /// Sets the wall clock without changing monotonic time.
    pub fn set_wall(&self, wall: Timestamp) {
        self.now.lock().0 = wall;
    }

    /// Sets monotonic time without changing the wall clock.
    ///
    /// # Panics
    /// If that would move monotonic time backwards.
    pub fn set_monotonic(&self, monotonic: Monotonic) {
        let mut now = self.now.lock();
        assert!(monotonic >= now.1, "monotonic time moves from {:?} back to {monotonic:?}", now.1);
        now.1 = monotonic;
    }
}

impl Clock for ManualClock {
    fn wall(&self) -> Timestamp {
        self.now.lock().0
    }

    fn monotonic(&self) -> Monotonic {
        self.now.lock().1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Timestamp = Timestamp::from_millis(1_742_000_000_000);

    #[test]
    fn the_manual_wall_clock_jumps_without_moving_monotonic_time() {
        let clock = ManualClock::starting_at(NOON);
        clock.advance(Duration::from_secs(3));
        clock.set_wall(Timestamp::EPOCH);
        assert_eq!((clock.wall(), clock.monotonic()), (Timestamp::EPOCH, Monotonic::from_secs(3)));
    }

    #[test]
    fn manual_monotonic_time_moves_without_the_wall_clock() {
        let clock = ManualClock::starting_at(NOON);
        clock.set_monotonic(Monotonic::from_secs(9));
        assert_eq!((clock.wall(), clock.monotonic()), (NOON, Monotonic::from_secs(9)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_simulated_clock_follows_sleeps_of_the_runtime() {
        let clock = SimulatedClock::starting_at(NOON);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(clock.monotonic(), Monotonic::from_secs(60));
        assert_eq!(clock.wall(), NOON.plus(Duration::from_secs(60)));
        clock.set_wall(NOON);
        assert_eq!((clock.wall(), clock.monotonic()), (NOON, Monotonic::from_secs(60)));
    }

    #[test]
    fn the_system_clock_shows_this_century_and_never_moves_back() {
        let clock = SystemClock::new();
        let earlier = clock.monotonic();
        assert!(clock.wall() > Timestamp::from_millis(1_700_000_000_000));
        assert!(clock.monotonic() >= earlier);
    }
}
