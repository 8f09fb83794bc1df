//! Finds the objects that a recovery or a restored directory has left unused, and tells when `removal` deletes them.

use super::extension::{REQUESTS_AT_ONCE, row_of};
use super::lookup::unreachable_error;
use super::plan::chain::Listed;
use super::verify::confirmed_tier;
use super::{Tier, TierReplica};
use anabranch_catalog::ShardMap;
use anabranch_cluster::{MetadataNode, NodeError, ShardKey, UnknownFolder, ViewWatch};
use anabranch_s3::StoreError;
use anabranch_shard::{TierRow, tier_folder};
use anabranch_types::{ShardId, StreamUid};
use futures::future::try_join_all;
use std::sync::Weak;
use std::time::Duration;

const LOST_SHARD_DELETION: &str =
    "deleted with the stream, or with the later records of a new shard that reuses the ID, after the grace period";

/// The objects of `folder` after those that `row` has, or is uploading.
pub(super) fn unused_part(folder: Listed, row: &TierRow) -> Option<Listed> {
    let generation = folder.first.generation;
    let run = row.runs().find(|(run, _)| (run.generation, run.source) == (generation, None));
    let used = run.map_or(0, |(_, numbers)| numbers.end) + u64::from(row.pending_in(generation).is_some());
    let first = used.max(folder.first.number);
    (first < folder.end).then(|| Listed { first: folder.name(first), ..folder })
}

/// A line for each range of a shard's unused objects. The stream's first shard adds the folders of the lost ones.
pub(super) async fn describe(replica: TierReplica<'_>, key: ShardKey) -> Result<Vec<String>, NodeError> {
    let Some(view) = replica.view() else { return Ok(Vec::new()) };
    let map = view.load().map.clone();
    let Some((settings, stream)) = map.active_tier().zip(map.stream(key.stream)) else { return Ok(Vec::new()) };
    let tier = confirmed_tier(replica).await?;
    let unreachable = |error: StoreError| unreachable_error(&error.to_string());

    let own = (tier.objects.cluster, key.stream);
    let listed = tier.objects.newer(own, key.shard, &TierRow::default()).await.map_err(unreachable)?;
    // A row from after the listing has every upload in it.
    replica.read_barrier().await?;
    let (row, _) = row_of(replica, key);
    let mut lines = Vec::new();
    for objects in Vec::from_iter(listed.into_iter().filter_map(|folder| unused_part(folder, &row))) {
        let kept_for = stream.stream.retention + settings.grace();
        let deletion = deletion(tier, &row, objects, kept_for).await.map_err(unreachable)?;
        lines.push(format!("{}: {objects}: {deletion}", key.shard));
    }

    if stream.shards().first().is_some_and(|first| first.id == key.shard) {
        let metadata = tier.metadata.get().and_then(Weak::upgrade);
        let metadata = metadata.ok_or_else(|| NodeError::unavailable("the node is starting or stopping"))?;
        let lost = tier.lost_shards(&*metadata, view, key.stream).await.map_err(|cause| unreachable_error(&cause))?;
        for (shard, folder) in lost {
            lines.push(format!("the lost {shard}: {folder}: {LOST_SHARD_DELETION}"));
        }
    }
    Ok(lines)
}

async fn deletion(tier: &Tier, row: &TierRow, objects: Listed, kept_for: Duration) -> Result<String, StoreError> {
    if row.is_stale {
        return Ok("kept while the shard is still looking for its objects; see `anabranch health`".to_owned());
    }

    let oldest = tier.objects.header(objects.first).await?.ok();
    let time = oldest
        .map(|header| format!(", from {} on", header.last().arrival.plus(kept_for).to_rfc3339()))
        .unwrap_or_default();
    Ok(format!("deleted with the shard's later records{time}; a trim or a shorter retention makes that earlier"))
}

impl Tier {
    /// The folders of the streams and shards that `map` lacks.
    ///
    /// # Errors
    /// The store's failure.
    pub async fn unknown_folders(&self, map: &ShardMap) -> Result<Vec<UnknownFolder>, StoreError> {
        let names = self.objects.folders(&self.objects.cluster.to_string()).await?;
        let streams = Vec::from_iter(names.iter().filter_map(|name| name.parse().ok().map(StreamUid)));
        let mut folders = Vec::new();
        for some in streams.chunks(REQUESTS_AT_ONCE) {
            let found = try_join_all(Vec::from_iter(some.iter().map(|uid| self.unknown_folders_of(map, *uid)))).await?;
            folders.extend(found.into_iter().flatten());
        }
        Ok(folders)
    }

    async fn unknown_folders_of(&self, map: &ShardMap, stream: StreamUid) -> Result<Vec<UnknownFolder>, StoreError> {
        let path_of = |shard| tier_folder(self.objects.cluster, stream, shard);
        let mut candidates = vec![None];
        if map.stream(stream).is_some() {
            let names = self.objects.folders(&path_of(None)).await?;
            candidates = Vec::from_iter(names.iter().filter_map(|name| name.parse().ok().map(ShardId)).map(Some));
        }
        candidates.retain(|shard| !map.knows_tier_folder(stream, *shard));

        let mut folders = Vec::new();
        for shard in candidates {
            let path = path_of(shard);
            // Some stores keep empty folders.
            if !self.objects.list(&path).await?.is_empty() {
                folders.push(UnknownFolder { stream, shard, path });
            }
        }
        folders.sort();
        Ok(folders)
    }

    /// The shards of a reshard that the catalog has lost, with their folders.
    pub(super) async fn lost_shards(
        &self,
        metadata: &dyn MetadataNode,
        view: &ViewWatch,
        stream: StreamUid,
    ) -> Result<Vec<(ShardId, String)>, String> {
        let map = view.load().map.clone();
        let mut folders = self.unknown_folders_of(&map, stream).await?;
        if !folders.is_empty() {
            // This node's replica of the catalog may only be behind.
            let version = metadata.version().await.map_err(|error| error.to_string())?;
            let view = view.wait(|view| view.map.version() >= version).await;
            folders.retain(|folder| !view.map.knows_tier_folder(stream, folder.shard));
        }
        Ok(folders.into_iter().filter_map(|folder| Some((folder.shard?, folder.path))).collect())
    }
}
