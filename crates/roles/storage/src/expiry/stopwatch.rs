//! Measures a replica's running time since its last tick. Followers measure too, so a failover loses none.

use anabranch_runtime::Clock;
use anabranch_types::{Monotonic, Timestamp};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Holds the current [`Lap`]. Callers must keep the state locked while they pass its number of ticks, or an outdated
/// number could restart a newer lap.
#[derive(Default)]
pub(crate) struct Stopwatch {
    clock: OnceLock<Arc<dyn Clock>>,
    lap: Mutex<Option<Lap>>,
    log_full_since: Mutex<Option<Monotonic>>,
    /// Held from a measurement until its tick is applied, because the group would reject a second tick.
    pub turn: tokio::sync::Mutex<()>,
}

/// The running time that this replica has measured since the group's last tick.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lap {
    /// The number of the tick that began the lap.
    pub ticks: u64,
    /// The start of the lap. It is never before that tick was measured, so no time counts twice.
    pub since: Monotonic,
    /// Whether `since` is that measurement, because this replica proposed the tick.
    pub is_exact: bool,
    /// The arrival time of the put that the slowest clock has dated, and the moment at which that put was applied.
    pub(super) slowest_put: Option<(Timestamp, Monotonic)>,
}

impl Lap {
    /// The time at `at` on the slowest clock that has dated a record in this lap.
    fn slowest_clock(&self, at: Monotonic) -> Option<Timestamp> {
        self.slowest_put.map(|(arrival, applied)| arrival.plus(at.saturating_sub(applied)))
    }

    /// The time to which this lap has moved `trim_clock` at the moment `at`. It stops at the slowest clock that has
    /// dated a record, or that record would age by time from before its put.
    pub fn reached(&self, trim_clock: Timestamp, at: Monotonic) -> Timestamp {
        let time = trim_clock.plus(self.elapsed(at));
        self.slowest_clock(at).map_or(time, |slowest| slowest.min(time))
    }

    /// In whole milliseconds, like a tick.
    pub fn elapsed(&self, at: Monotonic) -> Duration {
        Duration::from_millis(at.saturating_sub(self.since).as_millis() as u64)
    }
}

impl Stopwatch {
    /// A state machine that is only replayed has no clock, and measures nothing.
    pub fn start(&self, clock: &Arc<dyn Clock>, ticks: u64) {
        self.clock.get_or_init(|| Arc::clone(clock));
        self.observe(ticks, None);
    }

    /// Lets the child of a split continue its parent's lap.
    pub fn continue_from(&self, parent: &Stopwatch) {
        if let Some(clock) = parent.clock.get() {
            self.clock.get_or_init(|| Arc::clone(clock));
            *self.lap.lock() = *parent.lap.lock();
        }
    }

    /// A snapshot may hold puts that the lap has not seen.
    pub fn restart(&self, ticks: u64) {
        *self.lap.lock() = None;
        self.observe(ticks, None);
    }

    /// Notes the earliest `arrival` of the records that were just applied. Returns the current lap.
    pub fn observe(&self, ticks: u64, arrival: Option<Timestamp>) -> Option<Lap> {
        let now = self.clock.get()?.monotonic();
        let mut known = self.lap.lock();
        known.take_if(|lap| lap.ticks != ticks);
        let lap = known.get_or_insert(Lap { ticks, since: now, is_exact: false, slowest_put: None });
        if let Some(arrival) = arrival.filter(|arrival| lap.slowest_clock(now).is_none_or(|time| *arrival < time)) {
            lap.slowest_put = Some((arrival, now));
        }
        Some(*lap)
    }

    /// Notes whether the log is full `now`. Returns how long it has been full without interruption.
    pub fn log_full_for(&self, is_full: bool, now: Monotonic) -> Duration {
        let mut since = self.log_full_since.lock();
        *since = is_full.then(|| since.unwrap_or(now));
        since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    /// Starts the lap of this replica's own tick at its measurement, so that the time of its commit counts too.
    pub fn backdate(&self, ticks: u64, since: Monotonic) {
        if let Some(lap) = self.lap.lock().as_mut().filter(|lap| lap.ticks == ticks) {
            debug_assert!(since <= lap.since, "a tick is measured before it is applied");
            lap.since = since;
            lap.is_exact = true;
        }
    }
}
