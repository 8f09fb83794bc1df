//! The unfinished records of one shard. It decides the batches, their retries and the checkpoint, and does no I/O.
//!
//! A partition key belongs to one lane. A lane has at most one batch in flight, which starts at its oldest record. A
//! record leaves its lane only when it is processed or its discarding is recorded.

#[cfg(test)]
mod tests;

use crate::config::{Batching, PAYLOAD_BYTES_MAX};
use crate::event::{Item, fitting};
use anabranch_client::Position;
use anabranch_runtime::{Backoff, BackoffLimits, Random};
use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PAUSES: BackoffLimits =
    BackoffLimits { first: Duration::from_millis(100), longest: Duration::from_secs(10), waits_max: None };

/// After a timeout, batches grow until they take this share of it.
const TIMEOUT_SHARE: f64 = 0.8;
/// They also grow by this many records with each full batch, because a handler's time may not depend on their size.
const GROWTH_MIN: f64 = 0.01;

/// One attempt to finish the oldest records of a lane.
pub(crate) struct Batch {
    pub lane: usize,
    /// At least one.
    pub items: Vec<Arc<Item>>,
    pub failures: Failures,
    /// Whether it has no retries left, and must be discarded.
    pub is_exhausted: bool,
}

/// The failed invocations of a batch.
#[derive(Default, Clone)]
pub(crate) struct Failures {
    pub count: u32,
    pub last: Option<String>,
}

pub(crate) enum Outcome {
    /// The handler processed all records, in this share of its timeout.
    Processed { timeout_share: f64 },
    /// This many of the first records are discarded.
    Discarded(usize),
    /// Several records took too long together, so the attempt does not count.
    TimedOut,
    /// The handler failed after this many records.
    Failed(usize, String),
    /// Nothing is known about the records, so the attempt does not count.
    Postponed,
}

struct Entry {
    item: Arc<Item>,
    /// The preceding record of the shard, in any lane.
    previous: Option<Position>,
    received: Instant,
}

struct Lane {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The lengths of the batches that are already formed. The last one holds the oldest entries.
    formed: Vec<(usize, Failures)>,
    /// The most records in a batch, from 1 to the configured size.
    size: f64,
    is_busy: bool,
    backoff: Backoff,
    retry_at: Option<Instant>,
}

impl Lane {
    /// Adapts the size to the outcome of a batch of `records`.
    fn resize(&mut self, records: usize, outcome: &Outcome, records_max: usize) {
        let records = records as f64;
        let size = match outcome {
            Outcome::TimedOut => records / 2.0,
            Outcome::Processed { timeout_share } if records >= self.size.floor() => {
                (records * TIMEOUT_SHARE / timeout_share).max(self.size + GROWTH_MIN)
            }
            _ => return,
        };
        self.size = size.clamp(1.0, records_max as f64);
    }
}

pub(crate) struct Backlog {
    batching: Batching,
    lanes: Vec<Lane>,
    newest: Option<Position>,
    keyless_records: usize,
    is_serial: bool,
}

impl Backlog {
    pub fn new(batching: Batching) -> Self {
        let lane = |_| Lane {
            entries: VecDeque::new(),
            bytes: 0,
            formed: Vec::new(),
            size: batching.records_max as f64,
            is_busy: false,
            backoff: Backoff::new(PAUSES),
            retry_at: None,
        };
        let lanes = (0..batching.lanes).map(lane).collect();
        Backlog { batching, lanes, newest: None, keyless_records: 0, is_serial: false }
    }

    pub fn push(&mut self, key: &str, item: Item, received: Instant) {
        let hash = if self.is_serial {
            0
        } else if key.is_empty() {
            self.keyless_records += 1;
            self.keyless_records
        } else {
            BuildHasherDefault::<DefaultHasher>::default().hash_one(key) as usize
        };
        let lane = &mut self.lanes[hash % self.batching.lanes];
        let previous = self.newest.replace(item.position.clone());
        lane.bytes += item.json.len();
        lane.entries.push_back(Entry { item: Arc::new(item), previous, received });
    }

    /// Notes a record that needs no processing.
    pub fn skip(&mut self, position: Position) {
        self.newest = Some(position);
    }

    /// Puts all later records in the first lane, which waits until the others are empty. Returns whether that is a
    /// change.
    pub fn serialize(&mut self) -> bool {
        !std::mem::replace(&mut self.is_serial, true) && self.lanes.len() > 1
    }

    /// The newest position up to which every record is finished.
    pub fn checkpoint(&self) -> Option<Position> {
        let unfinished = self.lanes.iter().filter_map(|lane| lane.entries.front());
        unfinished.map(|entry| &entry.previous).min().unwrap_or(&self.newest).clone()
    }

    pub fn bytes(&self) -> usize {
        self.lanes.iter().map(|lane| lane.bytes).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.lanes.iter().all(|lane| lane.entries.is_empty())
    }

    /// Whether a lane lacks records for the batch after its current one. If not, some lane has a full batch.
    pub fn wants_records(&self) -> bool {
        let lanes = if self.is_serial { &self.lanes[..1] } else { &self.lanes[..] };
        lanes.iter().map(|lane| lane.bytes).sum::<usize>() < lanes.len() * PAYLOAD_BYTES_MAX
            && lanes.iter().any(|lane| lane.entries.len() < 2 * self.batching.records_max)
    }

    /// When the next batch can start, and in which lane. With `is_urgent`, no batch waits for its window.
    pub fn next_due(&self, is_urgent: bool) -> Option<(Instant, usize)> {
        let is_draining = self.is_serial && self.lanes[1..].iter().any(|lane| !lane.entries.is_empty());
        let lanes = self.lanes.iter().enumerate().skip(usize::from(is_draining));
        let times = lanes.filter(|(_, lane)| !lane.is_busy).filter_map(|(index, lane)| {
            let is_full = lane.entries.len() >= lane.size as usize || lane.bytes >= PAYLOAD_BYTES_MAX;
            let is_ready = is_urgent || is_draining || is_full || !lane.formed.is_empty();
            let window = if is_ready { Duration::ZERO } else { self.batching.window };
            Some((lane.retry_at.unwrap_or(lane.entries.front()?.received + window), index))
        });
        times.min()
    }

    /// Starts a batch that is due. Its lane is busy until [`complete`](Self::complete).
    pub fn start(&mut self, now: Instant, is_urgent: bool) -> Option<Batch> {
        let (_, index) = self.next_due(is_urgent).filter(|(due, _)| *due <= now)?;
        let lane = &mut self.lanes[index];
        let size = lane.size as usize;
        let (length, failures) = lane.formed.pop().unwrap_or((size, Failures::default()));
        if length > size {
            lane.formed.push((length - size, failures.clone()));
        }
        let items = fitting(lane.entries.iter().take(length.min(size)).map(|entry| &entry.item), PAYLOAD_BYTES_MAX);
        lane.is_busy = true;
        lane.retry_at = None;
        Some(Batch { lane: index, items, is_exhausted: self.is_exhausted(failures.count), failures })
    }

    pub fn complete(&mut self, batch: Batch, outcome: Outcome, now: Instant, random: &dyn Random) {
        self.lanes[batch.lane].resize(batch.items.len(), &outcome, self.batching.records_max);
        let finished = match outcome {
            Outcome::Processed { .. } => batch.items.len(),
            Outcome::Discarded(count) | Outcome::Failed(count, _) => count,
            Outcome::TimedOut | Outcome::Postponed => 0,
        };
        let rest = batch.items.len() - finished;
        let (formed, pauses) = match outcome {
            Outcome::Processed { .. } | Outcome::Discarded(_) | Outcome::TimedOut => {
                (vec![(rest, batch.failures)], false)
            }
            Outcome::Postponed => (vec![(rest, batch.failures)], true),
            Outcome::Failed(..) if self.batching.bisects && rest > 1 => {
                (vec![(rest - rest / 2, Failures::default()), (rest / 2, Failures::default())], false)
            }
            Outcome::Failed(_, error) => {
                // After progress, another record is failing, and it gets all its retries.
                let count = if finished > 0 { 1 } else { batch.failures.count.saturating_add(1) };
                (vec![(rest, Failures { count, last: Some(error) })], !self.is_exhausted(count))
            }
        };
        let lane = &mut self.lanes[batch.lane];
        lane.is_busy = false;
        lane.bytes -= lane.entries.drain(..finished).map(|entry| entry.item.json.len()).sum::<usize>();
        lane.formed.extend(formed.into_iter().filter(|(length, _)| *length > 0));
        if finished > 0 {
            lane.backoff.reset();
        }
        if pauses {
            lane.retry_at = lane.backoff.next_wait(random).map(|pause| now + pause);
        }
    }

    fn is_exhausted(&self, failures: u32) -> bool {
        self.batching.retries_max.is_some_and(|retries| failures > retries)
    }
}
