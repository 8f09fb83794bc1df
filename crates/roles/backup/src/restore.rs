//! Restores a backup into an empty cluster. Every step is idempotent, so an interrupted restore can be run again.

use crate::call::{Call, ClusterInfo};
use crate::error::{BackupError, unreadable};
use crate::job::{Job, SHARDS_AT_ONCE, mebibytes};
use crate::manifest::{Manifest, Records, State, Summary};
use crate::repository::GENERATIONS;
use anabranch_catalog::Image;
use anabranch_cluster::unpack;
use anabranch_coordination::encode;
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, ShardId, StreamUid};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A call carries table rows up to this size, and then one more row.
const ROWS_BYTES: usize = 512 << 10;

#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// The backup. The default is the one that is partly restored, or else the newest.
    pub id: Option<String>,
    /// The recovery generation. The default is the next one that the repository has not recorded.
    pub generation: Option<u8>,
    /// Shorter retention periods are raised to this one.
    pub retention_min: Duration,
}

/// A finished restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Restored {
    #[serde(flatten)]
    pub backup: Summary,
    /// The recovery generation of new records.
    pub generation: u8,
    /// The master keys that every gateway needs for the encrypted records.
    pub master_keys: BTreeSet<String>,
    /// The streams whose records are all older than their retention period, and so expire at once.
    pub expired_streams: Vec<String>,
}

fn failed<T>(reason: String) -> Result<T, BackupError> {
    Err(BackupError::Failed(reason))
}

impl Job<'_> {
    /// Restores a backup, or continues its restore.
    ///
    /// # Errors
    /// [`BackupError`]. Once the restore has begun, the cluster serves no streams or tables until a run succeeds.
    pub async fn restore(&self, options: &RestoreOptions) -> Result<Restored, BackupError> {
        let ids = self.repository.ids().await?;
        let (cluster, _) = self.call::<ClusterInfo>(Call::Describe, &[]).await?;
        let manifest = self.repository.manifest(self.choose(&ids, &cluster, options)?).await?;
        self.check_target(&cluster, &manifest).await?;
        self.repository.check_objects(&manifest).await?;
        let (state, _) = unpack::<State>(&self.repository.read(&manifest.state).await?).map_err(unreadable)?;
        let mut restored = self.describe(&manifest, &state, options)?;
        restored.generation = self.generation(&cluster, &manifest, options).await?;

        let backup = &manifest.id;
        (self.report)(&format!("restoring backup {backup}"));
        self.run(Call::BeginRestore { backup: backup.clone(), generation: restored.generation }, &state.accounts)
            .await?;
        self.import_coordination(&state.coordination.rows).await?;
        let (total, mut done) = (manifest.segments().map(|segment| segment.object.bytes).sum::<u64>(), 0);
        for (nth, (uid, image)) in state.streams.iter().enumerate() {
            self.run(Call::RestoreStream { stream: *uid, retention_min: options.retention_min }, image).await?;
            let records = manifest.streams.get(uid).ok_or_else(|| unreadable("the manifest lacks a stream"))?;
            let progress = |bytes: u64| {
                done += bytes;
                let streams = state.streams.len();
                self.progress(|| {
                    format!("stream {} of {streams}: {} of {}", nth + 1, mebibytes(done), mebibytes(total))
                });
            };
            self.import_records(*uid, records, progress).await?;
            self.run(Call::SealShards(*uid), &[]).await?;
        }
        self.run(Call::FinishRestore { backup: backup.clone() }, &[]).await?;
        Ok(restored)
    }

    fn choose<'i>(
        &self,
        ids: &'i [String],
        cluster: &ClusterInfo,
        options: &RestoreOptions,
    ) -> Result<&'i str, BackupError> {
        let (location, begun) = (&self.repository.location, cluster.restored_from.as_ref());
        let begun = begun.filter(|_| cluster.is_restoring);
        let Some(wanted) = options.id.as_ref().or(begun).or(ids.last()) else {
            return failed(format!("{location} has no backups"));
        };
        if let Some(begun) = begun.filter(|begun| *begun != wanted) {
            return failed(format!("backup {begun} is partly restored: finish that restore, or use a new cluster"));
        }
        match ids.iter().find(|id| *id == wanted) {
            Some(id) => Ok(id.as_str()),
            None => failed(format!("{location} has no backup {wanted}: `anabranch backup ls` lists its backups")),
        }
    }

    async fn check_target(&self, cluster: &ClusterInfo, manifest: &Manifest) -> Result<(), BackupError> {
        if cluster.account != manifest.account {
            let (theirs, own) = (&manifest.account, &cluster.account);
            let reason = format!("the backup belongs to account {theirs}, but the cluster serves account {own}");
            return failed(format!("{reason}: set `account` on all nodes"));
        }
        if cluster.is_restoring {
            return Ok(());
        }
        let (streams, tables) = (cluster.streams.len(), self.coordination().await?.tables);
        if streams == 0 && tables == 0 {
            return Ok(());
        }
        let remedy = match &cluster.restored_from {
            Some(id) if *id == manifest.id => format!("backup {id} is already restored"),
            _ => "restore into a new cluster".to_owned(),
        };
        failed(format!("the cluster is not empty (streams: {streams}, tables: {tables}): {remedy}"))
    }

    /// The result of restoring `manifest`, except for its generation.
    fn describe(&self, manifest: &Manifest, state: &State, options: &RestoreOptions) -> Result<Restored, BackupError> {
        let (mut master_keys, mut expired_streams) = (BTreeSet::new(), Vec::new());
        for (uid, image) in &state.streams {
            let map = Image::decode(image).map_err(unreadable)?.load().map_err(unreadable)?;
            let stream = map.stream(*uid).ok_or_else(|| unreadable("an image lacks its stream"))?;
            master_keys.extend(stream.data_keys().map(|key| key.wrapped.master.as_str().to_owned()));
            let horizon = self.env.clock.wall().minus(stream.stream.retention.max(options.retention_min));
            let segments = manifest.streams.get(uid).into_iter().flat_map(|records| &records.segments);
            if segments.map(|segment| segment.last_arrival).max().is_some_and(|newest| newest < horizon) {
                expired_streams.push(stream.stream.name.to_string());
            }
        }
        Ok(Restored { backup: manifest.summary(), generation: 0, master_keys, expired_streams })
    }

    /// A generation above that of every cluster that may have issued numbers for these shards: the backup's, and those
    /// of earlier restores from this repository.
    async fn generation(
        &self,
        cluster: &ClusterInfo,
        manifest: &Manifest,
        options: &RestoreOptions,
    ) -> Result<u8, BackupError> {
        if cluster.is_restoring {
            return Ok(cluster.generation);
        }
        let used = cluster.generation.max(manifest.generation);
        if let Some(chosen) = options.generation {
            return if chosen > used { Ok(chosen) } else { failed(format!("--generation must be above {used}")) };
        }
        let recorded = self.repository.sizes(GENERATIONS).await?;
        let recorded = recorded.keys().filter_map(|name| name.rsplit('/').next()?.parse::<u8>().ok());
        let used = recorded.fold(used, u8::max);
        if used >= Counter::GENERATION_MAX {
            return failed(format!("all {used} recovery generations are used: choose one with --generation"));
        }
        match self.repository.record_generation(used + 1).await {
            Ok(()) => Ok(used + 1),
            Err(error) => {
                failed(format!("{error}; to restore from a read-only location, pass --generation {}", used + 1))
            }
        }
    }

    async fn import_coordination(&self, rows: &[(Vec<u8>, Vec<u8>)]) -> Result<(), BackupError> {
        let (mut start, mut bytes) = (0, 0);
        for (place, (key, value)) in rows.iter().enumerate() {
            bytes += key.len() + value.len();
            if bytes >= ROWS_BYTES || place + 1 == rows.len() {
                self.progress(|| format!("tables and checkpoints: {start} of {} rows", rows.len()));
                self.run(Call::ImportCoordination, &encode(&&rows[start..=place])).await?;
                (start, bytes) = (place + 1, 0);
            }
        }
        Ok(())
    }

    /// Imports a stream's segments in order, and passes the size of each to `progress`.
    async fn import_records(
        &self,
        uid: StreamUid,
        records: &Records,
        mut progress: impl FnMut(u64),
    ) -> Result<(), BackupError> {
        let (done, left) = records.segments.split_at(self.imported_segments(uid, records).await?);
        progress(done.iter().map(|segment| segment.object.bytes).sum());
        for segment in left {
            let body = self.repository.read(&segment.object).await?;
            let shards = futures::stream::iter(pages_by_shard(body, records)?).map(Ok::<_, BackupError>);
            let imports = shards.try_for_each_concurrent(SHARDS_AT_ONCE, |(shard, pages)| async move {
                for page in pages {
                    self.run(Call::ImportChunks(uid, shard), &page).await?;
                }
                Ok(())
            });
            imports.await?;
            progress(segment.object.bytes);
        }
        Ok(())
    }

    /// How many of the stream's segments an earlier run has certainly imported.
    async fn imported_segments(&self, uid: StreamUid, records: &Records) -> Result<usize, BackupError> {
        let mut newest: BTreeMap<ShardId, Option<Counter>> = BTreeMap::new();
        for (place, segment) in records.segments.iter().enumerate().skip(1).rev() {
            let (shard, first) = segment.first;
            if records.shards.contains_key(&shard) && !newest.contains_key(&shard) {
                let (counter, _) = self.call::<Option<Counter>>(Call::ImportChunks(uid, shard), &[]).await?;
                newest.insert(shard, counter);
            }
            if newest.get(&shard).copied().flatten() >= Some(first) {
                return Ok(place);
            }
        }
        Ok(0)
    }
}

/// Splits a segment into each shard's lists of chunks. Leaves out the records that had expired at the backup, which a
/// longer retention period would otherwise bring back (I11).
fn pages_by_shard(mut body: Bytes, records: &Records) -> Result<BTreeMap<ShardId, Vec<Vec<u8>>>, BackupError> {
    let mut shards: BTreeMap<ShardId, Vec<Vec<u8>>> = BTreeMap::new();
    while !body.is_empty() {
        let ((shard, length), rest) = unpack::<(ShardId, u64)>(&body).map_err(unreadable)?;
        let length = usize::try_from(length).ok().filter(|length| *length <= rest.len());
        body = rest;
        let list = body.split_to(length.ok_or_else(|| unreadable("a page is truncated"))?);
        let Some(position) = records.shards.get(&shard) else { continue };
        let (chunks, mut page) = (StoredChunk::read_list(&list).map_err(unreadable)?, Vec::new());
        chunks.iter().filter(|chunk| chunk.arrival() >= position.visible_from).for_each(|chunk| chunk.write(&mut page));
        shards.entry(shard).or_default().push(page);
    }
    Ok(shards)
}
