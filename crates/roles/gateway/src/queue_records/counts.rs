//! Counts a queue's records, for a caller and for the metrics.

use super::Queue;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_cluster::NodeError;
use anabranch_metric_store::KinesisMetric as Metric;
use anabranch_queue::limits::COUNTED_MAX;
use anabranch_queue::{Call, Counts};
use anabranch_service::{ApiError, CountQueueRecords, QueueCounts, RequestContext};
use anabranch_types::{AttachmentKind, GroupId, Monotonic};
use std::sync::Arc;
use std::time::Duration;

const MEASURE_EVERY: Duration = Duration::from_secs(15);
const SPLIT_UNKNOWN: &str = "a group of the stream is being split, and the catalog does not respond";

pub(crate) async fn count_queue_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: CountQueueRecords,
) -> Result<QueueCounts, ApiError> {
    let queue = Queue::find(gateway, context, &request.queue).await?;
    let counts = count(gateway, &queue, gateway.deadline(context, gateway.options.read_timeout)).await;
    counts.map_err(|error| resolve::read_failed(&error))
}

async fn count(gateway: &Gateway, queue: &Queue, deadline: Monotonic) -> Result<QueueCounts, NodeError> {
    let attempt = || async {
        let counted = queue.current(gateway);
        let sum = sum_of_groups(gateway, &counted, deadline).await?;
        // A leader that has seen the end of a split before this node omits the shards that have left.
        if gateway.view.load().map.is_splitting(queue.map.stream.uid) {
            gateway.refresh().await.map_err(|_| NodeError::unavailable(SPLIT_UNKNOWN))?;
        }
        let current = gateway.current_map(&queue.map);
        let moved =
            counted.map.shards().iter().find(|old| current.shard(old.id).is_some_and(|new| new.group != old.group));
        moved.map_or(Ok(sum), |shard| Err(NodeError::Moved { group: shard.group }))
    };
    gateway.view.follow_moves(&gateway.env, deadline, attempt).await
}

async fn sum_of_groups(gateway: &Gateway, queue: &Queue, deadline: Monotonic) -> Result<QueueCounts, NodeError> {
    let calls = queue.groups().into_iter().map(|group| queue.call::<Counts>(gateway, group, Call::Count, deadline));
    let calls: Vec<_> = calls.collect();
    let mut sum = QueueCounts::default();
    for part in futures::future::try_join_all(calls).await? {
        sum.has_more_visible |= part.has_more_visible || sum.visible + part.visible > COUNTED_MAX;
        sum.visible = COUNTED_MAX.min(sum.visible + part.visible);
        sum.in_flight += part.in_flight;
        sum.dead_letters += part.dead_letters;
        sum.dead_letters_in_flight += part.dead_letters_in_flight;
        sum.oldest_arrival = sum.oldest_arrival.into_iter().chain(part.oldest_arrival).min();
    }
    Ok(sum)
}

/// Samples the queues whose first shard this node leads, so that one node reports each. It never returns.
pub(crate) async fn measure_queues(gateway: &Gateway, leads: &(dyn Fn(GroupId) -> bool + Sync)) {
    loop {
        gateway.env.tick(MEASURE_EVERY).await;
        for queue in led_queues(gateway, leads) {
            let deadline = gateway.env.clock.monotonic() + gateway.options.read_timeout;
            let Ok(counts) = count(gateway, &queue, deadline).await else { continue };
            let samples = [
                (Metric::QueueVisible, counts.visible),
                (Metric::QueueInFlight, counts.in_flight),
                (Metric::DeadLettersVisible, counts.dead_letters - counts.dead_letters_in_flight),
                (Metric::DeadLettersInFlight, counts.dead_letters_in_flight),
                (Metric::QueueOldestAge, counts.oldest_arrival.map_or(0, |at| gateway.now().millis_since(at))),
            ];
            queue.record(gateway, &samples);
        }
    }
}

fn led_queues(gateway: &Gateway, leads: &dyn Fn(GroupId) -> bool) -> Vec<Queue> {
    let view = gateway.view.load();
    let all = view.map.attachments(AttachmentKind::Queue);
    let led = all.filter(|(map, _)| map.shards().first().is_some_and(|shard| leads(shard.group)));
    led.map(|(map, attachment)| Queue { map: Arc::clone(map), attachment: Arc::clone(attachment) }).collect()
}
