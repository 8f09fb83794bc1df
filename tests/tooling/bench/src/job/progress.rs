//! Counts the records that a job has sent and delivered, and times them by their keys.

use crate::report::Counts;
use crate::window::Window;
use anyhow::Context;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

/// A key has this many hexadecimal digits of time, and as many random ones.
const DIGITS: usize = 10;

/// A random partition key for a record that is due `due_us` after the start of the run.
pub fn key(due_us: u64, random: u64) -> String {
    format!("{due_us:010x}{:010x}", random >> (64 - 4 * DIGITS))
}

/// The time in a [`key`].
pub fn due_us(key: &[u8]) -> anyhow::Result<u64> {
    let digits = key.get(..DIGITS).and_then(|digits| std::str::from_utf8(digits).ok());
    digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()).context("the stream has another writer")
}

/// Shared by all writers and readers. Without an application, an acknowledgement counts as the delivery.
pub struct Progress {
    window: Window,
    has_readers: bool,
    is_paced: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sent: usize,
    rejected: usize,
    /// By application.
    delivered: Vec<usize>,
    /// One for each delivery of the measured period.
    latencies_us: Vec<u64>,
}

impl Progress {
    pub fn new(window: Window, applications: usize, is_paced: bool) -> Progress {
        let state = Mutex::new(State { delivered: vec![0; applications.max(1)], ..State::default() });
        Progress { window, has_readers: applications > 0, is_paced, state }
    }

    /// The time from the start of the run until `at`.
    pub fn micros(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.window.begins_at()).as_micros() as u64
    }

    /// Returns how many records were sent before these.
    pub fn sending(&self, records: usize) -> usize {
        let mut state = self.state();
        state.sent += records;
        state.sent - records
    }

    pub fn acknowledged(&self, due_us: u64, records: usize, rejected: usize) {
        self.state().rejected += rejected;
        if !self.has_readers {
            self.delivered(0, &vec![due_us; records - rejected]);
        }
    }

    /// A paced run counts a record by its scheduled time, so that late deliveries are included.
    pub fn delivered(&self, application: usize, due_us: &[u64]) {
        let now_us = self.micros(Instant::now());
        let measured = self.micros(self.window.counts_from())..self.micros(self.window.ends_at());
        let counted = due_us.iter().filter(|due_us| measured.contains(if self.is_paced { *due_us } else { &now_us }));
        let mut state = self.state();
        state.delivered[application] += due_us.len();
        state.latencies_us.extend(counted.map(|due_us| now_us.saturating_sub(*due_us)));
    }

    /// The records that the slowest application lacks, including those in flight.
    pub fn backlog(&self) -> u64 {
        let state = self.state();
        let slowest = state.delivered.iter().copied().min().unwrap_or(0);
        // A record that failed with an unknown outcome may be delivered too.
        state.sent.saturating_sub(state.rejected + slowest) as u64
    }

    /// A record counts once, however many applications have received it.
    pub fn finish(&self) -> Counts {
        let mut state = self.state();
        let latencies_us = std::mem::take(&mut state.latencies_us);
        let records = (latencies_us.len() / state.delivered.len()) as u64;
        Counts { records, total_records: (state.sent - state.rejected) as u64, latencies_us, ..Counts::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of the lock panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Args;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    const MEASURED_US: u64 = 1_500_000;

    fn paced(applications: usize) -> Progress {
        let args = Args::parse("--warm-up-seconds 1 --seconds 1".split(' ').map(str::to_owned)).expect("pairs");
        Progress::new(Window::open(&args).expect("a window"), applications, true)
    }

    #[test]
    fn a_key_has_twenty_bytes_and_keeps_its_time() {
        let mut random = StdRng::seed_from_u64(1);
        for shift in 24..64_u32 {
            let time = random.random::<u64>() >> shift;
            let text = key(time, random.random());
            assert_eq!((text.len(), due_us(text.as_bytes()).expect("a time")), (20, time));
        }
        assert!(due_us(b"key-0123456789abcdef").is_err() && due_us(b"1").is_err());
    }

    #[test]
    fn the_slowest_application_decides_the_backlog_and_a_record_counts_once() {
        let progress = paced(2);
        assert_eq!([progress.sending(1), progress.sending(3)], [0, 1]);
        progress.acknowledged(MEASURED_US, 3, 1);
        progress.delivered(0, &[0, MEASURED_US, MEASURED_US]);
        assert_eq!(progress.backlog(), 3);
        progress.delivered(1, &[0, MEASURED_US, MEASURED_US]);
        let counts = progress.finish();
        assert_eq!((progress.backlog(), counts.records, counts.total_records, counts.latencies_us.len()), (0, 2, 3, 4));
    }

    #[test]
    fn without_applications_the_stored_records_count() {
        let progress = paced(0);
        progress.sending(3);
        progress.acknowledged(MEASURED_US, 3, 1);
        assert_eq!((progress.backlog(), progress.finish().records), (0, 2));
    }
}
