//! Checks which of the referenced objects still exist, and gives them to the shards of a restore.

use super::Reference;
use super::objects::{Access, Remains, TierReader, missing, unusable};
use crate::call::Call;
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::import::Skipped;
use crate::job::Job;
use crate::manifest::{Manifest, MissingRange, Records, State, Unread, stream_of};
use crate::node::{Node, SHARDS_AT_ONCE};
use crate::restore::{RestoreOptions, Restored};
use crate::verify::Verified;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{TierRead, pack};
use anabranch_s3::{S3Options, open_tier};
use anabranch_shard::{Target, counter_after};
use anabranch_storage::TierObjects;
use anabranch_types::{ClusterId, Counter, ShardId, StreamUid};
use futures::future::LocalBoxFuture;
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// What is left of the references of a backup.
#[derive(Default)]
pub(crate) struct Surviving {
    /// By the stream's uid in the backup. Empty if the cluster has no tier.
    shards: BTreeMap<(StreamUid, ShardId), Remains>,
    /// The records that are gone, although they would not have expired.
    missing: Vec<MissingRange>,
}

impl Surviving {
    fn note(&mut self, stream: &StreamMap, shard: ShardId, ranges: &[Range<Counter>]) {
        let mut gaps = Vec::new();
        ranges.iter().for_each(|range| Unread::note(&mut gaps, stream, shard, range.clone()));
        self.missing.extend(gaps.iter().map(Unread::describe));
    }

    /// Fails if records are gone, unless gaps are allowed.
    fn check(&self, manifest: &Manifest, options: &RestoreOptions) -> Result<(), BackupError> {
        if self.missing.is_empty() || options.allow_gaps {
            return Ok(());
        }
        let cause = if self.shards.is_empty() {
            "this cluster has none, or has not reached it: configure the same location on every storage node"
        } else {
            "this cluster's tier lacks the records below, or their objects are damaged: check its location, restore the objects"
        };
        let lines = self.missing.iter().map(|MissingRange { stream, shard_id, from, until }| {
            format!("\n  {shard_id} of {stream} between {from} and {until}")
        });
        failed(format!(
            "backup {} refers to the tier of cluster {}, but {cause}, choose another backup with --id, or \
             pass --allow-gaps to restore all other records{}",
            manifest.id,
            ClusterId(manifest.cluster),
            lines.collect::<String>()
        ))
    }
}

/// A restore whose streams exist and have no records yet, unless it is continued.
pub(crate) struct ReferenceImport<'a> {
    pub job: &'a Job<'a>,
    pub node: &'a dyn Node,
    pub tier: &'a TierReader<'a>,
    /// The id of the target.
    pub cluster: u128,
    pub manifest: &'a Manifest,
    pub state: &'a State,
    /// The uid in the cluster for each uid in the backup.
    pub uids: &'a BTreeMap<StreamUid, StreamUid>,
    pub options: &'a RestoreOptions,
}

impl ReferenceImport<'_> {
    /// Gives the new streams their objects or the records of those, before any of their other records.
    pub async fn run(&self, restored: &mut Restored, skipped: &mut Skipped) -> Result<(), BackupError> {
        let ReferenceImport { job, manifest, options, .. } = self;
        let is_outdated = self.tier.is_outdated.get();
        if is_outdated {
            job.warn("a node is older than 0.4.0, so the objects in the tier are only borrowed, and few are checked");
        }
        let copies = !options.streams.is_empty() && manifest.cluster != self.cluster && !is_outdated;
        let surviving = if copies { self.copy(skipped).await? } else { self.borrow().await? };
        restored.backup.missing.extend(surviving.missing);
        if surviving.shards.is_empty() {
            return Ok(());
        }

        if !is_outdated {
            self.warn_of_newer_objects(&surviving.shards).await;
        }
        restored.copied_from_tier = copies;
        let mut sources = referring(manifest).flat_map(|(_, records)| sources_of(records));
        if !copies && sources.any(|(cluster, _)| cluster != self.cluster) {
            restored.borrowed_until = restored.backup.tier.as_ref().map(|tier| tier.kept_until.clone());
        }
        for (source, records) in referring(manifest) {
            job.warn_of_expiry(&*stream_of(*source, &self.state.streams[source])?, records, options.retention_min);
        }
        Ok(())
    }

    async fn warn_of_newer_objects(&self, shards: &BTreeMap<(StreamUid, ShardId), Remains>) {
        let mut ranges = Vec::new();
        for some in Vec::from_iter(shards).chunks(SHARDS_AT_ONCE) {
            let reads = some.iter().map(|((_, id), of)| self.tier.read::<Vec<String>>(*id, &of.row, TierRead::Newer));
            match try_join_all(reads).await {
                Ok(replies) => ranges.extend(replies.into_iter().flat_map(|(ranges, _)| ranges)),
                Err(error) => return self.job.warn(format!("cannot list the objects after the backup: {error}")),
            }
        }
        if !ranges.is_empty() {
            self.job.warn(format!(
                "these objects in the tier are newer than the backup, and are not restored. A cluster that owns or \
                 adopts their folder deletes them with the restored ones, so copy them to keep them: {}",
                ranges.join(", ")
            ));
        }
    }

    async fn copy(&self, skipped: &mut Skipped) -> Result<Surviving, BackupError> {
        let ReferenceImport { job, node, tier, manifest, state, uids, options, .. } = *self;
        let mut found = job.check_references(tier, (manifest, state), options).await?;
        if found.shards.is_empty() {
            return Ok(found);
        }
        let shards = found.shards.iter_mut().map(|((source, shard), remains)| (uids[source], *shard, remains));
        job.copy_references((node, tier), shards, options.allow_gaps.then_some(skipped)).await?;

        let mut copied = Surviving::default();
        for (source, records) in referring(manifest) {
            let stream = stream_of(*source, &state.streams[source])?;
            for shard in records.tier.keys() {
                let Some(remains) = found.shards.get(&(*source, *shard)) else {
                    return failed("the cluster's tier was turned off during the restore: configure it again");
                };
                copied.note(&stream, *shard, &remains.missing);
            }
        }
        copied.shards = found.shards;
        copied.check(manifest, options).map(|()| copied)
    }

    async fn borrow(&self) -> Result<Surviving, BackupError> {
        let ReferenceImport { job, node, tier, manifest, state, uids, options, .. } = *self;
        // This cancels the deletion of a deleted stream's objects, so it precedes the check that counts.
        if let Some((shard, first)) = referring(manifest).find_map(|(_, records)| records.tier.first_key_value())
            && tier.surviving(*shard, &first.row).await?.is_some()
        {
            for (source, records) in referring(manifest) {
                node.run(Call::BorrowTier(uids[source], sources_of(records)), &[]).await?;
            }
        }
        let surviving = job.check_references(tier, (manifest, state), options).await?;

        for (source, records) in referring(manifest) {
            let stream = stream_of(*source, &state.streams[source])?;
            for (shard, position) in &records.shards {
                let Some(Remains { row, .. }) = surviving.shards.get(&(*source, *shard)) else { continue };
                job.progress(|| format!("giving {shard} of {} its objects", stream.stream.name));
                let cut = stream.stream.cuts.get(shard).map(|cut| (cut.counter, cut.arrival));
                node.run(Call::ImportTier(uids[source], *shard), &pack(&(position.visible_from, cut), &row.encode()))
                    .await?;
            }
        }
        Ok(surviving)
    }
}

fn referring(manifest: &Manifest) -> impl Iterator<Item = (&StreamUid, &Records)> {
    manifest.streams.iter().filter(|(_, records)| !records.tier.is_empty())
}

impl Job<'_> {
    async fn surviving(
        &self,
        tier: &TierReader<'_>,
        (manifest, state): (&Manifest, &State),
        retention_min: Duration,
    ) -> Result<Surviving, BackupError> {
        let mut surviving = Surviving::default();
        let mut has_tier = true;
        for (uid, records) in referring(manifest) {
            let stream =
                stream_of(*uid, state.streams.get(uid).ok_or_else(|| unreadable("the state lacks a stream"))?)?;
            let now = self.env.clock.wall();
            let horizon = now.minus(stream.stream.retention.max(retention_min));
            let target = |shard: &ShardId, reference: &Reference| Target {
                from: counter_after(reference.row.hidden).max(stream.stream.kept_from(*shard)),
                at: records.shards.get(shard).map_or(horizon, |known| known.visible_from.max(horizon)),
            };
            for some in Vec::from_iter(&records.tier).chunks(SHARDS_AT_ONCE) {
                self.progress(|| format!("looking for the objects of {} in the tier", stream.stream.name));
                let checks = some.iter().filter(|_| has_tier);
                let checks = checks.map(|(shard, of)| tier.remains(**shard, of, target(shard, of), now));
                let mut results = try_join_all(checks).await?.into_iter();
                for (shard, reference) in some {
                    if let Some(remains) = results.next().flatten() {
                        surviving.note(&stream, **shard, &remains.missing);
                        surviving.shards.insert((*uid, **shard), remains);
                    } else {
                        has_tier = false;
                        surviving.note(
                            &stream,
                            **shard,
                            &missing(&[], target(shard, reference), reference.row.uploaded),
                        );
                    }
                }
            }
        }
        Ok(surviving)
    }

    /// Changes nothing. Fails if records are gone, unless gaps are allowed.
    pub(crate) async fn check_references(
        &self,
        tier: &TierReader<'_>,
        backup: (&Manifest, &State),
        options: &RestoreOptions,
    ) -> Result<Surviving, BackupError> {
        let surviving = self.surviving(tier, backup, options.retention_min).await?;
        surviving.check(backup.0, options).map(|()| surviving)
    }

    fn warn_of_expiry(&self, stream: &StreamMap, records: &Records, retention_min: Duration) {
        let horizon = self.env.clock.wall().minus(stream.stream.retention.max(retention_min));
        let is_expiring = |(shard, reference): (&ShardId, &Reference)| {
            let visible_from = records.shards.get(shard).map_or(horizon, |known| known.visible_from);
            reference.row.earliest_arrival(stream.stream.kept_from(*shard)).max(visible_from) < horizon
        };
        if records.tier.iter().any(is_expiring) {
            self.warn(format!(
                "the records of {} in the tier that arrived before {} expire now: to keep them, delete the stream and \
                 restore it with --stream and --min-retention",
                stream.stream.name,
                horizon.to_rfc3339()
            ));
        }
    }

    /// Adds the records that have left the tier at `location` to the gaps of the intact backups.
    ///
    /// # Errors
    /// [`BackupError`] if a store fails.
    pub fn verify_references<'a>(
        &'a self,
        verified: &'a mut Verified,
        location: Option<(&'a str, &'a S3Options)>,
    ) -> LocalBoxFuture<'a, Result<(), BackupError>> {
        Box::pin(async move {
            let store = location.map(|(text, s3)| open_tier(text, s3, false)).transpose().map_err(unusable)?;
            // Every referenced row names its own clusters.
            let tier =
                store.map(|store| TierReader::new(Access::Store(TierObjects::new(Arc::new(store), ClusterId(0)))));
            if tier.is_some() && !verified.referring.is_empty() {
                self.warn(
                    "the objects in the tier are checked by their headers: `anabranch tier verify` reads them whole",
                );
            }
            for id in &verified.referring {
                let Some(tier) = &tier else {
                    self.warn("backups refer to the tier, which was not checked: pass --tier LOCATION");
                    break;
                };
                let read = async {
                    let manifest = self.repository.manifest(id).await?;
                    self.repository.state(&manifest).await.map(|state| (manifest, state))
                };
                let Ok((manifest, state)) = survivable(read.await)? else { continue };
                let Surviving { missing, .. } = self.surviving(tier, (&manifest, &state), Duration::ZERO).await?;
                if !missing.is_empty() {
                    verified.missing.entry(id.clone()).or_default().extend(missing);
                    verified.intact.retain(|intact| intact != id);
                }
            }
            Ok(())
        })
    }
}

fn sources_of(records: &Records) -> BTreeSet<(u128, StreamUid)> {
    let runs = records.tier.values().flat_map(|reference| reference.row.runs());
    runs.filter_map(|(run, _)| run.source).map(|(cluster, stream)| (cluster.0, stream)).collect()
}
