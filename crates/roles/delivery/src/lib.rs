//! Delivers the records of channels to S3-compatible stores (docs/internals/design/consumers.md#channels).
//!
//! Start with `step.rs`, which keeps each record in one object. `worker.rs` decides which node takes a step, and when.

mod batch;
mod limits;
mod monitor;
mod shard_io;
mod slots;
mod standby;
mod step;
mod worker;

#[cfg(test)]
mod tests;

pub use limits::MEMORY_BYTES;

use anabranch_catalog::ShardMap;
use anabranch_channel::{BucketClient, ChannelKey};
use anabranch_gateway::Gateway;
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{AttachmentKind, GroupId, KmsKeyId, NodeId, S3Bucket};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Creates the client of a bucket whose objects the store encrypts with the given key. It may block.
pub type OpenBucket = dyn Fn(&S3Bucket, Option<&KmsKeyId>) -> Result<Box<dyn BucketClient>, String> + Send + Sync;

/// One node's part in the delivery of all channels.
pub struct Delivery {
    pub node: NodeId,
    pub gateway: Gateway,
    pub open_bucket: Arc<OpenBucket>,
    /// Whether a node has stopped responding. A wrong result only costs time.
    pub is_down: Box<dyn Fn(NodeId) -> bool + Send + Sync>,
    /// Whether this node leads a replication group.
    pub leads: Box<dyn Fn(GroupId) -> bool + Send + Sync>,
    pub env: Env,
}

impl Delivery {
    /// Runs until the tasks of `env` stop. Returns a function that renders the metrics of channels as Prometheus text.
    pub fn start(self) -> impl Fn() -> String + Send + Sync {
        let delivery = Arc::new(self);
        let metrics = Arc::new(Mutex::new(String::new()));
        delivery.spawn("channel_monitor", monitor::run(Arc::clone(&delivery), Arc::clone(&metrics)));
        delivery.spawn("channels", Arc::clone(&delivery).start_workers());
        // The last measurement would otherwise stay on a node that keeps running.
        let tasks = delivery.env.tasks.clone();
        move || if tasks.is_stopping() { String::new() } else { metrics.lock().clone() }
    }

    /// A worker ends by itself when its channel is deleted.
    async fn start_workers(self: Arc<Self>) {
        let slots = Arc::new(slots::Slots::new());
        let view = self.gateway.view();
        let mut started = BTreeSet::new();
        loop {
            let map = Arc::clone(&view.load().map);
            let current = channels(&map);
            for key in current.difference(&started) {
                self.spawn("channel", worker::run(Arc::clone(&self), Arc::clone(&slots), *key));
            }
            started = current;
            view.wait(|view| !view.map.shares_attachments_of(&map)).await;
        }
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.env.tasks.spawn_until_stopped(name, OnFailure::ShutDown, task);
    }
}

fn channels(map: &ShardMap) -> BTreeSet<ChannelKey> {
    let channels = map.attachments(AttachmentKind::Channel);
    channels.map(|(map, channel)| ChannelKey { stream: map.stream.uid, id: channel.id.0 }).collect()
}
