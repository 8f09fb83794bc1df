//! Counts a queue's records. Counters have gaps, so those that were never delivered must be read to be counted.

use super::reader::{SCAN_RECORDS_MAX, kept_from, scan_since, visible_from};
use super::{Definition, LedQueues, QueueReplica, check_not_moved, not_before, record_metric, with_queue};
use crate::tier::Lookup;
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_metric_store::KinesisMetric;
use anabranch_queue::limits::COUNTED_MAX;
use anabranch_queue::{Counts, Queue, QueueKey, RecordKey};
use anabranch_types::{Counter, StreamUid, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long one count scans.
const SCAN_TIME: Duration = Duration::from_millis(500);
/// A span grows until it has so many records. That bounds the number of spans.
const SPAN_RECORDS: u64 = 100;
/// With more queues in a group, spans grow in proportion. That bounds the spans of all queues together.
const QUEUES_WITH_SMALL_SPANS: u64 = 8;

/// The ranges that earlier counts have read, by their start. Each record is therefore read about once.
#[derive(Default)]
pub(super) struct Backlog(BTreeMap<RecordKey, Span>);

#[derive(Clone, Copy)]
struct Span {
    end: Counter,
    records: u64,
    first_arrival: Option<Timestamp>,
}

pub(super) async fn count(led: &LedQueues, key: QueueKey) -> Result<Counts, NodeError> {
    let replica = led.replica();
    let definition = Definition::find(replica, key)?;
    replica.read_barrier().await?;
    let until = replica.monotonic() + SCAN_TIME;
    let backlog = Arc::clone(led.backlogs.lock().entry(key).or_default());
    let mut backlog = backlog.lock().await;

    let (mut counts, cursors) = with_queue(replica, key, |queue| (queue.counts(), definition.cursors(replica, queue)));
    let cursors: BTreeMap<_, _> =
        cursors.into_iter().map(|(shard, at)| (shard, at.max(kept_from(replica, key.stream, shard)))).collect();
    let horizon = visible_from(replica, key.stream);
    check_not_moved(replica, key, cursors.keys().copied())?;
    backlog.0.retain(|(shard, start), span| {
        cursors.get(shard).is_some_and(|cursor| start >= cursor) && span.first_arrival.is_none_or(|at| at >= horizon)
    });

    let tip = replica.shared().published();
    for (shard, mut at) in cursors {
        let mut has_first = false;
        let shard_key = ShardKey { stream: key.stream, shard };
        // Counting the records in the tier would download them all. A count of 0 would let an autoscaler stop every worker.
        if let Some(lookup) = Lookup::released(&replica.shared(), shard_key, at, not_before(&definition.attachment)) {
            let arrival = lookup.arrival(replica.for_tier(), until.saturating_sub(replica.monotonic())).await;
            counts.oldest_arrival = Some(counts.oldest_arrival.map_or(arrival, |oldest| oldest.min(arrival)));
            counts.visible += 1;
            counts.has_more_visible = true;
            has_first = true;
        }
        if let Some(lookup) = Lookup::released(&replica.shared(), shard_key, at, Timestamp::EPOCH) {
            at = lookup.last_released().counter.next();
            backlog.0.retain(|(of, start), _| *of != shard || *start >= at);
        }

        while at < tip {
            // The first record of every shard is needed for the oldest arrival.
            let may_scan = !has_first || (counts.visible < COUNTED_MAX && replica.monotonic() < until);
            let span = match backlog.0.get(&(shard, at)).copied() {
                Some(span) => span,
                None if may_scan => backlog.scan(led, &definition, (shard, at)).await?,
                None => {
                    counts.has_more_visible |= has_records(replica, key.stream, (shard, at));
                    break;
                }
            };
            counts.visible += span.records;
            counts.oldest_arrival = counts.oldest_arrival.into_iter().chain(span.first_arrival).min();
            at = span.end;
            has_first = true;
        }
    }

    record_retention_used(led, key, &definition, &counts);
    Ok(counts)
}

/// Records the age of the queue's oldest record, as a percentage of the stream's retention.
fn record_retention_used(led: &LedQueues, key: QueueKey, definition: &Definition, counts: &Counts) {
    let replica = led.replica();
    let oldest = with_queue(replica, key, Queue::oldest_arrival).into_iter().chain(counts.oldest_arrival).min();
    let age = Duration::from_millis(oldest.map_or(0, |at| replica.env().now().millis_since(at)));
    let percent = 100.0 * age.div_duration_f64(definition.stream.stream.retention);
    record_metric(replica, &definition.attachment, KinesisMetric::QueueRetentionUsed, percent);
}

fn has_records(replica: QueueReplica<'_>, stream: StreamUid, (shard, from): RecordKey) -> bool {
    let newest = replica.shared().state.read().shard(stream, shard).and_then(|shard| shard.newest);
    newest.is_some_and(|newest| newest.last >= from)
}

impl Backlog {
    /// Counts from `start`, at most up to the next known span, and remembers the result.
    async fn scan(&mut self, led: &LedQueues, queue: &Definition, start: RecordKey) -> Result<Span, NodeError> {
        let (shard, from) = start;
        let known = self.0.range(start..=(shard, Counter::END)).next().map_or(Counter::END, |(key, _)| key.1);
        let scanned =
            scan_since(led.replica(), queue.stream.stream.uid, start, not_before(&queue.attachment), SCAN_RECORDS_MAX);
        let (records, next) = match scanned.await {
            Ok(reply) => (reply.records.to_vec(), reply.next),
            Err(NodeError::CorruptRecords { next, .. }) => (Vec::new(), next),
            Err(NodeError::Throttled { .. }) => {
                return Err(NodeError::unavailable("the disk is busy with other reads"));
            }
            Err(error) => return Err(error),
        };

        let records = &records[..records.partition_point(|record| record.counter < known)];
        let first_arrival = records.first().map(|record| record.arrival);
        let span = Span { end: next.min(known), records: records.len() as u64, first_arrival };

        let queues = led.backlogs.lock().len() as u64;
        let span_records = SPAN_RECORDS * queues.div_ceil(QUEUES_WITH_SMALL_SPANS);
        match self.0.range_mut((shard, Counter::ZERO)..start).next_back() {
            Some((_, last)) if last.records < span_records => {
                let first_arrival = last.first_arrival.or(first_arrival);
                *last = Span { end: span.end, records: last.records + span.records, first_arrival };
            }
            _ if span.end > from => _ = self.0.insert(start, span),
            _ => {}
        }
        Ok(span)
    }
}
