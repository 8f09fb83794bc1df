//! A time on a process's monotonic clock.

use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// A reading of the monotonic clock, such as a deadline. Unlike [`std::time::Instant`], tests can construct it.
///
/// It means nothing to another process, so send or store the [`Duration`] between two readings instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Monotonic(Duration);

impl Monotonic {
    /// When the clock started.
    pub const ZERO: Monotonic = Monotonic(Duration::ZERO);
    /// A time that never comes.
    pub const MAX: Monotonic = Monotonic(Duration::MAX);

    pub const fn from_secs(seconds: u64) -> Self {
        Monotonic(Duration::from_secs(seconds))
    }

    pub const fn from_millis(millis: u64) -> Self {
        Monotonic(Duration::from_millis(millis))
    }

    pub const fn from_micros(micros: u64) -> Self {
        Monotonic(Duration::from_micros(micros))
    }

    /// How long the clock had been running.
    pub const fn since_start(self) -> Duration {
        self.0
    }

    /// The span from `earlier` to this time, or zero if `earlier` is later.
    pub const fn saturating_sub(self, earlier: Monotonic) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// The span from `earlier` to this time, or `None` if `earlier` is later.
    pub const fn checked_sub(self, earlier: Monotonic) -> Option<Duration> {
        self.0.checked_sub(earlier.0)
    }

    /// Adds `span`, saturating at [`Monotonic::MAX`].
    pub const fn plus(self, span: Duration) -> Monotonic {
        Monotonic(self.0.saturating_add(span))
    }

    /// Subtracts `span`, saturating at [`Monotonic::ZERO`].
    pub const fn minus(self, span: Duration) -> Monotonic {
        Monotonic(self.0.saturating_sub(span))
    }
}

impl Add<Duration> for Monotonic {
    type Output = Monotonic;

    fn add(self, span: Duration) -> Monotonic {
        Monotonic(self.0 + span)
    }
}

impl AddAssign<Duration> for Monotonic {
    fn add_assign(&mut self, span: Duration) {
        self.0 += span;
    }
}

impl Sub for Monotonic {
    type Output = Duration;

    /// Panics if `earlier` is later.
    fn sub(self, earlier: Monotonic) -> Duration {
        self.0 - earlier.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_span_between_two_times_is_never_negative() {
        let earlier = Monotonic::from_millis(500);
        let later = earlier + SECOND;
        assert_eq!(later - earlier, SECOND);
        assert_eq!((later.saturating_sub(earlier), later.checked_sub(earlier)), (SECOND, Some(SECOND)));
        assert_eq!((earlier.saturating_sub(later), earlier.checked_sub(later)), (Duration::ZERO, None));
    }

    #[test]
    fn moving_a_time_stops_at_both_ends_of_the_clock() {
        assert_eq!(Monotonic::from_millis(500).minus(SECOND), Monotonic::ZERO);
        assert_eq!(Monotonic::from_secs(1).plus(Duration::MAX), Monotonic::MAX);
    }
}
