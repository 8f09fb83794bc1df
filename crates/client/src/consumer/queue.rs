//! What the session has received for one lease.
//!
//! All leases of a worker share one Consume call, so a full queue must not stop the session for long. The session then
//! drops the shard's records and notes the gap, and the lease reads the gap with a Follow call when it gets there.

use crate::read_metrics::KeyWait;
use crate::{Error, Position, Record, TrimGap};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::time::Instant;

/// The memory that a record takes in addition to its data and key.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 160;

/// Consecutive records, from one or several events.
#[derive(Debug, PartialEq)]
pub(super) struct Received {
    /// Not de-aggregated.
    pub records: Vec<Record>,
    /// The lag of the last event.
    pub lag_ms: u64,
    /// The time of the first event.
    pub at: Instant,
}

impl Received {
    pub fn new(records: Vec<Record>, lag_ms: u64) -> Self {
        Received { records, lag_ms, at: Instant::now() }
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Item {
    Records(Received),
    /// The sequence numbers of the first and the last dropped record.
    Gap(Arc<str>, Arc<str>),
    /// The next records are corrupt.
    Corrupt(Error),
    Trimmed(TrimGap),
    /// The end of a closed shard.
    End,
}

/// Why a lease yields no more records. A greater reason replaces a lesser one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stop {
    /// The worker still owns the shard, and should release it.
    Handover,
    /// The same, because the application has called `shutdown`.
    Shutdown,
    /// The worker cannot renew the lease, or has joined again. It may get the shard back.
    Lapsed,
    /// The worker no longer owns the shard, whether it has released or lost it.
    Lost,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    bytes: usize,
    pub stop: Option<Stop>,
    /// The position from `mark_processed`.
    pub processed: Option<Position>,
    /// Whether the application has given up its [`Lease`](super::Lease).
    pub is_dropped: bool,
    /// Set before the call that ends the lease, and kept if that fails. It only suppresses warnings.
    pub has_tried_release: bool,
    /// Counts the shard as waiting for a master key, from that error until the next item.
    pub key_wait: Option<KeyWait>,
}

fn bytes(records: &[Record]) -> usize {
    records.iter().map(|record| record.data.len() + record.partition_key.len() + RECORD_OVERHEAD_BYTES).sum()
}

impl Queue {
    /// Whether the session should wait for space. After a gap has begun, waiting is useless: further records only
    /// extend it.
    pub fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes > bytes_max && !matches!(self.items.back(), Some(Item::Gap(..)))
    }

    /// Consecutive records become one item. Otherwise a handler with a fixed cost for each call would get one event at
    /// a time, and fall behind.
    pub fn push(&mut self, item: Item, bytes_max: usize) {
        self.key_wait = None;
        if self.stop.is_some() {
            return;
        }

        let Item::Records(received) = item else { return self.items.push_back(item) };
        let Some((first, last)) = received.records.first().zip(received.records.last()) else { return };
        if let Some(Item::Gap(_, end)) = self.items.back_mut() {
            end.clone_from(&last.sequence_number);
        } else if self.bytes > bytes_max {
            self.items.push_back(Item::Gap(Arc::clone(&first.sequence_number), Arc::clone(&last.sequence_number)));
        } else {
            self.bytes += bytes(&received.records);
            if let Some(Item::Records(waiting)) = self.items.back_mut() {
                waiting.records.extend(received.records);
                waiting.lag_ms = received.lag_ms;
            } else {
                self.items.push_back(Item::Records(received));
            }
        }
    }

    /// The next item. The end stays in the queue.
    pub fn pop(&mut self) -> Option<Item> {
        match self.items.front()? {
            Item::End => return Some(Item::End),
            Item::Records(received) => self.bytes -= bytes(&received.records),
            Item::Gap(..) | Item::Corrupt(_) | Item::Trimmed(_) => {}
        }
        self.items.pop_front()
    }

    pub fn has_items(&self) -> bool {
        !self.items.is_empty()
    }

    /// Whether the next item is neither records nor a gap, so that no batch can continue across it.
    pub fn ends_batch(&self) -> bool {
        matches!(self.items.front(), Some(Item::Corrupt(_) | Item::Trimmed(_) | Item::End))
    }

    pub fn stop(&mut self, reason: Stop) {
        self.stop = self.stop.max(Some(reason));
        self.key_wait = None;
        self.items.clear();
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    /// Its lag is its number.
    fn event(number: u64) -> Item {
        let record = Record::whole(number.to_string().into(), "".into(), "".into(), std::time::UNIX_EPOCH);
        Item::Records(Received::new(vec![record], number))
    }

    #[test]
    fn waiting_events_are_joined_with_the_last_lag_but_not_across_another_item() {
        let mut queue = Queue::default();
        let corrupt = Item::Corrupt(Error::new(crate::ErrorKind::Corrupt, "a bad block"));
        for item in [event(1), event(2), corrupt, event(3)] {
            queue.push(item, usize::MAX);
        }
        let shape = |item: Item| match item {
            Item::Records(received) => Some((received.records.len(), received.lag_ms)),
            _ => None,
        };
        let shapes: Vec<_> = std::iter::from_fn(|| queue.pop()).map(shape).collect();
        assert_eq!(shapes, [Some((2, 2)), None, Some((1, 3))]);
    }

    #[test]
    fn records_and_gaps_cover_the_shard_in_order_within_the_memory_bound() {
        for seed in 0..100 {
            let (random, mut queue) = (SeededRandom::new(seed), Queue::default());
            let (mut pushed, mut popped) = (0, 0);
            while pushed < 200 || queue.has_items() {
                if pushed < 200 && random.u64() % 10 <= seed % 9 {
                    queue.push(event(pushed), 500);
                    pushed += 1;
                    assert!(queue.items.len() <= 2 && queue.bytes <= 500 + RECORD_OVERHEAD_BYTES, "seed {seed}");
                    continue;
                }
                let (first, last) = match queue.pop() {
                    Some(Item::Records(Received { records, .. })) => {
                        (records[0].sequence_number.clone(), (popped + records.len() as u64 - 1).to_string().into())
                    }
                    Some(Item::Gap(first, last)) => (first, last),
                    _ => continue,
                };
                assert_eq!(*first, popped.to_string(), "seed {seed}");
                popped = last.parse::<u64>().expect("a number") + 1;
            }
            assert_eq!(popped, 200, "seed {seed}");
        }
    }
}
