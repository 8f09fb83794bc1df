//! Restores a backup into an empty cluster. Every step is idempotent, so an interrupted restore can be run again.

use crate::call::{Call, ClusterInfo};
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::gap::Gap;
use crate::import::{Import, Skipped};
use crate::job::{Job, mebibytes};
use crate::manifest::{Manifest, State, Summary, stream_of};
use crate::node::Node;
use crate::prune::pin_name;
use crate::repository::SKIPPED;
use anabranch_coordination::encode;
use anabranch_types::Counter;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A call carries table rows up to this size, and then one more row.
const ROWS_BYTES: usize = 512 << 10;
/// Part of the response of a node that does not know a call.
const UNKNOWN_CALL: &str = "malformed or too new";

/// The choices of a restore.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// The backup. The default is the one that is partly restored, or else the newest.
    pub id: Option<String>,
    /// The recovery generation. The default is the next one that the repository has not recorded.
    pub generation: Option<u8>,
    /// Shorter retention periods are raised to this one.
    pub retention_min: Duration,
    /// Continue past unreadable segments and data keys.
    pub allow_gaps: bool,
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
    /// How many records of each stream expire at once. Streams with none are left out.
    pub expired_records: BTreeMap<String, u64>,
    /// The streams with a data key that the node cannot unwrap, and the reason.
    pub undecryptable_streams: BTreeMap<String, String>,
    pub gaps: Vec<Gap>,
}

/// Adds the ways past an unreadable segment to its error.
pub(crate) fn with_remedy(error: BackupError) -> BackupError {
    let BackupError::Object { .. } = error else { return error };
    let remedy = "repair it from a copy, or run the command again with --allow-gaps to restore all other records";
    BackupError::Failed(format!("{error}: {remedy}"))
}

impl Job<'_> {
    /// Restores a backup, or continues its restore.
    ///
    /// # Errors
    /// [`BackupError`]. Once the restore has begun, the cluster serves no streams or tables until a run succeeds.
    pub async fn restore(&self, node: &dyn Node, options: &RestoreOptions) -> Result<Restored, BackupError> {
        let (cluster, _) = node.query::<ClusterInfo>(Call::Describe, &[]).await?;
        let (id, pin) = self.choose_and_pin(&cluster, options).await?;
        let name = format!("{SKIPPED}{id}-{:032x}", cluster.id);
        let segments: BTreeSet<String> = survivable(self.repository.read_value(&name).await)?.unwrap_or_default();
        let mut skipped = Skipped { name, segments: if cluster.is_restoring { segments } else { BTreeSet::new() } };
        if !skipped.segments.is_empty() && !options.allow_gaps {
            return failed("an earlier run has skipped records: continue with --allow-gaps, or use a new cluster");
        }
        let prepared = self.prepare(node, &cluster, &id, options).await;
        let has_begun = cluster.is_restoring || prepared.is_ok();
        let result = async { self.import(node, prepared?, options, &mut skipped).await }.await;
        if result.is_ok() && !skipped.segments.is_empty() {
            let _stale = self.repository.delete(&skipped.name).await;
        }
        if let Some(pin) = pin.filter(|_| result.is_ok() || !has_begun) {
            let _expires = self.repository.delete(&pin).await;
        }
        result
    }

    /// Returns the backup's id, and the name of the object that keeps it from being pruned.
    async fn choose_and_pin(
        &self,
        cluster: &ClusterInfo,
        options: &RestoreOptions,
    ) -> Result<(String, Option<String>), BackupError> {
        // A wrong location or id fails here, before anything is written.
        let unpinned = self.choose(cluster, options).await?;
        let pinned = self.locked(async |lock| {
            let id = self.choose(cluster, options).await?;
            let pin = pin_name(&id, cluster.id);
            self.repository.touch(&pin).await?;
            lock.confirm().await?;
            Ok((id, Some(pin)))
        });
        pinned.await.or_else(|error| {
            self.warn(format!("nothing protects backup {unpinned} from being pruned during the restore: {error}"));
            Ok((unpinned, None))
        })
    }

    async fn choose(&self, cluster: &ClusterInfo, options: &RestoreOptions) -> Result<String, BackupError> {
        let begun = cluster.restored_from.as_ref().filter(|_| cluster.is_restoring);
        let wanted = options.id.as_ref().or(begun);
        if let Some(begun) = begun.filter(|_| begun != wanted) {
            return failed(format!("backup {begun} is partly restored: finish that restore, or use a new cluster"));
        }
        self.repository.find(&self.repository.ids().await?, wanted.map(String::as_str)).cloned()
    }

    /// Makes every check that does not change the cluster, and chooses the generation.
    async fn prepare(
        &self,
        node: &dyn Node,
        cluster: &ClusterInfo,
        id: &str,
        options: &RestoreOptions,
    ) -> Result<(Manifest, State, Restored), BackupError> {
        let use_another = |error| match error {
            BackupError::Object { .. } => {
                BackupError::Failed(format!("{error}: repair it from a copy, or choose another backup with --id"))
            }
            other => other,
        };
        let manifest = self.repository.manifest(id).await.map_err(use_another)?;
        self.check_target(node, cluster, &manifest).await?;
        let state = self.repository.state(&manifest).await.map_err(use_another)?;
        if !options.allow_gaps {
            self.repository.check_objects(&manifest).await.map_err(with_remedy)?;
        }
        let (master_keys, undecryptable_streams) = self.check_keys(node, &state).await?;
        if let Some((stream, reason)) = undecryptable_streams.first_key_value().filter(|_| !options.allow_gaps) {
            return failed(format!(
                "the node cannot decrypt stream {stream}: {reason}. Give every gateway the key file of the old cluster \
                 and restore through a gateway, or pass --allow-gaps to restore without that key"
            ));
        }
        let generation = self.generation(cluster, &manifest, options).await?;
        let (backup, (expired_streams, expired_records, gaps)) = (manifest.summary(), Default::default());
        let restored =
            Restored { backup, generation, master_keys, expired_streams, expired_records, undecryptable_streams, gaps };
        Ok((manifest, state, restored))
    }

    async fn import(
        &self,
        node: &dyn Node,
        (manifest, state, mut restored): (Manifest, State, Restored),
        options: &RestoreOptions,
        skipped: &mut Skipped,
    ) -> Result<Restored, BackupError> {
        let (backup, generation) = (&manifest.id, restored.generation);
        (self.report)(&format!("restoring backup {backup}"));
        node.run(Call::BeginRestore { backup: backup.clone(), generation }, &state.accounts).await?;
        self.import_coordination(node, &state.coordination.rows).await?;
        let (total, mut done) = (manifest.segments().map(|segment| segment.object.bytes).sum::<u64>(), 0);
        for (nth, (uid, image)) in state.streams.iter().enumerate() {
            node.run(Call::RestoreStream { stream: *uid, retention_min: options.retention_min }, image).await?;
            let records = manifest.streams.get(uid).ok_or_else(|| unreadable("the manifest lacks a stream"))?;
            let progress = |bytes: u64| {
                done += bytes;
                let streams = state.streams.len();
                self.progress(|| {
                    format!("stream {} of {streams}: {} of {}", nth + 1, mebibytes(done), mebibytes(total))
                });
            };
            let stream = stream_of(*uid, image)?;
            let horizon = self.env.clock.wall().minus(stream.stream.retention.max(options.retention_min));
            let skipped = options.allow_gaps.then_some(&mut *skipped);
            let import = Import { job: self, node, stream: &stream, records, horizon, skipped };
            let (imported, name) = (import.run(progress).await?, stream.stream.name.to_string());
            node.run(Call::SealShards(*uid), &[]).await?;
            if records.segments.iter().map(|segment| segment.last_arrival).max().is_some_and(|last| last < horizon) {
                restored.expired_streams.push(name.clone());
            }
            restored.expired_records.extend((imported.expiring > 0).then_some((name, imported.expiring)));
            restored.gaps.extend(imported.gaps);
        }
        node.run(Call::FinishRestore { backup: backup.clone() }, &[]).await?;
        Ok(restored)
    }

    async fn check_target(
        &self,
        node: &dyn Node,
        cluster: &ClusterInfo,
        manifest: &Manifest,
    ) -> Result<(), BackupError> {
        if cluster.account != manifest.account {
            let (theirs, own) = (&manifest.account, &cluster.account);
            let reason = format!("the backup belongs to account {theirs}, but the cluster serves account {own}");
            return failed(format!("{reason}: set `account` on all nodes"));
        }
        if cluster.is_restoring {
            return Ok(());
        }
        let (streams, tables) = (cluster.streams.len(), node.coordination(self.env).await?.tables);
        if streams == 0 && tables == 0 {
            return Ok(());
        }
        let remedy = match &cluster.restored_from {
            Some(id) if *id == manifest.id => format!("backup {id} is already restored"),
            _ => "restore into a new cluster".to_owned(),
        };
        failed(format!("the cluster is not empty (streams: {streams}, tables: {tables}): {remedy}"))
    }

    /// Returns the backup's master keys, and the streams that the node cannot decrypt.
    async fn check_keys(
        &self,
        node: &dyn Node,
        state: &State,
    ) -> Result<(BTreeSet<String>, BTreeMap<String, String>), BackupError> {
        let (mut master_keys, mut undecryptable) = (BTreeSet::new(), BTreeMap::new());
        for (uid, image) in &state.streams {
            let stream = stream_of(*uid, image)?;
            if stream.data_keys().next().is_none() {
                continue;
            }
            master_keys.extend(stream.data_keys().map(|key| key.wrapped.master.as_str().to_owned()));
            let name = stream.stream.name.to_string();
            match node.query::<Option<String>>(Call::CheckKeys, image).await {
                Ok((reason, _)) => undecryptable.extend(reason.map(|reason| (name, reason))),
                Err(error) if error.to_string().contains(UNKNOWN_CALL) => {
                    self.warn(format!("the node is too old to check its key file: read a record of {name} afterwards"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok((master_keys, undecryptable))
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
        let next = async || match self.repository.highest_generation().await?.max(used) {
            used @ Counter::GENERATION_MAX.. => {
                failed(format!("all {used} recovery generations are used: choose one with --generation"))
            }
            used => Ok(used + 1),
        };
        let expected = next().await?;
        let recorded = self.locked(async |lock| {
            let (generation, ids) = (next().await?, self.repository.ids().await?);
            lock.confirm().await?;
            self.repository.record_generation(generation, cluster.id, &ids).await.map(|()| generation)
        });
        let remedy = format!("to restore from a read-only or full location, pass --generation {expected}");
        recorded.await.or_else(|error| failed(format!("{error}; {remedy}")))
    }

    async fn import_coordination(&self, node: &dyn Node, rows: &[(Vec<u8>, Vec<u8>)]) -> Result<(), BackupError> {
        let (mut start, mut bytes) = (0, 0);
        for (place, (key, value)) in rows.iter().enumerate() {
            bytes += key.len() + value.len();
            if bytes >= ROWS_BYTES || place + 1 == rows.len() {
                self.progress(|| format!("tables and checkpoints: {start} of {} rows", rows.len()));
                node.run(Call::ImportCoordination, &encode(&&rows[start..=place])).await?;
                (start, bytes) = (place + 1, 0);
            }
        }
        Ok(())
    }
}
