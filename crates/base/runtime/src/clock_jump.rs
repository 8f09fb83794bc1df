//! Detects wall clock jumps (D5).
//!
//! The wall clock has jumped if its offset from the monotonic clock changes by more than [`JUMP_TOLERATED`]. It is then
//! distrusted until it is set back or has run steadily for [`SETTLED_AFTER`]. The caller reads the clocks.
//!
//! This cannot determine which wall time is correct, or detect a jump while the node was down. [`crate::Timeline`]
//! limits the harm of both.

use anabranch_types::{Monotonic, Timestamp};
use std::time::Duration;

/// The largest jump that is ignored. Source: D5.
pub const JUMP_TOLERATED: Duration = Duration::from_secs(60);
/// How long a wall clock must run steadily after a jump before it is trusted again.
pub const SETTLED_AFTER: Duration = Duration::from_secs(600);
/// How far a settling clock may drift, to allow for a time daemon's corrections.
pub const DRIFT_TOLERATED: Duration = Duration::from_secs(1);
/// The rate at which the trusted offset follows the observed one. It is twice the maximum slew rate (500 ppm,
/// adjtimex(2)), so slewing is tolerated but small steps still add up to a jump.
const DRIFT_FOLLOWED_MILLIONTHS: u128 = 1_000;

/// How a wall clock moved against the monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Jump {
    /// The clock is ahead by this much.
    Forward(Duration),
    /// The clock is behind by this much.
    Backward(Duration),
}

/// The minimum interval between adjustments of the trusted offset. Each is at least 1 ms, so more frequent ones would
/// exceed the rate.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// Whether the wall clock is trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// The wall clock runs with the monotonic clock.
    Steady,
    /// It jumped and has not settled. Retention must not trim by it.
    Suspended {
        /// Its deviation from the trusted time.
        jump: Jump,
    },
}

/// Watches the difference between the wall clock and the monotonic clock.
#[derive(Debug, Default)]
pub struct ClockJump {
    watch: Option<Watch>,
}

#[derive(Debug)]
struct Watch {
    /// The trusted offset: wall time minus monotonic time, in milliseconds.
    trusted_millis: i128,
    /// The monotonic time of the last adjustment.
    followed_at: Monotonic,
    settling: Option<Settling>,
}

/// A new offset that becomes trusted if it stays steady. `since` is monotonic time.
#[derive(Debug)]
struct Settling {
    difference_millis: i128,
    since: Monotonic,
}

impl ClockJump {
    /// Creates a detector that trusts its first observation.
    pub fn new() -> Self {
        ClockJump::default()
    }

    pub(crate) fn has_observed(&self) -> bool {
        self.watch.is_some()
    }

    /// Evaluates one reading of both clocks. Call it every few seconds or more often, in order of `monotonic`.
    pub fn observe(&mut self, wall: Timestamp, monotonic: Monotonic) -> Trust {
        let difference_millis = i128::from(wall.as_millis()) - monotonic.since_start().as_millis() as i128;
        let watch = self.watch.get_or_insert(Watch {
            trusted_millis: difference_millis,
            followed_at: monotonic,
            settling: None,
        });
        watch.observe(difference_millis, monotonic)
    }
}

impl Watch {
    fn observe(&mut self, difference_millis: i128, monotonic: Monotonic) -> Trust {
        let deviation_millis = difference_millis - self.trusted_millis;
        if deviation_millis.unsigned_abs() <= JUMP_TOLERATED.as_millis() {
            self.settling = None;
            let elapsed = monotonic.saturating_sub(self.followed_at);
            if elapsed >= FOLLOW_EVERY {
                self.followed_at = monotonic;
                self.follow(deviation_millis, elapsed);
            }
            return Trust::Steady;
        }
        if self.has_settled(difference_millis, monotonic) {
            self.settling = None;
            self.trusted_millis = difference_millis;
            return Trust::Steady;
        }
        Trust::Suspended { jump: Jump::of_millis(deviation_millis) }
    }

    /// Moves the trusted offset towards the observed one.
    fn follow(&mut self, deviation_millis: i128, elapsed: Duration) {
        let drift_millis = (elapsed.as_millis() * DRIFT_FOLLOWED_MILLIONTHS).div_ceil(1_000_000) as i128;
        self.trusted_millis += deviation_millis.clamp(-drift_millis, drift_millis);
    }

    /// Whether the new offset has been steady for long enough. Another jump restarts the wait.
    fn has_settled(&mut self, difference_millis: i128, monotonic: Monotonic) -> bool {
        match &self.settling {
            Some(settling)
                if (difference_millis - settling.difference_millis).unsigned_abs() <= DRIFT_TOLERATED.as_millis() =>
            {
                monotonic.saturating_sub(settling.since) >= SETTLED_AFTER
            }
            Some(_) | None => {
                self.settling = Some(Settling { difference_millis, since: monotonic });
                false
            }
        }
    }
}

impl Jump {
    fn of_millis(deviation_millis: i128) -> Self {
        let span = Duration::from_millis(u64::try_from(deviation_millis.unsigned_abs()).unwrap_or(u64::MAX));
        if deviation_millis < 0 { Jump::Backward(span) } else { Jump::Forward(span) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Timestamp = Timestamp::from_millis(1_742_000_000_000);

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// A detector that has seen 100 s of steady time from noon.
    fn steady_watch() -> ClockJump {
        let mut watch = ClockJump::new();
        for second in (0..=100).step_by(10) {
            assert_eq!(watch.observe(NOON.plus(secs(second)), Monotonic::from_secs(second)), Trust::Steady);
        }
        watch
    }

    #[test]
    fn a_jump_of_a_minute_is_ignored_and_a_longer_one_suspends() {
        let mut watch = steady_watch();
        assert_eq!(watch.observe(NOON.plus(secs(160)), Monotonic::from_secs(100)), Trust::Steady);
        let trust = watch.observe(NOON.plus(secs(171)), Monotonic::from_secs(110));
        assert!(matches!(trust, Trust::Suspended { jump: Jump::Forward(_) }), "{trust:?}");
    }

    #[test]
    fn a_jump_backwards_suspends_too() {
        let mut watch = steady_watch();
        let jump = Jump::Backward(secs(3600));
        assert_eq!(
            watch.observe(NOON.plus(secs(110)).minus(secs(3600)), Monotonic::from_secs(110)),
            Trust::Suspended { jump }
        );
    }

    #[test]
    fn small_steps_add_up_to_a_jump() {
        let mut watch = steady_watch();
        assert_eq!(watch.observe(NOON.plus(secs(110 + 50)), Monotonic::from_secs(110)), Trust::Steady);
        let trust = watch.observe(NOON.plus(secs(120 + 100)), Monotonic::from_secs(120));
        assert!(matches!(trust, Trust::Suspended { .. }), "{trust:?}");
    }

    #[test]
    fn slow_drift_is_always_tolerated() {
        let mut watch = ClockJump::new();
        for step in 0..100_000u64 {
            let slewed = Duration::from_millis(step * 10_005);
            assert_eq!(watch.observe(NOON.plus(slewed), Monotonic::from_secs(step * 10)), Trust::Steady);
        }
    }

    #[test]
    fn a_clock_that_is_set_back_is_trusted_at_once() {
        let mut watch = steady_watch();
        assert_ne!(watch.observe(NOON.plus(secs(10_000)), Monotonic::from_secs(110)), Trust::Steady);
        assert_eq!(watch.observe(NOON.plus(secs(120)), Monotonic::from_secs(120)), Trust::Steady);
    }

    #[test]
    fn a_jumped_clock_is_trusted_again_after_it_ran_steadily() {
        let mut watch = steady_watch();
        let ahead = secs(86_400);
        for second in (110..110 + SETTLED_AFTER.as_secs()).step_by(10) {
            let trust = watch.observe(NOON.plus(ahead + secs(second)), Monotonic::from_secs(second));
            assert_eq!(trust, Trust::Suspended { jump: Jump::Forward(ahead) }, "at {second}");
        }
        let settled = secs(110) + SETTLED_AFTER;
        assert_eq!(watch.observe(NOON.plus(ahead + settled), Monotonic::ZERO + settled), Trust::Steady);
    }

    #[test]
    fn a_second_jump_restarts_the_settling_period() {
        let mut watch = steady_watch();
        assert_ne!(watch.observe(NOON.plus(secs(10_000)), Monotonic::from_secs(110)), Trust::Steady);
        assert_ne!(watch.observe(NOON.plus(secs(20_000)), Monotonic::from_secs(700)), Trust::Steady);
        assert_ne!(watch.observe(NOON.plus(secs(20_020)), Monotonic::from_secs(720)), Trust::Steady);
        assert_eq!(watch.observe(NOON.plus(secs(20_600)), Monotonic::from_secs(1300)), Trust::Steady);
    }
}
