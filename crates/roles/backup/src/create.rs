//! Creates a backup: the tables and checkpoints first, then each stream's catalog rows, then its records. In this order
//! no checkpoint of a complete backup is ahead of the shards or the records.

use crate::call::{Call, ClusterInfo};
use crate::error::BackupError;
use crate::expiring::ages;
use crate::inventory::Inventory;
use crate::job::Job;
use crate::lock::Lock;
use crate::manifest::{Manifest, State, Streams, Summary, id_at, stream_of, time_of};
use crate::node::Node;
use crate::outage::{Exports, available};
use crate::prune::{Keep, pin_name};
use crate::repository::{CORRUPT, MANIFESTS, OBJECTS, UNFINISHED};
use crate::salvage::{Origin, checkpoints};
use crate::upload::Upload;
use crate::verify::CorruptObjects;
use anabranch_coordination::Snapshot;
use anabranch_types::{Counter, Monotonic, Timestamp};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3_600);
/// How long a single backup waits for groups without a majority. The catalog learns late that one has returned.
const OUTAGE_WAIT: Duration = Duration::from_secs(10);

/// The choices of `backup create`.
#[derive(Debug, Clone, Copy, Default)]
pub struct CreateOptions {
    /// Applied after the backup.
    pub keep: Keep,
    /// Add the backup although the location belongs to another cluster or a later generation.
    pub take_over: bool,
    /// Leave out the records that the tier has, and name their objects instead.
    pub refers_to_tier: bool,
}

/// A new backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Created {
    #[serde(flatten)]
    pub backup: Summary,
    /// The records that this run uploaded.
    pub uploaded_records: u64,
    /// The size of the objects that this run uploaded.
    pub uploaded_bytes: u64,
    /// The ids of the older backups that this run deleted.
    pub deleted: Vec<String>,
}

/// What a backup reads before it uploads records.
pub(crate) struct Start {
    pub id: String,
    pub created: Timestamp,
    /// The backups of the location, oldest first.
    pub ids: Vec<String>,
    pub cluster: ClusterInfo,
    pub corrupt: CorruptObjects,
    pub coordination: Snapshot,
    /// Set if `coordination` is from an earlier backup: its time, or the epoch if no backup had it.
    outdated_tables: Option<Timestamp>,
    accounts: Bytes,
}

impl Job<'_> {
    /// Creates a backup, and then deletes the cluster's older ones that `options` do not keep.
    ///
    /// # Errors
    /// [`BackupError`]. The next run continues with most of what this one uploaded.
    pub fn create<'a>(
        &'a self,
        node: &'a dyn Node,
        options: CreateOptions,
    ) -> LocalBoxFuture<'a, Result<Created, BackupError>> {
        Box::pin(self.locked(async move |lock| {
            let exports = Exports::new(self, node, OUTAGE_WAIT);
            let start = self.start(&exports, lock).await?;
            let has_pinned = self.pin_before_recovery(&start, options.take_over).await?;
            let base = self.base(node, &start, options).await?;

            let mut upload = Upload::new(self, &exports, &start, base);
            upload.refers_to_tier = options.refers_to_tier;
            let manifest = upload.all(&exports).await?;
            self.repository.check_objects(&manifest).await?;
            self.commit(lock, &manifest, true).await?;
            self.record_backup(node, &manifest, Duration::ZERO).await;

            let result = if manifest.is_complete() { "complete" } else { "incomplete" };
            (self.report)(&format!("backup {} is {result}", manifest.id));
            self.warn_of_given_up_records(&manifest);
            let mut created = upload.created(&manifest);

            // If the cluster has lost records, only the older backups may still have them.
            if !upload.shared.has_diverged.get() && !has_pinned && options.keep != Keep::default() {
                let (deleted, mut garbage) =
                    self.prune_own(lock, &mut Inventory::default(), manifest.cluster, options.keep).await?;
                self.delete_objects(lock, &mut garbage, Monotonic::MAX).await?;
                created.deleted = deleted;
            }
            Ok(created)
        }))
    }

    /// Keeps the cluster's previous backup if a recovery has followed it, and returns whether one has. Unlike a restore,
    /// a recovery does not record its generation here. Call it before [`Job::admitted`], which does.
    ///
    /// A take-over by an earlier generation counts as a recovery. A cluster that is rejected pins nothing.
    pub(crate) async fn pin_before_recovery(&self, start: &Start, take_over: bool) -> Result<bool, BackupError> {
        let cluster = &start.cluster;
        if cluster.generation == 0 && !take_over {
            return Ok(false);
        }
        let Some(previous) = self.admit(cluster, &start.ids, take_over).await?.own else { return Ok(false) };
        if take_over && previous.generation > cluster.generation {
            self.warn(format!("backup {} has a later recovery generation, and is kept for seven days", previous.id));
            return self.repository.touch(&pin_name(&previous.id, previous.cluster)).await.map(|()| true);
        }
        let has_less =
            start.coordination.tables < previous.tables || start.coordination.groups < previous.consumer_groups;
        for earlier in previous.generation..cluster.generation {
            if has_less || self.repository.generation(earlier + 1).await?.is_none() {
                self.warn(format!(
                    "backup {} is the last from before a recovery or a restore, and is kept for seven days",
                    previous.id
                ));
                return self.repository.touch(&pin_name(&previous.id, previous.cluster)).await.map(|()| true);
            }
        }
        Ok(false)
    }

    pub(crate) async fn start(&self, exports: &Exports<'_>, lock: &Lock<'_>) -> Result<Start, BackupError> {
        let start = self.begin(lock).await?;
        let coordination = available((exports as &dyn Node).coordination(self.env).await)?;
        let (cluster, accounts) = exports.node.query::<ClusterInfo>(Call::Describe, &[]).await?;
        let start = Start { cluster, accounts, ..start };
        if let Some(coordination) = coordination {
            return Ok(Start { coordination, ..start });
        }
        let (previous, time) = self.previous_state(&start).await?;
        Ok(Start { coordination: previous.coordination, outdated_tables: Some(time), ..start })
    }

    /// The part of a [`Start`] that comes from the location.
    pub(crate) async fn begin(&self, lock: &Lock<'_>) -> Result<Start, BackupError> {
        let now = self.env.clock.wall();
        let ids = self.repository.ids().await?;
        // Ids stay in order even if this clock is behind.
        let newest = ids.iter().rev().find_map(|id| time_of(id)).unwrap_or_default();
        let created = now.max(newest.plus(Duration::from_millis(1)));
        let corrupt = if lock.top.contains_key(CORRUPT) { self.corrupt_objects().await? } else { BTreeMap::new() };
        Ok(Start {
            id: id_at(created),
            created,
            ids,
            cluster: ClusterInfo::default(),
            corrupt,
            coordination: Snapshot::default(),
            outdated_tables: None,
            accounts: Bytes::new(),
        })
    }

    /// Admits the cluster. Returns its newest backup, and its records that the repository already has.
    pub(crate) async fn admitted(
        &self,
        start: &Start,
        take_over: bool,
    ) -> Result<(Option<Manifest>, Streams), BackupError> {
        let cluster = &start.cluster;
        let newest = self.admit(cluster, &start.ids, take_over).await?;
        if take_over {
            self.take_over(cluster.id).await?;
        } else {
            self.warn_of_rival(cluster, &start.ids, &newest).await?;
        }
        let own = newest.own;

        if cluster.generation == Counter::GENERATION_MAX {
            self.warn(
                "this cluster has the last recovery generation, as a drill does, so its backups cannot be restored",
            );
        }
        if start.created > self.env.clock.wall().plus(CLOCK_SKEW_MAX) {
            self.warn("the newest backup is dated in the future, and so are all later ones: check the clocks");
        }

        if cluster.generation > 0 && self.repository.generation(cluster.generation).await?.is_none() {
            // A restore with `--generation` has not recorded it, and the restore of an older backup must stay above it.
            self.repository.record_generation(cluster.generation, cluster.id, &start.ids).await?;
        }

        let unfinished = self.repository.unfinished().await?.filter(|(of, _)| *of == cluster.id);
        let streams = unfinished.map(|(_, streams)| streams).or_else(|| own.as_ref().map(|own| own.streams.clone()));
        Ok((own, streams.unwrap_or_default()))
    }

    /// The records that the new backup can take over from earlier ones. Like [`Job::admitted`], but it leaves out the
    /// streams that have lost an object, or that refer to the tier although this backup must not.
    pub(crate) async fn base(
        &self,
        node: &dyn Node,
        start: &Start,
        options: CreateOptions,
    ) -> Result<Streams, BackupError> {
        let (newest, mut streams) = self.admitted(start, options.take_over).await?;
        if options.take_over {
            self.reserve_tier(node, start).await;
            self.warn_of_empty_take_over(start, newest.is_none()).await?;
        }
        if let Some(newest) = &newest {
            self.add_histories(start, newest, &mut streams).await?;
        }

        if !options.refers_to_tier && streams.values().any(|records| !records.tier.is_empty()) {
            (self.report)("the last backup refers to the tier; uploading those streams whole");
            streams.retain(|_, records| records.tier.is_empty());
        }
        self.forget_lost_objects(start, &mut streams).await?;
        Ok(streams)
    }

    /// Removes each stream with a missing or truncated object, unless `backup verify` has listed that for repair.
    async fn forget_lost_objects(&self, start: &Start, streams: &mut Streams) -> Result<(), BackupError> {
        let sizes = self.repository.sizes(OBJECTS).await?;
        streams.retain(|_, records| {
            let objects = records.segments.iter().map(|segment| &segment.object);
            let mut unknown = objects.filter(|object| !start.corrupt.contains_key(&object.name));
            let Some(lost) = unknown.find(|object| sizes.get(&object.name) != Some(&object.bytes)) else { return true };
            self.warn(format!("{} is missing or truncated; uploading its stream again", lost.name));
            false
        });
        Ok(())
    }

    /// Writes the manifest. `has_unfinished` is whether the location may hold the progress of this or an earlier run.
    pub(crate) async fn commit(
        &self,
        lock: &Lock<'_>,
        manifest: &Manifest,
        has_unfinished: bool,
    ) -> Result<(), BackupError> {
        lock.confirm().await?;
        self.repository.write_manifest(manifest).await?;
        // This process may have stalled between the two calls above, and the next holder may have deleted its objects.
        if let Err(lost) = lock.confirm().await {
            self.repository.delete(&format!("{MANIFESTS}/{}", manifest.id)).await?;
            return Err(lost);
        }
        if has_unfinished { self.repository.delete(UNFINISHED).await } else { Ok(()) }
    }
}

impl Upload<'_> {
    /// Uploads all objects of the backup, and returns its manifest.
    pub(crate) async fn all(&mut self, exports: &Exports<'_>) -> Result<Manifest, BackupError> {
        let Start { created, coordination, outdated_tables, accounts, .. } = self.start;
        let (ages, level) = ages(exports.node).await?;
        self.compresses = level >= anabranch_catalog::COMPRESSED_BACKUP_LEVEL;
        let images = self.all_streams().await?;
        for (uid, records) in &mut self.streams {
            // The time of an earlier backup only keeps the restored records longer.
            records.aged_to = ages.get(uid).copied().or(records.aged_to);
        }
        let mut coordination = coordination.clone();
        if exports.has_stalled_reshard.get() {
            let streams = images.iter().map(|(uid, image)| Ok((*uid, stream_of(*uid, image)?)));
            checkpoints::reset(&mut coordination, &streams.collect::<Result<_, BackupError>>()?, &self.streams);
        }

        let mut problems = Vec::new();
        if let Some(time) = *outdated_tables {
            let age =
                if time == Timestamp::EPOCH { "missing".to_owned() } else { format!("as of {}", time.to_rfc3339()) };
            problems.push(format!("the tables and consumer groups had no majority, and are {age}"));
        }
        let mut queues = std::mem::take(&mut self.queues);
        if !self.unread_queues.is_empty() {
            let (mut previous, _) = self.job.previous_state(self.start).await?;
            queues.extend(self.unread_queues.iter().filter_map(|key| previous.queues.remove_entry(key)));
            problems.push("shards of queues had no majority, so their latest acknowledgements are missing".to_owned());
        }
        problems.iter().for_each(|problem| self.job.warn(problem));

        let state = State { accounts: accounts.to_vec(), streams: images, coordination, queues };
        let manifest = self.manifest(&state, &Origin::ordinary(outdated_tables.unwrap_or(*created))).await?;
        Ok(Manifest { problems, ..manifest })
    }

    /// Uploads `state` and its origin.
    pub(crate) async fn manifest(&mut self, state: &State, origin: &Origin) -> Result<Manifest, BackupError> {
        let Start { id, created, cluster, .. } = self.start;
        let coordination = &state.coordination;
        Ok(Manifest {
            id: id.clone(),
            created: *created,
            cluster: cluster.id,
            account: cluster.account.clone(),
            generation: cluster.generation,
            tables: coordination.tables,
            consumer_groups: coordination.groups,
            state: self.object(state.encode(origin, *created), false).await?,
            streams: std::mem::take(&mut self.streams),
            problems: Vec::new(),
        })
    }

    pub(crate) fn created(&self, manifest: &Manifest) -> Created {
        let uploaded_records = self.shared.records.get();
        let uploaded_bytes = self.shared.bytes.get();
        Created { backup: manifest.summary(), uploaded_records, uploaded_bytes, deleted: Vec::new() }
    }
}
