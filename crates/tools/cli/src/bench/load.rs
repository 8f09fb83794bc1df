//! Decides when each record is due, and measures from that time, so that a stall shows in every record that it delays.

use super::ledger::{Ledger, Outcome};
use super::records::{Records, Stamp};
use super::{Plan, Rate, SILENCE_MAX, probe};
use anabranch_client::{Client, Error};
use futures::Stream;
use hdrhistogram::Histogram;
use rustix::time::{ClockId, clock_gettime};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::HashMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// Bounds the records that were sent but have not arrived, and separately those that have failed.
const BACKLOG_MAX: u64 = 100_000;
/// At the highest rate, the backlog may grow to what has arrived in the last second, and always to this.
const BACKLOG_BYTES_MIN: u64 = 2 << 20;
const BACKLOG_MIN: u64 = 2_000;
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
const THROTTLING_INTERVAL: Duration = Duration::from_secs(1);
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The silence after which the stream is searched for the records that have not arrived.
const AUDIT_AFTER: Duration = Duration::from_secs(5);
/// Enough for full calls of PutRecords, in which no key is in flight twice.
const KEYS_AT_FULL_RATE: u64 = 8_000;
const KEYS_PER_SHARD_MIN: u64 = 16;

/// In microseconds.
#[derive(Clone)]
pub(super) struct Latencies {
    pub put: Histogram<u64>,
    pub delivery: Histogram<u64>,
}

impl Latencies {
    fn new() -> Self {
        let empty = Histogram::new(3).expect("three digits are supported");
        Latencies { put: empty.clone(), delivery: empty }
    }
}

/// What was measured when the last record had been sent.
#[derive(Clone, Copy)]
pub(super) struct Sending {
    pub time: Duration,
    pub acknowledged: u64,
    /// Of one core.
    pub cpu_share: f64,
}

pub(super) struct Load {
    pub plan: Plan,
    pub records: Records,
    pub ledger: RefCell<Ledger>,
    pub is_throttled: Cell<bool>,
    pub first_error: OnceCell<String>,
    /// Set while the cluster rejects the oldest put that is being retried.
    pub rejection: RefCell<Option<Error>>,
    pub stop: CancellationToken,
    /// The time and this thread's CPU time at which the reader was ready.
    start: OnceCell<(Instant, Duration)>,
    started: CancellationToken,
    sending: OnceCell<Sending>,
    second: RefCell<Latencies>,
    earlier: RefCell<Latencies>,
    delivered_last_second: Cell<u64>,
    /// When each shard has last delivered a record.
    shards: RefCell<HashMap<String, Duration>>,
    longest_pause: Cell<Duration>,
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

impl Load {
    pub fn new(plan: Plan, stop: CancellationToken) -> Self {
        // A key that came up rarely would show no reordering.
        let keys = match plan.rate {
            Rate::PerSecond(rate) => KEYS_AT_FULL_RATE.min(u64::from(rate.get() / 4)),
            Rate::Max => KEYS_AT_FULL_RATE,
        };
        Load {
            plan,
            records: Records::new(plan.size),
            ledger: RefCell::new(Ledger::new(keys.max(KEYS_PER_SHARD_MIN * u64::from(plan.shards)))),
            is_throttled: Cell::new(false),
            first_error: OnceCell::new(),
            rejection: RefCell::default(),
            stop,
            start: OnceCell::new(),
            started: CancellationToken::new(),
            sending: OnceCell::new(),
            second: RefCell::new(Latencies::new()),
            earlier: RefCell::new(Latencies::new()),
            delivered_last_second: Cell::new(0),
            shards: RefCell::default(),
            longest_pause: Cell::default(),
        }
    }

    /// Starts the clock, and with it the writer.
    pub fn start(&self) {
        self.start.get_or_init(|| (Instant::now(), cpu_time()));
        self.started.cancel();
    }

    pub async fn started(&self) -> Instant {
        self.started.cancelled().await;
        self.start.get().expect("it is set first").0
    }

    pub fn elapsed(&self) -> Duration {
        self.start.get().map_or(Duration::ZERO, |(start, _)| start.elapsed())
    }

    /// The records to send, as they become due, up to `count_max` at a time.
    pub fn batches(&self, count_max: u64) -> impl Stream<Item = Vec<Stamp>> {
        futures::stream::unfold((), move |()| async move { Some((self.next_batch(count_max).await?, ())) })
    }

    async fn next_batch(&self, count_max: u64) -> Option<Vec<Stamp>> {
        let start = self.started().await;
        loop {
            let now = start.elapsed();
            let counts = self.ledger.borrow().counts;
            let failures = counts.failed + counts.unconfirmed;
            let is_futile = failures >= BACKLOG_MAX || (failures > 0 && counts.acknowledged == 0);
            if now >= self.plan.duration || self.stop.is_cancelled() || is_futile {
                return None;
            }

            let backlog = self.ledger.borrow().pending() + counts.undelivered;
            let count = count_max.min(self.backlog_max().saturating_sub(backlog));
            let times = (counts.sent..counts.sent + count).map(|number| self.due(number).unwrap_or(now));
            let stamp = |due| Stamp { number: self.ledger.borrow_mut().send(), due };
            let batch: Vec<Stamp> = times.take_while(|due| *due <= now).map(stamp).collect();
            if !batch.is_empty() {
                return Some(batch);
            }

            let next = self.due(counts.sent).filter(|due| *due > now).unwrap_or(now + CHECK_INTERVAL);
            sleep_until(start + next).await;
        }
    }

    /// `None` at the highest rate, where a record is due once it may be sent.
    pub fn due(&self, number: u64) -> Option<Duration> {
        let Rate::PerSecond(rate) = self.plan.rate else { return None };
        Some(Duration::from_secs(number) / rate.get())
    }

    fn backlog_max(&self) -> u64 {
        if self.plan.rate != Rate::Max {
            return BACKLOG_MAX;
        }
        let least = BACKLOG_MIN.min(BACKLOG_BYTES_MIN / self.plan.size as u64);
        self.delivered_last_second.get().max(self.second.borrow().delivery.len()).clamp(least, BACKLOG_MAX)
    }

    /// The first call ends the period of sending.
    pub fn sending(&self) -> Sending {
        *self.sending.get_or_init(|| {
            let time = self.elapsed().max(CHECK_INTERVAL);
            let cpu = self.start.get().map_or(Duration::ZERO, |(_, before)| cpu_time() - *before);
            let acknowledged = self.ledger.borrow().counts.acknowledged;
            Sending { time, acknowledged, cpu_share: cpu.div_duration_f64(time) }
        })
    }

    pub fn acknowledge(&self, stamp: Stamp) {
        self.ledger.borrow_mut().settle(stamp.number, Outcome::Acknowledged);
        record(&mut self.second.borrow_mut().put, self.elapsed().saturating_sub(stamp.due));
    }

    pub fn fail(&self, stamp: Stamp, may_be_stored: bool, error: &dyn std::fmt::Display) {
        let is_unknown = may_be_stored && self.rejection.borrow().is_none();
        let outcome = if is_unknown { Outcome::Unconfirmed } else { Outcome::Failed };
        self.ledger.borrow_mut().settle(stamp.number, outcome);
        self.first_error.get_or_init(|| error.to_string());
    }

    pub fn deliver(&self, shard: &str, data: &[u8]) {
        if data == probe::DATA {
            return;
        }
        let stamp = self.records.parse(data);
        let is_first = self.ledger.borrow_mut().deliver(stamp.map(|stamp| stamp.number));
        let Some(stamp) = stamp.filter(|_| is_first) else { return };
        let now = self.elapsed();
        record(&mut self.second.borrow_mut().delivery, now.saturating_sub(stamp.due));

        let mut shards = self.shards.borrow_mut();
        let previous = match shards.get_mut(shard) {
            Some(last) => std::mem::replace(last, now),
            None => shards.insert(shard.to_owned(), now).unwrap_or_default(),
        };
        let pause = now.saturating_sub(previous.max(stamp.due));
        self.longest_pause.set(self.longest_pause.get().max(pause));
    }

    fn silence(&self) -> Duration {
        self.elapsed().saturating_sub(self.shards.borrow().values().copied().max().unwrap_or_default())
    }

    /// The longest time in which a shard had a record due, and delivered none.
    pub fn longest_pause(&self) -> Duration {
        let ledger = self.ledger.borrow();
        let is_waiting = ledger.pending() + ledger.counts.undelivered + ledger.counts.unconfirmed > 0;
        self.longest_pause.get().max(if is_waiting { self.silence() } else { Duration::ZERO })
    }

    /// Returns the latencies since the last call.
    pub fn end_second(&self) -> Latencies {
        let second = self.second.replace(Latencies::new());
        self.delivered_last_second.set(second.delivery.len());
        let mut earlier = self.earlier.borrow_mut();
        earlier.put += &second.put;
        earlier.delivery += &second.delivery;
        second
    }

    pub fn all_latencies(&self) -> Latencies {
        self.end_second();
        self.earlier.borrow().clone()
    }

    /// Returns when the load has ended, and its last records have arrived or are overdue.
    pub async fn finish(&self, mut writing: JoinSet<()>) {
        // The writer itself can be blocked at the end.
        let end = self.started().await + self.plan.duration;
        self.stop.run_until_cancelled(timeout_at(end, writing.join_next())).await;
        self.sending();

        self.wait_while(SILENCE_MAX, |ledger| ledger.pending() > 0).await;
        writing.shutdown().await;
        self.drain(AUDIT_AFTER).await;
    }

    /// Waits for the acknowledged records, or for `silence_max` without any delivery.
    pub async fn drain(&self, silence_max: Duration) {
        self.wait_while(silence_max, |ledger| ledger.counts.undelivered > 0).await;
    }

    async fn wait_while(&self, silence_max: Duration, is_waiting: fn(&Ledger) -> bool) {
        let began = Instant::now();
        while is_waiting(&self.ledger.borrow()) && self.silence().min(began.elapsed()) < silence_max {
            sleep(10 * CHECK_INTERVAL).await;
        }
    }

    pub async fn watch_throttling(&self, client: &Client, stream: &str) -> Infallible {
        self.started().await;
        loop {
            sleep(THROTTLING_INTERVAL).await;
            self.check_throttling(client, stream).await;
        }
    }

    /// The clients retry throttled records by themselves, so only the shards' load shows throttling.
    pub async fn check_throttling(&self, client: &Client, stream: &str) {
        if !self.is_throttled.get() {
            let measured = timeout(MEASUREMENT_TIMEOUT, crate::put::is_throttled(client, stream)).await;
            self.is_throttled.set(measured.unwrap_or(false));
        }
    }
}

fn record(histogram: &mut Histogram<u64>, latency: Duration) {
    histogram.record(latency.as_micros() as u64).expect("the histogram grows as needed");
}
