//! Decides when a node's time follows its wall clock.
//!
//! Timestamps outlive a jump. A future arrival time delays expiry, and a future request time makes later requests look
//! old (D5). So a jump is ignored until the clock has settled, unless it repairs a clock that was already suspect.

use crate::{Clock, ClockJump, ExpiryDelay, GAP_TOLERATED, JUMP_TOLERATED, Jump, PROVEN_AFTER, Timeline, Trust};
use anabranch_types::{Monotonic, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use std::time::Duration;

/// The source of timestamps, shared by all components of a node.
#[derive(Debug, Default)]
pub struct TrustedWall(Mutex<Reading>);

/// Durations are monotonic times.
#[derive(Debug, Default)]
struct Reading {
    jumps: ClockJump,
    timeline: Timeline,
    /// The last reading of both clocks.
    wall: Timestamp,
    monotonic: Monotonic,
    /// Set while the clock has been behind the stored time since the start.
    behind_since: Option<Monotonic>,
    expects_sleep: bool,
}

impl TrustedWall {
    /// Creates an instance that trusts its first reading, unless [`TrustedWall::resume`] is called.
    pub fn new() -> Self {
        TrustedWall::default()
    }

    /// Treats every forward jump as a shutdown: timestamps follow it at once, and deletion is delayed. No clock can
    /// tell a jump from a sleep, because even `CLOCK_BOOTTIME` may stop in a paused virtual machine.
    pub fn expect_sleep(&self) {
        self.0.lock().expects_sleep = true;
    }

    /// Whether this is a development node, which hides records from new readers by its own clock.
    pub fn expects_sleep(&self) -> bool {
        self.0.lock().expects_sleep
    }

    /// Continues the timeline of the node's previous process.
    pub fn resume(&self, clock: &dyn Clock, stored: Timeline) {
        let mut reading = self.read(clock);
        reading.timeline = stored;
        if reading.timeline.has_passed(reading.wall) {
            let proven = reading.timeline.proven();
            reading.timeline.step_to(proven);
            reading.timeline.expected = Some(proven);
            reading.behind_since = Some(reading.monotonic);
        } else {
            reading.follow_clock();
        }
    }

    /// The wall clock's time if it is trusted. Otherwise the last trusted time plus the monotonic time since.
    pub fn now(&self, clock: &dyn Clock) -> Timestamp {
        self.read(clock).timeline.now
    }

    /// [`TrustedWall::now`], and the gaps in it.
    pub fn now_and_delay(&self, clock: &dyn Clock) -> (Timestamp, ExpiryDelay) {
        let reading = self.read(clock);
        (reading.timeline.now, reading.timeline.delay())
    }

    /// The timeline to store for [`TrustedWall::resume`].
    pub fn timeline(&self, clock: &dyn Clock) -> Timeline {
        let reading = self.read(clock);
        let mut timeline = reading.timeline.clone();
        // The next process must not mistake a jump that has not settled for a shutdown.
        if reading.wall > timeline.now {
            timeline.expected = Some(timeline.now);
        }
        timeline
    }

    /// Ends the delays whose wait is over. `retention` is the longest of any stream.
    pub fn release(&self, clock: &dyn Clock, retention: Duration) {
        self.read(clock).timeline.release(retention);
    }

    /// Takes an operator's word that the clock is right. A jump that has not settled becomes a correction.
    pub fn accept(&self, clock: &dyn Clock) {
        let mut reading = self.read(clock);
        reading.timeline.expected = Some(reading.timeline.now);
        reading.follow_clock();
        reading.timeline.expected = None;
    }

    /// Notes that a running node is `span` behind this one. That much of the gaps was then no shutdown of the cluster,
    /// as when clocks are corrected in a rolling restart.
    pub fn note_peer_behind(&self, clock: &dyn Clock, span: Duration) {
        self.read(clock).timeline.count_as_step(span);
    }

    /// Forgets the gaps of shutdowns. A correction stays, because new records from before it look old.
    pub fn confirm_shutdowns(&self, clock: &dyn Clock) {
        self.read(clock).timeline.gaps.retain(|gap| gap.is_correction);
    }

    fn read(&self, clock: &dyn Clock) -> MutexGuard<'_, Reading> {
        let mut reading = self.0.lock();
        // Read both under the lock, because observations must be in order.
        reading.observe(clock.wall(), clock.monotonic());
        reading
    }
}

impl Reading {
    fn observe(&mut self, wall: Timestamp, monotonic: Monotonic) {
        // Round the readings and not their difference, or frequent calls would stop the time.
        let elapsed = Duration::from_millis(
            monotonic.since_start().as_millis().saturating_sub(self.monotonic.since_start().as_millis()) as u64,
        );
        self.timeline.now = if self.jumps.has_observed() { self.timeline.now.plus(elapsed) } else { wall };
        self.timeline.gaps.iter_mut().for_each(|gap| gap.age += elapsed);
        self.wall = wall;
        self.monotonic = monotonic;
        if let Some(since) = self.behind_since {
            if !self.timeline.has_passed(wall) || monotonic >= since + PROVEN_AFTER {
                self.follow_clock();
            }
            return;
        }
        if self.expects_sleep && wall > self.timeline.now.plus(JUMP_TOLERATED) {
            self.follow_clock();
            return;
        }
        match self.jumps.observe(wall, monotonic) {
            Trust::Steady if wall > self.timeline.now.plus(GAP_TOLERATED) => {
                self.timeline.expected = Some(self.timeline.now);
                self.timeline.step_to(wall);
            }
            Trust::Steady if wall.plus(JUMP_TOLERATED) < self.timeline.now => self.timeline.step_to(wall),
            Trust::Steady => self.timeline.now = wall,
            // The clock has returned into a gap, so it was ahead.
            Trust::Suspended { jump: Jump::Backward(_) } if wall.plus(GAP_TOLERATED) < self.timeline.now => {
                if !self.timeline.has_passed(wall) {
                    self.follow_clock();
                }
            }
            Trust::Suspended { .. } => {}
        }
    }

    fn follow_clock(&mut self) {
        self.timeline.step_to(self.wall);
        if self.behind_since.take().is_some() {
            self.timeline.expected.take_if(|expected| *expected <= self.wall);
        }
        self.jumps = ClockJump::new();
        self.jumps.observe(self.wall, self.monotonic);
    }
}

#[cfg(test)]
mod tests;
