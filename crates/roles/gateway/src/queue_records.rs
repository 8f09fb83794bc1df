//! The operations on a queue's records (docs/internals/design/consumers.md#queues).

mod counts;
pub(crate) mod handles;
mod receive;
mod settle;
mod watch;

pub(crate) use counts::{count_queue_records, measure_queues};
pub(crate) use receive::{receive_dead_letter_queue_records, receive_queue_records};
pub(crate) use settle::{
    acknowledge_dead_letter_queue_records, acknowledge_queue_records, restore_dead_letter_queue_records,
    update_dead_letter_queue_records_visibility, update_queue_records_visibility,
};
pub(crate) use watch::QueueWatches;

use crate::gateway::Gateway;
use anabranch_catalog::{Attachment, StreamMap};
use anabranch_cluster::NodeError;
use anabranch_metric_store::{KinesisMetric, Minute};
use anabranch_queue::{Call, Malformed, QueueKey, decode};
use anabranch_service::{ApiError, RequestContext};
use anabranch_types::{AttachmentArn, GroupId, Monotonic};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A queue in this node's view.
struct Queue {
    map: Arc<StreamMap>,
    attachment: Arc<Attachment>,
}

impl Queue {
    async fn find(gateway: &Gateway, context: &RequestContext, arn: &AttachmentArn) -> Result<Self, ApiError> {
        let (map, attachment) = crate::attachments::find(gateway, context, arn).await?;
        Ok(Queue { map, attachment })
    }

    /// The same queue with the groups of the newest view.
    fn current(&self, gateway: &Gateway) -> Queue {
        Queue { map: gateway.current_map(&self.map), attachment: Arc::clone(&self.attachment) }
    }

    fn key(&self) -> QueueKey {
        QueueKey { stream: self.map.stream.uid, id: self.attachment.id.0 }
    }

    /// Includes the groups of closed shards, whose records may be unacknowledged.
    fn groups(&self) -> BTreeSet<GroupId> {
        self.map.shards().iter().map(|shard| shard.group).collect()
    }

    /// Sends an idempotent call to the leader of `group`.
    async fn call<T: DeserializeOwned>(
        &self,
        gateway: &Gateway,
        group: GroupId,
        call: Call,
        deadline: Monotonic,
    ) -> Result<T, NodeError> {
        let message = call.encode(self.key());
        let reply = gateway.router.call(group, deadline, move |node| {
            let message = message.clone();
            async move { node.queue(group, message, false).await }
        });
        decode(&reply.await?).map_err(malformed)
    }

    fn record(&self, gateway: &Gateway, samples: &[(KinesisMetric, u64)]) {
        let samples = samples.iter().map(|&(metric, value)| (metric, value as f64));
        let Attachment { id, name, .. } = &*self.attachment;
        gateway.options.metrics.record_queue(*id, name, samples, Minute::of(gateway.now()));
    }
}

/// Rounds up, so that a record is never hidden for less than its timeout.
fn millis(timeout: Duration) -> u32 {
    u32::try_from(timeout.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

fn malformed(error: Malformed) -> NodeError {
    NodeError::Corrupt { reason: error.to_string() }
}
