//! Decides when to send the next request: after the previous response (closed loop) or on a schedule (open loop).

use crate::args::Args;
use crate::report::Counts;
use crate::window::{GRACE, Window, sleep_until};
use anyhow::ensure;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::time::timeout_at;

/// The pace of one run, shared by its connections.
#[derive(Clone)]
pub struct Pace {
    window: Window,
    /// None in a closed loop.
    schedule: Option<Rc<Schedule>>,
    /// The requests that a closed loop may still send.
    left: Rc<Cell<u64>>,
}

/// Permits that wake all connections at the end of the schedule.
const OVER_PERMITS: usize = 1 << 20;

/// Slot k is due at `begins_at + k * every`, for k below `slots`.
struct Schedule {
    begins_at: Instant,
    every: f64,
    slots: u64,
    taken: Cell<u64>,
    /// How late each slot of the measured period was taken.
    lags_us: RefCell<Vec<u64>>,
    /// One permit per slot that is due and not yet taken, plus [`OVER_PERMITS`] at the end.
    due: Arc<Semaphore>,
}

impl Pace {
    /// An open loop at `--records-per-second`, with `records` per request. Without that argument, a closed loop.
    pub fn open(args: &Args, window: &Window, records: usize) -> anyhow::Result<Pace> {
        let rate: f64 = args.value_or("records-per-second", f64::INFINITY)?;
        ensure!(rate > 0.0, "--records-per-second must be above 0");
        let left = Rc::new(Cell::new(args.value_or("count", u64::MAX)?.div_ceil(records.max(1) as u64)));
        if rate.is_infinite() {
            return Ok(Pace { window: window.clone(), schedule: None, left });
        }
        let every = records as f64 / rate;
        let schedule = Schedule::new(window, every);
        let (begins_at, ends_at) = (schedule.begins_at, window.ends_at());
        let (slots, due) = (schedule.slots, Arc::clone(&schedule.due));
        // Use a thread, because tokio's timers have a resolution of one millisecond.
        std::thread::Builder::new().name("pace".to_owned()).spawn(move || {
            for slot in 0..slots {
                sleep_until(slot_at(begins_at, every, slot));
                due.add_permits(1);
            }
            // Wait for the end, so that the rate covers the whole measured period.
            sleep_until(ends_at);
            due.add_permits(OVER_PERMITS);
        })?;
        Ok(Pace { window: window.clone(), schedule: Some(Rc::new(schedule)), left })
    }

    /// Waits for the next request and returns its scheduled time, or `None` at the end. An open loop also sends overdue
    /// requests. Cancel-safe.
    pub async fn next(&self) -> Option<Instant> {
        let Some(schedule) = &self.schedule else {
            match self.left.get().checked_sub(1) {
                Some(left) => self.left.set(left),
                None => self.window.close(),
            }
            return self.window.is_open().then(Instant::now);
        };
        timeout_at(self.window.deadline(), schedule.due.acquire()).await.ok()?.ok()?.forget();
        let slot = schedule.taken.replace(schedule.taken.get() + 1);
        let due = (slot < schedule.slots).then(|| schedule.slot_at(slot))?;
        if self.counts(due) {
            schedule.lags_us.borrow_mut().push(u64::try_from(due.elapsed().as_micros()).unwrap_or(u64::MAX));
        }
        Some(due)
    }

    /// Whether to count a response that arrives now, to a request scheduled at `due`. An open loop decides by `due`, so
    /// that late responses are included.
    pub fn counts(&self, due: Instant) -> bool {
        if self.schedule.is_some() { due >= self.window.counts_from() } else { self.window.counts() }
    }

    /// Returns an open loop's send lags, and the requests that got no response in `counted`. Each of those contributes
    /// `latencies` samples of [`GRACE`].
    pub fn finish(&self, counted: &[Counts], latencies: usize) -> Counts {
        let due = self.schedule.as_ref().map_or(0, |schedule| schedule.slots_since(self.window.counts_from()));
        let completed: u64 = counted.iter().map(|counts| counts.requests + counts.errors).sum();
        let missed = due.saturating_sub(completed);
        let grace_us = u64::try_from(GRACE.as_micros()).unwrap_or(u64::MAX);
        let lags_us = self.schedule.as_ref().map(|schedule| schedule.lags_us.take()).unwrap_or_default();
        Counts { missed, lags_us, latencies_us: vec![grace_us; missed as usize * latencies], ..Counts::default() }
    }
}

impl Schedule {
    fn new(window: &Window, every: f64) -> Schedule {
        let begins_at = window.begins_at();
        let length = window.ends_at().saturating_duration_since(begins_at).as_secs_f64();
        let (slots, due) = ((length / every) as u64, Arc::new(Semaphore::new(0)));
        Schedule { begins_at, every, slots, taken: Cell::new(0), lags_us: RefCell::default(), due }
    }

    fn slot_at(&self, slot: u64) -> Instant {
        slot_at(self.begins_at, self.every, slot)
    }

    fn slots_since(&self, from: Instant) -> u64 {
        (0..self.slots).filter(|slot| self.slot_at(*slot) >= from).count() as u64
    }
}

fn slot_at(begins_at: Instant, every: f64, slot: u64) -> Instant {
    begins_at + Duration::from_secs_f64(every * slot as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(line: &str) -> Args {
        Args::parse(line.split_whitespace().map(str::to_owned)).expect("pairs")
    }

    #[test]
    fn slots_of_the_warm_up_do_not_count() {
        let window = Window::open(&args("--seconds 2 --warm-up-seconds 1")).expect("a window");
        let schedule = Schedule::new(&window, 0.25);
        assert_eq!((schedule.slots, schedule.slots_since(window.counts_from())), (12, 8));
    }

    #[test]
    fn requests_without_a_response_count_as_missed_and_slow() {
        let window = Window::open(&args("--seconds 2")).expect("a window");
        let pace =
            Pace { schedule: Some(Rc::new(Schedule::new(&window, 0.5))), window: window.clone(), left: Rc::default() };
        let completed = Counts { requests: 2, errors: 1, ..Counts::default() };
        let missed = pace.finish(&[completed], 3);
        assert_eq!((missed.missed, missed.latencies_us), (1, vec![1_000_000; 3]));
        assert_eq!(Pace { window, schedule: None, left: Rc::default() }.finish(&[], 3).missed, 0);
    }

    #[tokio::test]
    async fn overdue_slots_are_returned_in_order_until_the_schedule_ends() {
        let window = Window::open(&args("--seconds 0.75")).expect("a window");
        let schedule = Schedule::new(&window, 0.25);
        schedule.due.add_permits(OVER_PERMITS);
        let pace = Pace { schedule: Some(Rc::new(schedule)), window: window.clone(), left: Rc::default() };
        for millis in [0, 250, 500] {
            let due = pace.next().await.expect("a slot waits");
            assert_eq!(due.duration_since(window.begins_at()).as_millis(), millis);
        }
        assert_eq!((pace.next().await, pace.next().await), (None, None));
    }

    #[tokio::test]
    async fn a_count_ends_the_run_for_all_connections() {
        let args = args("--seconds 1000 --count 200");
        let window = Window::open(&args).expect("a window");
        let pace = Pace::open(&args, &window, 100).expect("a closed loop");
        assert!(pace.next().await.is_some() && pace.clone().next().await.is_some());
        assert_eq!(pace.next().await, None);
        assert!(window.measured() < Duration::from_secs(1000));
    }

    #[test]
    fn a_rate_of_zero_is_rejected() {
        let args = args("--seconds 1 --records-per-second 0");
        let window = Window::open(&args).expect("a window");
        assert!(Pace::open(&args, &window, 1).is_err());
    }
}
