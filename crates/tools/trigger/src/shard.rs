//! Reads one lease into its backlog, runs the batches, and reports the checkpoint.

use crate::backlog::Backlog;
use crate::config::BACKLOG_BYTES_MAX;
use crate::delivery::Delivery;
use crate::event::Item;
use crate::expiry::{CHECK_INTERVAL, Watch};
use crate::{filter, metrics};
use anabranch_client::{Error, ErrorKind, Event, Lease, Record, unpack_aggregate};
use anabranch_runtime::OsRandom;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// Runs until the lease ends. Dropping the lease then stores the last checkpoint, and hands the shard over.
pub(crate) async fn process(mut lease: Lease, delivery: Arc<Delivery>) -> Result<(), Error> {
    let id = lease.shard_id().to_owned();
    let lost = lease.fenced();
    let mut shard = Shard::new(&id, &delivery);
    tracing::info!(shard = id.as_str(), "processing a shard");
    let is_finished = tokio::select! {
        biased;
        // Another worker may have the shard by now, so the invocations in flight are aborted.
        () = lost => {
            tracing::warn!(shard = id.as_str(), "the lease is lost; the next owner starts at the last checkpoint");
            return Ok(());
        }
        is_finished = shard.run(&mut lease) => is_finished?,
    };
    if is_finished && let Err(error) = lease.finish().await {
        tracing::warn!(shard = id.as_str(), %error, "the final checkpoint failed; the next owner repeats it");
    }
    tracing::info!(shard = id.as_str(), is_finished, "releasing a shard");
    Ok(())
}

struct Shard<'a> {
    id: &'a str,
    delivery: &'a Delivery,
    backlog: Backlog,
    /// This shard's part of [`Delivery::backlog_bytes`].
    counted_bytes: usize,
}

impl<'a> Shard<'a> {
    fn new(id: &'a str, delivery: &'a Delivery) -> Self {
        metrics::shards().increment(1);
        Shard { id, delivery, backlog: Backlog::new(delivery.config.batching), counted_bytes: 0 }
    }

    /// Returns true at the end of the shard, and false once the lease can be handed over.
    async fn run(&mut self, lease: &mut Lease) -> Result<bool, Error> {
        let id = self.id;
        let delivery = self.delivery;
        let stop = CancellationToken::new();
        let mut ending = pin!(lease.ending());
        let mut running = FuturesUnordered::new();
        let mut has_ended = false;
        // A check owns the watch while it runs. Reading waits for it, but the invocations continue.
        let mut watch = None::<Watch>;
        let mut checking = FuturesUnordered::new();
        checking.push(Watch::new(lease, delivery.now()).check(delivery, id, None, false, None));
        let mut check_at = Instant::now();
        let mut is_idle = false;
        let mut is_corrupt = false;
        loop {
            if let Some(position) = self.backlog.checkpoint() {
                lease.mark_processed(position);
            }
            let is_active = !stop.is_cancelled();
            let is_finished = has_ended && self.backlog.is_empty();
            if is_finished || (!is_active && running.is_empty()) {
                return Ok(is_finished);
            }
            // An empty backlog may always read, so that stalled shards cannot stop the others.
            let has_memory = self.count(self.backlog.bytes()) < BACKLOG_BYTES_MAX || self.backlog.is_empty();
            let can_read = has_memory && !has_ended;
            while is_active && let Some(batch) = self.backlog.start(Instant::now(), !can_read) {
                running.push(delivery.attempt(id, batch, &stop));
            }
            let due = self.backlog.next_due(!can_read).map(|(due, _)| due);
            let is_reading = is_active && can_read && watch.is_some() && self.backlog.wants_records();
            is_idle &= is_reading && !is_corrupt;
            tokio::select! {
                biased;
                () = &mut ending, if is_active => stop.cancel(),
                Some((batch, outcome)) = running.next() => {
                    self.backlog.complete(batch, outcome, Instant::now(), &OsRandom);
                }
                Some((checked, event)) = checking.next() => {
                    watch = Some(checked);
                    check_at = Instant::now() + CHECK_INTERVAL;
                    is_idle = true;
                    has_ended |= matches!(event, Some(Event::ShardEnded));
                    if let Some(Event::Records(batch)) = event {
                        batch.records.iter().for_each(|record| self.accept(record));
                    }
                }
                event = lease.next(), if is_reading => match event {
                    Ok(event @ (Event::Records(_) | Event::ShardEnded)) => {
                        is_corrupt = false;
                        let trimmed = lease.take_trimmed();
                        checking.extend(watch.take().map(|watch| watch.check(delivery, id, Some(event), false, trimmed)));
                    }
                    Ok(Event::HandoverRequested | Event::ShutdownRequested | Event::LeaseLost) => stop.cancel(),
                    Err(error) if error.kind() == ErrorKind::Corrupt => {
                        is_corrupt = true;
                        tracing::error!(%error, "a shard waits until its corrupt records are skipped");
                    }
                    Err(error) => return Err(error),
                },
                () = sleep_until(check_at), if watch.is_some() && !has_ended => {
                    checking.extend(watch.take().map(|watch| watch.check(delivery, id, None, is_idle, lease.take_trimmed())));
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if is_active && due.is_some() => {}
            }
        }
    }

    fn accept(&mut self, record: &Record) {
        let Delivery { config, names, .. } = self.delivery;
        let needs_parts = !config.filters.is_empty() || config.batching.lanes > 1;
        let parts = needs_parts.then(|| unpack_aggregate(&record.data)).flatten();
        let passes = |key: &str, data: &[u8]| filter::passes(&config.filters, record, key, data);
        let is_wanted = config.filters.is_empty()
            || passes(&record.partition_key, &record.data)
            || parts.iter().flatten().any(|part| passes(&part.partition_key, &part.data));
        if !is_wanted {
            metrics::records("filtered").increment(1);
            return self.backlog.skip(record.position());
        }
        if parts.is_some() && self.backlog.serialize() {
            tracing::warn!(shard = self.id, "aggregated records mix partition keys, so batches now run one at a time");
        }
        self.backlog.push(&record.partition_key, Item::new(names, self.id, record), Instant::now());
    }

    /// Sets this shard's bytes, and returns those of all shards.
    fn count(&mut self, bytes: usize) -> usize {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.counted_bytes, bytes));
        let total = self.delivery.backlog_bytes.fetch_add(change, Relaxed).wrapping_add(change);
        metrics::buffered_bytes().set(total as f64);
        total
    }
}

impl Drop for Shard<'_> {
    fn drop(&mut self) {
        self.count(0);
        metrics::shards().decrement(1);
    }
}
