//! Finds the borrowed records that their owner has deleted since the restore.

use super::Reference;
use super::check::CALLS_AT_ONCE;
use super::objects::TierReader;
use crate::call::{Call, ClusterInfo};
use crate::error::{BackupError, unreadable};
use crate::manifest::{MissingRange, Unread, stream_of};
use crate::node::Node;
use anabranch_catalog::{StreamMap, Tiering};
use anabranch_runtime::Env;
use anabranch_shard::{Target, TierRow, counter_after};
use anabranch_types::{ClusterId, ShardId, Timestamp};
use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryStreamExt};
use std::time::Duration;

/// The visible records that the tier lacks, in the shards that read another cluster's folder.
///
/// # Errors
/// [`BackupError`] if a replication group or the store does not respond.
pub fn lost_borrowed_records<'a>(
    node: &'a dyn Node,
    env: &'a Env,
    report: &'a dyn Fn(&str),
) -> LocalBoxFuture<'a, Result<Vec<MissingRange>, BackupError>> {
    Box::pin(async move {
        let (cluster, _) = node.query::<ClusterInfo>(Call::Describe, &[]).await?;
        let search = Search { node, tier: TierReader::through(node), own: ClusterId(cluster.id), env };

        let mut lost = Vec::new();
        for uid in cluster.streams {
            let (is_served, image) = node.query::<bool>(Call::ExportStream(uid), &[]).await?;
            let stream = is_served.then(|| stream_of(uid, &image)).transpose()?;
            let Some(stream) = stream.filter(|of| of.stream.tiering != Tiering::Never) else { continue };
            report(&format!("looking for the objects of stream {}", stream.stream.name));
            let checks = stream.shards().iter().map(|shard| search.gaps(&stream, shard.epoch().shard));
            let gaps = futures::stream::iter(checks).buffered(CALLS_AT_ONCE).try_concat().await?;
            lost.extend(gaps.iter().map(Unread::describe));
        }
        Ok(lost)
    })
}

struct Search<'a> {
    node: &'a dyn Node,
    tier: TierReader<'a>,
    own: ClusterId,
    env: &'a Env,
}

impl Search<'_> {
    async fn gaps(&self, stream: &StreamMap, shard: ShardId) -> Result<Vec<Unread>, BackupError> {
        let uid = stream.stream.uid;
        let exported = self.node.query::<Option<(Timestamp, Duration)>>(Call::ExportTier(uid, shard), &[]).await?;
        let (Some((visible_from, _)), row) = exported else { return Ok(Vec::new()) };
        let row = TierRow::decode(&row).map_err(unreadable)?.referenced((self.own, uid));
        let Some(row) = row.filter(|row| super::reads_other_folder(row, self.own)) else { return Ok(Vec::new()) };

        let target = Target { from: counter_after(row.hidden).max(stream.stream.kept_from(shard)), at: visible_from };
        // The owner's deadline is unknown here, so it may also have erased trimmed records from an object.
        let reference = Reference { row, kept_until: Timestamp::EPOCH };
        let remains = self.tier.remains(shard, &reference, target, self.env.clock.wall()).await?;

        let mut gaps = Vec::new();
        for range in remains.into_iter().flat_map(|remains| remains.missing) {
            Unread::note(&mut gaps, stream, shard, range);
        }
        Ok(gaps)
    }
}
