//! A node's time, and the parts of it that the node did not see pass (D5).
//!
//! A long shutdown looks like a clock that is ahead. Both leave a gap, into which a corrected clock may return at once.
//! These gaps also delay expiry, until the cluster's feature level lets each group count its own running time.

use crate::JUMP_TOLERATED;
use anabranch_types::Timestamp;
use std::time::Duration;

/// The longest gap that counts at once. It covers an ordinary reboot.
pub const GAP_TOLERATED: Duration = Duration::from_secs(300);
/// The uptime after which an unexpected clock is taken to be right.
pub const PROVEN_AFTER: Duration = Duration::from_secs(24 * 3600);

/// A forward step of the node's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    pub length: Duration,
    /// The uptime since the step.
    pub age: Duration,
    /// The time before the step may have been wrong, so its records may be younger than their timestamps.
    pub is_correction: bool,
}

/// What a node stores about its time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline {
    /// The time that is stamped on records.
    pub now: Timestamp,
    /// Set if `now` is suspected of being behind. The next step that reaches this time is a correction.
    pub expected: Option<Timestamp>,
    /// Oldest first.
    pub gaps: Vec<Gap>,
}

/// The sums of a node's gaps.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExpiryDelay {
    /// All gaps.
    pub deletion: Duration,
    /// The corrections among them.
    pub stepped: Duration,
}

impl Timeline {
    /// Further gaps extend the newest one.
    pub const GAPS_MAX: usize = 16;

    /// A timeline that is proven up to `now`.
    pub fn at(now: Timestamp) -> Self {
        Timeline { now, ..Timeline::default() }
    }

    pub(crate) fn delay(&self) -> ExpiryDelay {
        let corrections = || self.gaps.iter().filter(|gap| gap.is_correction);
        ExpiryDelay {
            deletion: self.gaps.iter().map(|gap| gap.length).sum(),
            stepped: corrections().map(|gap| gap.length).sum(),
        }
    }

    /// The time without the gaps of the last day of uptime.
    pub fn proven(&self) -> Timestamp {
        self.now.minus(self.gaps.iter().filter(|gap| gap.age < PROVEN_AFTER).map(|gap| gap.length).sum())
    }

    /// Whether `wall` shows a time that has provably passed.
    pub(crate) fn has_passed(&self, wall: Timestamp) -> bool {
        wall.plus(JUMP_TOLERATED) < self.proven()
    }

    /// Follows a step of the clock in either direction.
    pub(crate) fn step_to(&mut self, wall: Timestamp) {
        let forward = Duration::from_millis(wall.millis_since(self.now));
        let backward = Duration::from_millis(self.now.millis_since(wall));
        if backward > GAP_TOLERATED {
            let left = if self.has_passed(wall) { self.proven() } else { self.now };
            self.expected = Some(self.expected.map_or(left, |expected| expected.min(left)));
        }
        if forward > GAP_TOLERATED {
            let is_correction = self.expected.take_if(|expected| *expected <= wall).is_some();
            self.add(Gap { length: forward, age: Duration::ZERO, is_correction });
        }
        shorten(self.gaps.iter_mut().rev(), backward);
        self.gaps.retain(|gap| gap.length > GAP_TOLERATED);
        self.now = wall;
    }

    fn add(&mut self, mut gap: Gap) {
        if self.gaps.len() >= Timeline::GAPS_MAX
            && let Some(newest) = self.gaps.pop()
        {
            gap.length += newest.length;
            gap.age = gap.age.min(newest.age);
            gap.is_correction |= newest.is_correction;
        }
        self.gaps.push(gap);
    }

    /// Counts `span` of the newest gaps as corrections, including those that already are.
    pub(crate) fn count_as_step(&mut self, span: Duration) {
        for at in (0..self.gaps.len()).rev() {
            let missing = span.saturating_sub(self.delay().stepped);
            let gap = self.gaps[at];
            if gap.is_correction || missing <= GAP_TOLERATED {
                continue;
            }

            self.gaps[at].is_correction = true;
            let shutdown = gap.length.saturating_sub(missing);
            if shutdown > GAP_TOLERATED && self.gaps.len() < Timeline::GAPS_MAX {
                self.gaps[at].length = missing;
                self.gaps.insert(at, Gap { length: shutdown, ..gap });
            }
        }
    }

    /// Forgets a gap once every record from before it has had its `retention`.
    pub(crate) fn release(&mut self, retention: Duration) {
        self.gaps.retain(|gap| gap.age < retention.max(PROVEN_AFTER));
    }
}

/// Takes `span` from `gaps`, in their order.
fn shorten<'a>(gaps: impl Iterator<Item = &'a mut Gap>, mut span: Duration) {
    for gap in gaps {
        let taken = span.min(gap.length);
        gap.length -= taken;
        span -= taken;
    }
}
