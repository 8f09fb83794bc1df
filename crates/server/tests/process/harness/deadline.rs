//! Waits for conditions instead of sleeping for fixed times.

use std::time::{Duration, Instant};

/// Only ends a hung test. Nothing here takes nearly this long.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls `condition` until it returns a value, for at most [`TIMEOUT`].
pub fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "{what}: not within {TIMEOUT:?}");
        // Yield the CPU to the process under test.
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Lets `time` pass and calls `sample` every second. Use it to measure an idle node, never for synchronisation.
pub fn pass(time: Duration, mut sample: impl FnMut()) {
    let ends = Instant::now() + time;
    while Instant::now() < ends {
        std::thread::sleep(Duration::from_secs(1).min(ends.saturating_duration_since(Instant::now())));
        sample();
    }
}
