//! Carries the cursors and unacknowledged records of queues. Their definitions are part of their streams' images.

use crate::call::Call;
use crate::error::{BackupError, unreadable};
use crate::node::Node;
use crate::outage::available;
use crate::upload::Upload;
use anabranch_catalog::StreamMap;
use anabranch_queue::{QueueKey, ShardProgress, decode, encode};
use anabranch_types::{AttachmentKind, ShardId, StreamUid};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeMap;

/// An export mostly waits for its group's read barrier. The replies in flight are parts of the queues' state, which
/// the nodes' memory for queues limits.
const EXPORTS_AT_ONCE: usize = 64;

/// By the queue's id, which a restore keeps, and by shard.
pub(crate) type QueueProgress = BTreeMap<(u128, ShardId), ShardProgress>;

/// The keys that `stream` can have in a [`QueueProgress`].
pub(crate) fn keys(stream: &StreamMap) -> impl Iterator<Item = (u128, ShardId)> {
    let queues = stream.attachments(AttachmentKind::Queue);
    queues.flat_map(move |queue| stream.shards().iter().map(move |shard| (queue.id.0, shard.id)))
}

impl Upload<'_> {
    /// Call it before exporting the stream's records, so that the backup has every unacknowledged one.
    pub async fn export_queues(&mut self, stream: &StreamMap) -> Result<(), BackupError> {
        let node = self.node;
        let exports = futures::stream::iter(keys(stream)).map(|(id, shard)| async move {
            let call = Call::ExportQueue(QueueKey { stream: stream.stream.uid, id }, shard);
            available(node.query::<()>(call, &[]).await).map(|reply| ((id, shard), reply))
        });
        let mut exports = exports.buffer_unordered(EXPORTS_AT_ONCE);
        while let Some((key, reply)) = exports.try_next().await? {
            if let Some(((), reply)) = reply {
                let progress: Option<ShardProgress> = decode(&reply).map_err(unreadable)?;
                self.queues.extend(progress.map(|progress| (key, progress)));
            } else {
                self.unread_queues.push(key);
            }
        }
        Ok(())
    }
}

/// `uid` is the stream's uid in the cluster.
pub(crate) async fn import(
    node: &dyn Node,
    stream: &StreamMap,
    uid: StreamUid,
    all: &QueueProgress,
) -> Result<(), BackupError> {
    for (&(id, shard), progress) in keys(stream).filter_map(|key| all.get_key_value(&key)) {
        node.run(Call::ImportQueue(QueueKey { stream: uid, id }, shard), &encode(progress)).await?;
    }
    Ok(())
}
