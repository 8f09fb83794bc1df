//! Checks which of the referenced objects still exist, and gives them to the shards of a restore.

use super::objects::{Access, Remains, TierReader, missing, unusable};
use crate::call::Call;
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::import::Skipped;
use crate::job::Job;
use crate::manifest::{Manifest, MissingRange, Records, State, Unread, stream_of};
use crate::node::Node;
use crate::restore::{RestoreOptions, Restored};
use crate::verify::Verified;
use anabranch_catalog::StreamMap;
use anabranch_cluster::pack;
use anabranch_s3::{S3Options, open_tier};
use anabranch_shard::{Target, counter_after};
use anabranch_storage::TierObjects;
use anabranch_types::{ClusterId, Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How many shards, of any streams, are served at once. Their calls are small, and mostly wait for the store.
pub(super) const CALLS_AT_ONCE: usize = 64;

/// What is left of the references of a backup.
#[derive(Default)]
pub(crate) struct Surviving {
    /// By the stream's uid in the backup. Empty if the cluster has no tier.
    shards: BTreeMap<(StreamUid, ShardId), Remains>,
    /// The records that are gone, although they would not have expired.
    missing: Vec<MissingRange>,
    /// The streams whose oldest records have expired since the backup, and have left the tier.
    outlived: BTreeSet<String>,
}

impl Surviving {
    fn note(&mut self, stream: &StreamMap, shard: ShardId, ranges: &[Range<Counter>]) {
        let mut gaps = Vec::new();
        ranges.iter().for_each(|range| Unread::note(&mut gaps, stream, shard, range.clone()));
        self.missing.extend(gaps.iter().map(Unread::describe));
    }

    /// Fails if records are gone, unless gaps are allowed.
    fn check(&self, manifest: &Manifest, options: &RestoreOptions, now: Timestamp) -> Result<(), BackupError> {
        if self.missing.is_empty() || options.allow_gaps {
            return Ok(());
        }

        let cause = if self.shards.is_empty() {
            "this cluster has none, or has not reached it: configure the same location on every storage node"
        } else {
            "this cluster's tier lacks the records below, or their objects are damaged: check its location, restore the objects"
        };
        let final_loss = if self.shards.is_empty() {
            ""
        } else {
            ". A shard then starts at its oldest intact object, even if you restore earlier ones afterwards"
        };
        let lines = self.missing.iter().map(|MissingRange { stream, shard_id, from, until }| {
            format!("\n  {shard_id} of {stream} between {from} and {until}")
        });

        let references = manifest.streams.values().flat_map(|records| records.tier.values());
        let deadline = references.map(|reference| reference.kept_until).min().filter(|time| *time <= now);
        let deadline = deadline.map(|time| {
            format!(
                ". The tier kept the backup's trimmed, expired and deleted records only until {}",
                time.to_rfc3339()
            )
        });

        failed(format!(
            "backup {} refers to the tier of cluster {}, but {cause}, choose another backup with --id, or \
             pass --allow-gaps to restore all other records{final_loss}{}{}",
            manifest.id,
            ClusterId(manifest.cluster),
            deadline.unwrap_or_default(),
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
        let is_renamed = options.new_name.is_some();
        let copies = is_renamed || (!options.streams.is_empty() && manifest.cluster != self.cluster);
        let surviving = if copies { self.copy(skipped).await? } else { self.borrow().await? };
        restored.backup.missing.extend(surviving.missing);
        if surviving.shards.is_empty() {
            return Ok(());
        }

        // The original of a renamed stream keeps its newer records.
        if !is_renamed {
            self.warn_of_newer_objects(&surviving.shards).await;
        }
        restored.copied_from_tier = copies;
        let mut sources = referring(manifest).flat_map(|(_, records)| sources_of(records));
        if !copies && sources.any(|(cluster, _)| cluster != self.cluster) {
            restored.borrowed_until = restored.backup.tier.as_ref().map(|tier| tier.kept_until.clone());
        }
        for stream in &surviving.outlived {
            job.warn(format!(
                "the oldest records of {stream} are not restored: they have expired since the backup, and the tier has \
                 deleted them after its grace period"
            ));
        }
        Ok(())
    }

    async fn warn_of_newer_objects(&self, shards: &BTreeMap<(StreamUid, ShardId), Remains>) {
        let lists =
            self.job.each("looking for newer objects of shard", Vec::from_iter(shards), |((uid, shard), of)| {
                let last = self.manifest.streams[uid].shards.get(shard).map_or(Counter::ZERO, |position| position.last);
                self.tier.objects_beyond(*shard, &of.row, last)
            });
        match lists.await.map(|lists| lists.concat()) {
            Ok(ranges) if ranges.is_empty() => {}
            Ok(ranges) => self.job.warn(format!(
                "these objects in the tier have records that are newer than the backup, and are not restored. A cluster \
                 that owns or adopts their folder deletes them later, so copy them to keep them: {}",
                ranges.join(", ")
            )),
            Err(error) => self.job.warn(format!("cannot list the objects after the backup: {error}")),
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
        copied.outlived = found.outlived;
        copied.check(manifest, options, job.env.clock.wall()).map(|()| copied)
    }

    async fn borrow(&self) -> Result<Surviving, BackupError> {
        let ReferenceImport { job, node, tier, manifest, state, uids, options, .. } = *self;
        // This cancels the deletion of a deleted stream's objects, so it precedes the check that counts.
        if let Some((shard, first)) = referring(manifest).find_map(|(_, records)| records.tier.first_key_value())
            && tier.surviving(*shard, &first.row).await?.is_some()
        {
            let calls =
                referring(manifest).map(|(source, records)| Call::BorrowTier(uids[source], sources_of(records)));
            job.each("borrowing the objects of stream", calls.collect(), |call| node.run(call, &[])).await?;
        }
        let surviving = job.check_references(tier, (manifest, state), options).await?;

        let mut imports = Vec::new();
        for (source, records) in referring(manifest) {
            let stream = stream_of(*source, &state.streams[source])?;
            for (shard, position) in &records.shards {
                let Some(Remains { row, .. }) = surviving.shards.get(&(*source, *shard)) else { continue };
                let cut = stream.stream.cuts.get(shard).map(|cut| (cut.counter, cut.arrival));
                imports
                    .push((Call::ImportTier(uids[source], *shard), pack(&(position.visible_from, cut), &row.encode())));
            }
        }
        let import = |(call, payload): (Call, Bytes)| async move { node.run(call, &payload).await };
        job.each("giving its objects to shard", imports, import).await?;
        Ok(surviving)
    }
}

fn referring(manifest: &Manifest) -> impl Iterator<Item = (&StreamUid, &Records)> {
    manifest.streams.iter().filter(|(_, records)| !records.tier.is_empty())
}

impl Job<'_> {
    /// Runs `work` for many items at once, and reports its progress as `step`. The results are in the items' order.
    async fn each<I, T, F: Future<Output = Result<T, BackupError>>>(
        &self,
        step: &str,
        items: Vec<I>,
        work: impl Fn(I) -> F,
    ) -> Result<Vec<T>, BackupError> {
        let count = items.len();
        let numbered = items.into_iter().enumerate().map(|(nth, item)| work(item).map_ok(move |result| (nth, result)));
        // Unordered, so that one large shard does not hold up the queue.
        let mut running = futures::stream::iter(numbered).buffer_unordered(CALLS_AT_ONCE);

        let mut results = BTreeMap::new();
        while let Some((nth, result)) = running.try_next().await? {
            results.insert(nth, result);
            self.progress(|| format!("{step} {} of {count}", results.len()));
        }
        Ok(results.into_values().collect())
    }

    async fn surviving(
        &self,
        tier: &TierReader<'_>,
        (manifest, state): (&Manifest, &State),
        retention_min: Duration,
    ) -> Result<Surviving, BackupError> {
        let mut shards = Vec::new();
        for (uid, records) in referring(manifest) {
            let stream =
                stream_of(*uid, state.streams.get(uid).ok_or_else(|| unreadable("the state lacks a stream"))?)?;
            shards.extend(records.tier.keys().map(|shard| (Arc::clone(&stream), records, *shard)));
        }

        // A node waits before it reports that it has no tier.
        let has_tier = &Cell::new(true);
        let checks = self.each("looking for the objects of shard", shards, |(stream, records, shard)| async move {
            let reference = &records.tier[&shard];
            let now = self.env.clock.wall();
            let target = Target {
                from: counter_after(reference.row.hidden).max(stream.stream.kept_from(shard)),
                at: records.shards.get(&shard).map_or(Timestamp::EPOCH, |known| known.visible_from),
            };
            if has_tier.get()
                && let Some(mut remains) = tier.remains(shard, reference, target, now).await?
            {
                let is_outlived = remains.skip_expired(now.minus(stream.stream.retention.max(retention_min)));
                return Ok((stream, shard, remains.missing.clone(), Some((remains, is_outlived))));
            }
            has_tier.set(false);
            Ok((stream, shard, missing(&[], target, reference.row.uploaded), None))
        });

        let mut surviving = Surviving::default();
        for (stream, shard, missing, remains) in checks.await? {
            surviving.note(&stream, shard, &missing);
            let Some((remains, is_outlived)) = remains else { continue };
            surviving.shards.insert((stream.stream.uid, shard), remains);
            surviving.outlived.extend(is_outlived.then(|| stream.stream.name.to_string()));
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
        surviving.check(backup.0, options, self.env.clock.wall()).map(|()| surviving)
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
            // The cluster id is not used, because each reference names the clusters that own its objects.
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
