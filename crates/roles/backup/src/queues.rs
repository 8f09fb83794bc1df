//! Carries the cursors and unacknowledged records of queues. Their definitions are part of their streams' images.

use crate::call::Call;
use crate::error::{BackupError, unreadable};
use crate::node::Node;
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

/// Call it before exporting the stream's records, so that the backup has every unacknowledged one.
pub(crate) async fn export(node: &dyn Node, stream: &StreamMap) -> Result<QueueProgress, BackupError> {
    let exports = futures::stream::iter(keys(stream)).map(|(id, shard)| async move {
        let call = Call::ExportQueue(QueueKey { stream: stream.stream.uid, id }, shard);
        let progress: Option<ShardProgress> = decode(&node.query::<()>(call, &[]).await?.1).map_err(unreadable)?;
        Ok::<_, BackupError>(progress.map(|progress| ((id, shard), progress)))
    });
    let exported: Vec<_> = exports.buffer_unordered(EXPORTS_AT_ONCE).try_collect().await?;
    Ok(exported.into_iter().flatten().collect())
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
