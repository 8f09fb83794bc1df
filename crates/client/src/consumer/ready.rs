//! The records for a lease's next batches, which may wait for more.

use super::ConsumerConfig;
use super::queue::RECORD_OVERHEAD_BYTES;
use crate::Record;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// Once all leases together hold more than this, each one with more than an equal share delivers its batch early. The
/// other leases can add at most this much, so the total stays near twice the limit.
const WAITING_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct Ready {
    records: VecDeque<Record>,
    lag: Duration,
    records_max: usize,
    wait: Option<Duration>,
    oldest_received_at: Instant,
    newest_received_at: Instant,
    /// Counted only if batches wait.
    bytes: usize,
    /// The sum of `bytes` over the worker's leases. Each lease holds one reference, and so does the worker.
    total_bytes: Arc<AtomicUsize>,
}

fn bytes(records: &[Record]) -> usize {
    records.iter().map(|record| record.data.len() + record.partition_key.len() + RECORD_OVERHEAD_BYTES).sum()
}

impl Ready {
    pub fn new(config: &ConsumerConfig, total_bytes: &Arc<AtomicUsize>) -> Self {
        Ready {
            records: VecDeque::new(),
            lag: Duration::ZERO,
            records_max: config.max_records.map_or(usize::MAX, |count| count.get() as usize),
            wait: config.max_wait.filter(|wait| !wait.is_zero()),
            oldest_received_at: Instant::now(),
            newest_received_at: Instant::now(),
            bytes: 0,
            total_bytes: Arc::clone(total_bytes),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub fn add(&mut self, mut records: Vec<Record>, lag: Duration, received_at: Instant) {
        if self.wait.is_some() {
            // A slice would keep its whole message in memory, with the records of other shards.
            records.iter_mut().for_each(|record| record.data = Bytes::copy_from_slice(&record.data));
            let added = bytes(&records);
            self.bytes += added;
            self.total_bytes.fetch_add(added, Relaxed);
        }
        self.lag = lag;
        self.newest_received_at = received_at;
        if self.records.is_empty() {
            self.oldest_received_at = received_at;
            self.records = records.into();
        } else {
            self.records.extend(records);
        }
    }

    /// How long the records may still wait for more. `None` if they must not.
    pub fn time_left(&self) -> Option<Duration> {
        let wait = self.wait?;
        let share = WAITING_BYTES_MAX / Arc::strong_count(&self.total_bytes);
        let lacks_memory = self.bytes > share && self.total_bytes.load(Relaxed) > WAITING_BYTES_MAX;
        let is_full = self.records.len() >= self.records_max || lacks_memory;
        (!is_full).then(|| wait.saturating_sub(self.oldest_received_at.elapsed()))
    }

    /// The next batch and its lag.
    pub fn take(&mut self) -> (Vec<Record>, Duration) {
        let records: Vec<Record> = if self.records.len() > self.records_max {
            self.records.drain(..self.records_max).collect()
        } else {
            std::mem::take(&mut self.records).into()
        };
        // A full batch is taken at once, so any rest is from the last addition.
        self.oldest_received_at = self.newest_received_at;
        if self.wait.is_some() {
            let taken = bytes(&records);
            self.bytes -= taken;
            self.total_bytes.fetch_sub(taken, Relaxed);
        }
        (records, self.lag)
    }
}

impl Drop for Ready {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};
    use std::num::NonZeroU32;
    use tokio::time::advance;

    const MINUTE: Duration = Duration::from_secs(60);

    fn loader(records_max: u32, total_bytes: &Arc<AtomicUsize>) -> Ready {
        let mut config = ConsumerConfig::new("stream", "group");
        config.max_records = NonZeroU32::new(records_max);
        config.max_wait = Some(MINUTE);
        Ready::new(&config, total_bytes)
    }

    fn add(ready: &mut Ready, count: usize, size: usize) {
        let record = Record::whole("".into(), "".into(), vec![0; size].into(), std::time::UNIX_EPOCH);
        ready.add(vec![record; count], Duration::ZERO, Instant::now());
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_counts_from_the_oldest_record_and_ends_with_a_full_batch() {
        let mut ready = loader(5, &Arc::default());
        add(&mut ready, 2, 1);
        advance(MINUTE / 3).await;
        add(&mut ready, 2, 1);
        assert_eq!(ready.time_left(), Some(MINUTE * 2 / 3));

        add(&mut ready, 3, 1);
        assert_eq!(ready.time_left(), None);
        assert_eq!(ready.take().0.len(), 5);
        assert_eq!(ready.time_left(), Some(MINUTE));
    }

    #[test]
    fn hundreds_of_waiting_leases_share_one_memory_bound() {
        let total = Arc::default();
        let mut leases: Vec<Ready> = (0..500).map(|_| loader(10_000, &total)).collect();
        let random = SeededRandom::new(1);
        for _ in 0..4_000 {
            let ready = &mut leases[(random.u64() % 500).min(random.u64() % 500) as usize];
            add(ready, 1, 100 << 10);
            if ready.time_left().is_none() {
                ready.take();
            }
            assert!(total.load(Relaxed) <= 2 * WAITING_BYTES_MAX);
        }
        assert!(total.load(Relaxed) > WAITING_BYTES_MAX / 2);
        drop(leases);
        assert_eq!(total.load(Relaxed), 0);
    }
}
