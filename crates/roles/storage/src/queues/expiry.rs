//! Counts and logs the records that expire before a queue's workers have acknowledged them.
//!
//! A queue's state lists the delivered ones. The others must be read before the entry that hides them.

use super::reader::{SCAN_RECORDS_MAX, scan};
use super::{QueueReplica, not_before, record_metric, with_queue};
use crate::tier::FETCH_WAIT;
use anabranch_catalog::Attachment;
use anabranch_cluster::NodeError;
use anabranch_metric_store::KinesisMetric as Metric;
use anabranch_queue::QueueKey;
use anabranch_shard::{GroupState, Shard, Stream};
use anabranch_types::{AttachmentId, AttachmentKind, Counter, Monotonic, RecordMark, ShardId, StreamUid, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// What one queue has lost in one group.
#[derive(Default)]
pub(super) struct Expired {
    pub undelivered: usize,
    pub unacknowledged: usize,
    pub dead_letters: usize,
    /// Whether counting ended early.
    pub is_lower_bound: bool,
}

impl Expired {
    pub fn report(&self, replica: QueueReplica<'_>, queue: &Attachment) {
        let Expired { undelivered, unacknowledged, dead_letters, is_lower_bound } = *self;
        if undelivered + unacknowledged + dead_letters == 0 {
            return;
        }
        tracing::warn!(
            queue = queue.name.as_str(), group = %replica.id(),
            undelivered, unacknowledged, dead_letters, is_lower_bound,
            "records of a queue have expired or were trimmed; repair or add workers, or raise the stream's retention period"
        );
        record_metric(replica, queue, Metric::QueueExpired, (undelivered + unacknowledged) as f64);
        record_metric(replica, queue, Metric::DeadLettersExpired, dead_letters as f64);
    }
}

/// A shard that is about to lose the records that precede `horizon` in both arrival and counter.
struct Endangered {
    stream: StreamUid,
    shard: ShardId,
    horizon: RecordMark,
    /// The queues that may not have delivered them all, with their cursors.
    queues: Vec<(Arc<Attachment>, Counter)>,
}

/// The records that an entry will hide before their first delivery.
#[derive(Default)]
pub(crate) struct Undelivered(BTreeMap<AttachmentId, (Arc<Attachment>, Expired)>);

impl Undelivered {
    /// `horizon` returns a stream's oldest visible arrival after the entry. It returns within `time`, because expiry
    /// must free the disk whatever the queues hold.
    pub async fn count(
        replica: QueueReplica<'_>,
        horizon: impl Fn(&Stream) -> Timestamp + Sync,
        time: Duration,
    ) -> Self {
        let of_shard = |state: &GroupState, shard: &Shard| {
            Some(RecordMark { counter: Counter::END, arrival: horizon(state.stream(shard.stream)?) })
        };
        Self::count_before(replica, of_shard, time).await
    }

    /// Like [`Self::count`]. `cut` returns the last record that a shard loses.
    pub async fn count_trimmed(
        replica: QueueReplica<'_>,
        cut: impl Fn(&Shard) -> Option<RecordMark> + Sync,
        time: Duration,
    ) -> Self {
        let after = |last: RecordMark| RecordMark {
            counter: last.counter.next(),
            arrival: last.arrival.plus(Duration::from_millis(1)),
        };
        Self::count_before(replica, |_, shard| cut(shard).map(after), time).await
    }

    async fn count_before(
        replica: QueueReplica<'_>,
        horizon: impl Fn(&GroupState, &Shard) -> Option<RecordMark> + Sync,
        time: Duration,
    ) -> Self {
        let mut found = Undelivered::default();
        if endangered(replica, &horizon).is_empty() {
            return found;
        }
        let hurry_at = replica.monotonic() + time / 2;
        let counting = async {
            // A new leader may not have applied the latest cursors.
            let mut is_whole = replica.read_barrier().await.is_ok();
            for shard in endangered(replica, &horizon) {
                is_whole &= found.count_shard(replica, &shard, hurry_at).await.is_ok();
            }
            is_whole
        };
        if !tokio::time::timeout(time, counting).await.unwrap_or(false) {
            tracing::warn!(group = %replica.id(), "cannot read all expiring records; queues may lose some uncounted");
            found.0.values_mut().for_each(|(_, expired)| expired.is_lower_bound = true);
        }
        found
    }

    /// All queues share the scans. From `hurry_at`, it scans only once from each cursor.
    async fn count_shard(
        &mut self,
        replica: QueueReplica<'_>,
        of: &Endangered,
        hurry_at: Monotonic,
    ) -> Result<(), NodeError> {
        let cursor_from = |from: Counter| of.queues.iter().map(|queue| queue.1).filter(|at| *at >= from).min();
        let mut next = cursor_from(Counter::ZERO);
        while let Some(from) = next {
            let reply = match scan(replica, of.stream, (of.shard, from), SCAN_RECORDS_MAX, FETCH_WAIT).await {
                Err(error) if error.is_fetching() && replica.monotonic() < hurry_at => continue,
                Err(NodeError::CorruptRecords { next: after, .. }) => {
                    next = Some(after);
                    continue;
                }
                reply => reply?,
            };

            let records = reply.records.to_vec();
            let RecordMark { counter, arrival } = of.horizon;
            let expiring = &records[..records.partition_point(|one| one.arrival < arrival && one.counter < counter)];
            let is_last = expiring.len() < records.len() || reply.millis_behind_latest == 0;
            let is_cut = !is_last && replica.monotonic() >= hurry_at;

            for (queue, cursor) in &of.queues {
                let passed = expiring.partition_point(|one| one.counter < *cursor || one.arrival < not_before(queue));
                let (_, expired) = self.0.entry(queue.id).or_insert_with(|| (Arc::clone(queue), Expired::default()));
                expired.undelivered += expiring.len() - passed;
                expired.is_lower_bound |= is_cut;
            }
            next = if is_cut { cursor_from(reply.next) } else { (!is_last).then_some(reply.next) };
        }
        Ok(())
    }

    /// Call it once the entry is applied.
    pub fn report(self, replica: QueueReplica<'_>) {
        for (queue, expired) in self.0.values() {
            expired.report(replica, queue);
        }
    }
}

/// Takes the shards from the group, because the catalog may already have removed a closed one.
fn endangered(
    replica: QueueReplica<'_>,
    horizon: &impl Fn(&GroupState, &Shard) -> Option<RecordMark>,
) -> Vec<Endangered> {
    let Some(view) = replica.view() else { return Vec::new() };
    let view = view.load();
    let shared = replica.shared();
    let state = shared.state.read();

    let shards = state.shards().filter_map(|shard| {
        let stream = shard.stream;
        let horizon = horizon(&state, shard).filter(|at| at.arrival > state.visible_from(shard))?;
        let id = shard.epoch.shard;
        let queues = view.map.stream(stream)?.attachments(AttachmentKind::Queue);
        let queues = Vec::from_iter(queues.map(|queue| (Arc::clone(queue), queue.start_in(id))));
        (!queues.is_empty()).then_some(Endangered { stream, shard: id, horizon, queues })
    });
    let mut shards: Vec<_> = shards.collect();
    drop(state);

    for Endangered { stream, shard, horizon, queues } in &mut shards {
        queues.retain_mut(|(queue, cursor)| {
            let key = QueueKey { stream: *stream, id: queue.id.0 };
            *cursor = with_queue(replica, key, |queue| queue.cursor(*shard)).unwrap_or(*cursor);
            earliest_arrival(&shared.state.read(), *stream, *shard, *cursor).is_some_and(|at| at < horizon.arrival)
        });
    }
    shards.retain(|shard| !shard.queues.is_empty());
    shards
}

/// No visible record at or above `from` arrived earlier. `None` if there is none.
fn earliest_arrival(state: &GroupState, stream: StreamUid, shard: ShardId, from: Counter) -> Option<Timestamp> {
    let shard = state.shard(stream, shard)?;
    if state.released_target(shard, from, Timestamp::EPOCH).is_some() {
        return shard.earliest_released(from);
    }
    let first = state.read_plan(shard.no, from)?.steps.first()?.bucket;
    state.buckets().find(|bucket| bucket.id == first).map(|bucket| bucket.first_arrival)
}
