//! Spreads a background flush over time.
//!
//! All replicas of a group flush at about the same moment. At full speed, their flushes delay the log's syncs on a
//! majority, and so every put.

#![allow(clippy::disallowed_methods, reason = "a flush has a thread of its own, and a simulation has no RocksDB")]

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::budget::Budget;

/// The rate of a flush, in addition to what [`LEAD`] allows.
const BYTES_PER_MILLISECOND: u64 = 8 << 10;
/// A flush writes this many bytes for each that the node's stores receive, so that it ends before their memory is full.
const LEAD: u64 = 3;
/// A flush may be this far ahead, so a small one never pauses.
const BURST_BYTES: u64 = 1 << 20;
const PAUSE: Duration = Duration::from_millis(5);
/// After this long without a write, no put is left to protect, or the puts wait for this flush.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// A lock whose holder can see that others wait for its flush.
#[derive(Default)]
pub(super) struct FlushLock {
    lock: Mutex<()>,
    waiters: AtomicUsize,
    is_hurried: AtomicBool,
}

impl FlushLock {
    pub(super) fn lock(&self) -> MutexGuard<'_, ()> {
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let guard = self.lock.lock();
        self.waiters.fetch_sub(1, Ordering::Relaxed);
        guard
    }

    pub(super) fn set_hurried(&self, is_hurried: bool) {
        self.is_hurried.store(is_hurried, Ordering::Relaxed);
    }

    fn is_awaited(&self) -> bool {
        self.is_hurried.load(Ordering::Relaxed) || self.waiters.load(Ordering::Relaxed) > 0
    }
}

/// Returns a function that counts the bytes of a flush, and blocks while the flush is ahead. It does not block while
/// the flush is awaited, or while memory is short.
pub(super) fn paced<'a>(lock: &'a FlushLock, budget: &'a Budget) -> impl FnMut(usize) + 'a {
    let started = Instant::now();
    let received_before = budget.received_bytes();
    let mut pace = Pace::default();
    move |bytes| {
        pace.written_bytes += bytes as u64;
        while !lock.is_awaited()
            && !budget.is_short()
            && pace.must_pause(started.elapsed(), budget.received_bytes() - received_before)
        {
            std::thread::sleep(PAUSE);
        }
    }
}

/// All values count from the start of the flush.
#[derive(Default)]
struct Pace {
    written_bytes: u64,
    received_bytes: u64,
    received_at: Option<Duration>,
}

impl Pace {
    fn must_pause(&mut self, elapsed: Duration, received_bytes: u64) -> bool {
        if received_bytes > self.received_bytes {
            self.received_bytes = received_bytes;
            self.received_at = Some(elapsed);
        }
        let allowed_bytes = BURST_BYTES + elapsed.as_millis() as u64 * BYTES_PER_MILLISECOND + LEAD * received_bytes;
        self.written_bytes > allowed_bytes && self.received_at.is_some_and(|at| elapsed < at + QUIET_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLUSH_BYTES: u64 = 200 << 20;

    /// The time that a flush pauses on a node that has received `received(time)` bytes.
    fn pauses(flush_bytes: u64, received: impl Fn(u64) -> u64) -> Duration {
        let mut pace = Pace { written_bytes: flush_bytes, ..Pace::default() };
        let mut times = (0..).map(|count| PAUSE * count);
        times.find(|time| !pace.must_pause(*time, received(time.as_millis() as u64 + 1))).unwrap()
    }

    #[test]
    fn a_flush_ends_before_the_node_has_received_a_third_of_its_size() {
        for bytes_per_millisecond in [1, 5 << 10, 100 << 10, 1 << 20] {
            let paused = pauses(FLUSH_BYTES, |millis| millis * bytes_per_millisecond);
            assert!(paused > PAUSE && paused < Duration::from_secs(26), "{paused:?}");
            assert!((paused - PAUSE).as_millis() as u64 * bytes_per_millisecond < FLUSH_BYTES / 3);
        }
    }

    #[test]
    fn a_flush_pauses_only_while_writes_arrive() {
        assert_eq!(pauses(FLUSH_BYTES, |_| 0), Duration::ZERO);
        assert_eq!(pauses(FLUSH_BYTES, |millis| millis.min(1_000)), Duration::from_secs(1) + QUIET_TIME);
    }

    #[test]
    fn a_thread_that_waits_for_the_lock_awaits_the_flush() {
        let lock = FlushLock::default();
        std::thread::scope(|scope| {
            let _flushing = lock.lock();
            assert!(!lock.is_awaited());
            scope.spawn(|| drop(lock.lock()));
            while !lock.is_awaited() {
                std::thread::yield_now();
            }
        });
        assert!(!lock.is_awaited());
    }

    #[test]
    fn a_small_flush_never_pauses() {
        assert_eq!(pauses(BURST_BYTES, |millis| millis), Duration::ZERO);
    }
}
