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
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The result of [`lost_borrowed_records`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Losses {
    /// The visible records that the tier lacks, unless an operator has given them up.
    pub missing: Vec<MissingRange>,
    /// A known trim ends in an object of these streams, and could hide the erasure of a later one.
    pub uncertain_streams: BTreeSet<String>,
}

/// Checks the shards that read another cluster's folder.
///
/// # Errors
/// [`BackupError`] if a replication group or the store does not respond.
pub fn lost_borrowed_records<'a>(
    node: &'a dyn Node,
    env: &'a Env,
    report: &'a dyn Fn(&str),
) -> LocalBoxFuture<'a, Result<Losses, BackupError>> {
    Box::pin(async move {
        let (cluster, _) = node.query::<ClusterInfo>(Call::Describe, &[]).await?;
        let search = Search { node, tier: TierReader::through(node), own: ClusterId(cluster.id), env };

        let mut lost = Losses::default();
        for uid in cluster.streams {
            let (is_served, image) = node.query::<bool>(Call::ExportStream(uid), &[]).await?;
            let stream = is_served.then(|| stream_of(uid, &image)).transpose()?;
            let Some(stream) = stream.filter(|of| of.stream.tiering != Tiering::Never) else { continue };
            report(&format!("looking for the objects of stream {}", stream.stream.name));
            let checks = stream.shards().iter().map(|shard| search.shard(&stream, shard.epoch().shard));
            let mut checks = futures::stream::iter(checks).buffered(CALLS_AT_ONCE);
            while let Some(found) = checks.try_next().await? {
                lost.missing.extend(found.missing);
                lost.uncertain_streams.extend(found.uncertain_streams);
            }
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
    async fn shard(&self, stream: &StreamMap, shard: ShardId) -> Result<Losses, BackupError> {
        let uid = stream.stream.uid;
        let exported = self.node.query::<Option<(Timestamp, Duration)>>(Call::ExportTier(uid, shard), &[]).await?;
        let (Some((visible_from, _)), row) = exported else { return Ok(Losses::default()) };
        let row = TierRow::decode(&row).map_err(unreadable)?.referenced((self.own, uid));
        let Some(row) = row.filter(|row| super::reads_other_folder(row, self.own)) else {
            return Ok(Losses::default());
        };

        let start = counter_after(row.hidden);
        let kept_from = start.max(stream.stream.kept_from(shard));
        // The owner's deadline is unknown here, so it may also have erased trimmed records from an object.
        let reference = &Reference { row, kept_until: Timestamp::EPOCH };
        let missing_from = |from| async move {
            let target = Target { from, at: visible_from };
            let remains = self.tier.remains(shard, reference, target, self.env.clock.wall()).await?;
            Ok::<_, BackupError>(remains.map(|remains| remains.missing).unwrap_or_default())
        };

        let missing = missing_from(kept_from).await?;
        // Counters have holes, so the space between a trim and the first remaining record proves no loss.
        let is_uncertain = missing.is_empty()
            && start < kept_from
            && missing_from(start).await?.iter().any(|range| range.end > kept_from);

        let mut gaps = Vec::new();
        for range in missing {
            let from = reference.row.lost_at(range.start).map_or(range.start, |given_up| given_up.end);
            Unread::note(&mut gaps, stream, shard, from..range.end);
        }
        Ok(Losses {
            missing: gaps.iter().map(Unread::describe).collect(),
            uncertain_streams: is_uncertain.then(|| stream.stream.name.to_string()).into_iter().collect(),
        })
    }
}
