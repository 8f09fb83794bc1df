//! What the session has received for one lease.
//!
//! All leases of a worker share one Consume call, so a full queue must not stop the session for long. The session then
//! drops the shard's records and notes the gap, and the lease reads the gap with a Follow call when it gets there.

use crate::proto::Record;
use crate::read_metrics::KeyWait;
use crate::{Error, Position, TrimGap};
use std::collections::VecDeque;

/// The memory that a record takes in addition to its data and key.
const RECORD_OVERHEAD_BYTES: usize = 160;

#[derive(Debug, PartialEq)]
pub(super) enum Item {
    /// Records, and the lag in milliseconds.
    Records(Vec<Record>, u64),
    /// The sequence numbers of the first and the last dropped record.
    Gap(String, String),
    /// The next records are corrupt.
    Corrupt(Error),
    Trimmed(TrimGap),
    /// The end of a closed shard.
    End,
}

/// Why a lease yields no more records. A greater reason replaces a lesser one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stop {
    Handover,
    Shutdown,
    Lost,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    bytes: usize,
    pub stop: Option<Stop>,
    /// The position from `mark_processed`.
    pub processed: Option<Position>,
    /// Set from a key error until the next item.
    pub key_wait: Option<KeyWait>,
}

fn bytes(records: &[Record]) -> usize {
    records.iter().map(|record| record.data.len() + record.partition_key.len() + RECORD_OVERHEAD_BYTES).sum()
}

impl Queue {
    /// Whether waiting would turn the next records from a new gap into queued records.
    pub fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes > bytes_max && !matches!(self.items.back(), Some(Item::Gap(..)))
    }

    pub fn push(&mut self, item: Item, bytes_max: usize) {
        self.key_wait = None;
        if self.stop.is_some() {
            return;
        }
        let Item::Records(records, _) = &item else { return self.items.push_back(item) };
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return };
        if let Some(Item::Gap(_, end)) = self.items.back_mut() {
            end.clone_from(&last.sequence_number);
        } else if self.bytes > bytes_max {
            self.items.push_back(Item::Gap(first.sequence_number.clone(), last.sequence_number.clone()));
        } else {
            self.bytes += bytes(records);
            self.items.push_back(item);
        }
    }

    /// The next item. The end stays in the queue.
    pub fn pop(&mut self) -> Option<Item> {
        match self.items.front()? {
            Item::End => return Some(Item::End),
            Item::Records(records, _) => self.bytes -= bytes(records),
            Item::Gap(..) | Item::Corrupt(_) | Item::Trimmed(_) => {}
        }
        self.items.pop_front()
    }

    pub fn has_items(&self) -> bool {
        !self.items.is_empty()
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

    #[test]
    fn records_and_gaps_cover_the_shard_in_order_within_the_memory_bound() {
        for seed in 0..100 {
            let (random, mut queue) = (SeededRandom::new(seed), Queue::default());
            let (mut pushed, mut popped) = (0, 0);
            while pushed < 200 || queue.has_items() {
                if pushed < 200 && random.u64() % 10 <= seed % 9 {
                    let record = Record { sequence_number: pushed.to_string(), ..Record::default() };
                    queue.push(Item::Records(vec![record], 0), 500);
                    pushed += 1;
                    assert!(queue.items.len() <= 5, "seed {seed}");
                    continue;
                }
                let (first, last) = match queue.pop() {
                    Some(Item::Records(records, _)) => (records[0].sequence_number.clone(), popped.to_string()),
                    Some(Item::Gap(first, last)) => (first, last),
                    _ => continue,
                };
                assert_eq!(first, popped.to_string(), "seed {seed}");
                popped = last.parse::<u32>().expect("a number") + 1;
            }
            assert_eq!(popped, 200, "seed {seed}");
        }
    }
}
