//! Keeps the bulk data for one node from delaying other calls.

use crate::rate_window::RateWindow;
use anabranch_types::GroupId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A group with more bytes in flight is busy. Its further puts use the connection for bulk data.
const QUIET_BYTES_MAX: usize = 32 << 10;
/// Reads shrink until they take this long, which is well within the timeouts of clients.
const READ_TIME: Duration = Duration::from_secs(2);
const READ_BYTES_MIN: usize = 128 << 10;

/// The bytes of forwarded puts without a reply, by group.
#[derive(Default)]
pub(super) struct PutsInFlight(Mutex<BTreeMap<GroupId, usize>>);

/// Counts a put until it is dropped.
pub(super) struct PutInFlight<'a> {
    puts: &'a PutsInFlight,
    group: GroupId,
    bytes: usize,
    pub is_bulk: bool,
}

impl PutsInFlight {
    pub fn add(&self, group: GroupId, bytes: usize) -> PutInFlight<'_> {
        let mut groups = self.0.lock();
        let total = groups.entry(group).or_default();
        *total += bytes;
        PutInFlight { puts: self, group, bytes, is_bulk: *total > QUIET_BYTES_MAX }
    }
}

impl Drop for PutInFlight<'_> {
    fn drop(&mut self) {
        *self.puts.0.lock().entry(self.group).or_default() -= self.bytes;
    }
}

/// The most bytes that one read requests. A single larger record is still returned.
pub(super) struct ReadSize(Mutex<RateWindow>);

impl Default for ReadSize {
    fn default() -> Self {
        ReadSize(Mutex::new(RateWindow::new(usize::MAX, READ_BYTES_MIN..=usize::MAX)))
    }
}

impl ReadSize {
    pub fn bytes_max(&self) -> usize {
        self.0.lock().bytes()
    }

    pub fn begin(&self, bytes_max: usize) -> TimedRead<'_> {
        TimedRead { size: self, begun: Instant::now(), bytes_max, received: None }
    }
}

/// Adjusts the read size when it is dropped.
pub(super) struct TimedRead<'a> {
    size: &'a ReadSize,
    begun: Instant,
    bytes_max: usize,
    received: Option<usize>,
}

impl TimedRead<'_> {
    pub fn finish(mut self, bytes: usize) {
        self.received = Some(bytes);
    }
}

impl Drop for TimedRead<'_> {
    fn drop(&mut self) {
        let took = self.begun.elapsed();
        // A client that gives up would otherwise request the same size for ever.
        let abandoned = (took > READ_TIME).then_some(self.bytes_max / 2);
        if let Some(bytes) = self.received.or(abandoned) {
            self.size.0.lock().observe(bytes, took, READ_TIME);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_slow_read_shrinks_the_next_until_one_is_fast() {
        let size = ReadSize::default();
        drop(size.begin(8 << 20));
        assert_eq!(size.bytes_max(), usize::MAX, "a quick failure says nothing about the rate");
        let slow = size.begin(8 << 20);
        advance(2 * READ_TIME).await;
        drop(slow);
        assert_eq!(size.bytes_max(), 2 << 20);
        let fast = size.begin(2 << 20);
        advance(READ_TIME / 10).await;
        fast.finish(2 << 20);
        assert_eq!(size.bytes_max(), 20 << 20);
    }
}
