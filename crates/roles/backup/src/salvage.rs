//! Turns the data directories of stopped nodes into an ordinary backup (docs/internals/design/backup.md#salvage).
//!
//! The result is the union of the survivors and the location's newest backup, which may be ahead of them. So survivors
//! on different machines can be added one after the other.

pub(crate) mod checkpoints;
mod holes;
mod lost_files;
mod lost_history;
mod ranking;
mod records;
mod report;
mod restored;
mod streams;
mod survivors;

pub use report::{Salvaged, ShardEnd, Source};
pub use survivors::Survivors;

use crate::call::ClusterInfo;
use crate::create::Start;
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::job::Job;
use crate::lock::Lock;
use crate::manifest::{Manifest, State, Streams};
use crate::upload::Upload;
use anabranch_catalog::Image;
use anabranch_coordination::Snapshot;
use anabranch_types::{AccountId, ClusterId, MapVersion, ShardId, StreamUid, Timestamp};
use futures::future::LocalBoxFuture;
use records::Reader;
use restored::Inherited;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The term and the index of a replica's last entry. The higher one is the newer replica, as in a Raft election.
type LogEnd = (u64, u64);

/// How new the parts of a salvaged backup are. It follows the [`State`] in its object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// `None` in an ordinary backup.
    catalog: Option<MapVersion>,
    /// The time of the tables and consumer groups.
    pub coordination: Timestamp,
    /// The newest replica that had each shard's last record. That record may be uncommitted.
    replicas: BTreeMap<(StreamUid, ShardId), LogEnd>,
}

impl Origin {
    /// That of a backup of a running cluster.
    pub fn ordinary(created: Timestamp) -> Self {
        Origin { coordination: created, ..Origin::default() }
    }

    pub fn is_salvage(&self) -> bool {
        self.catalog.is_some()
    }
}

/// The cluster's newest backup at the location.
struct Base {
    manifest: Manifest,
    state: State,
    origin: Origin,
}

impl Job<'_> {
    /// Adds a backup with everything that `survivors` or the newest backup have. It deletes no backup.
    ///
    /// # Errors
    /// [`BackupError`]. Data that cannot be read is not an error, and is listed in the result.
    pub fn salvage<'a>(
        &'a self,
        survivors: &'a Survivors,
        take_over: bool,
    ) -> LocalBoxFuture<'a, Result<Salvaged, BackupError>> {
        Box::pin(self.locked(async move |lock| {
            let mut start = self.begin(lock).await?;
            let (newest, mut records) = self.admit_survivors(survivors, &mut start, take_over).await?;

            // The base is the newest backup, to which the survivors add.
            let backed_up: BTreeSet<StreamUid> = newest.iter().flat_map(|of| of.streams.keys().copied()).collect();
            let mut problems = survivors.problems.clone();
            let mut base = self.salvage_base(newest, &mut problems).await?;
            if let Some(base) = &mut base {
                self.forget_lost_history(&survivors.catalog, base, &mut records)?;
            }
            if base.is_none() && survivors.catalog.version() == MapVersion(0) {
                problems.iter().for_each(|problem| self.warn(problem));
                return failed("no survivor has a readable catalog: salvage another node first, and then this one");
            }

            let reader = Reader::new(survivors, streams::merge(&survivors.catalog, base.as_ref(), start.created)?);
            let revived = base.iter().flat_map(|base| streams::revived(&survivors.catalog, base, &reader.streams));
            revived.for_each(|warning| self.warn(warning));
            problems.extend(self.unfinished_restore(&reader, &start).await?);

            let mut inherited = self.inherit(&reader, &start, &backed_up).await?;
            records.append(&mut inherited.records);
            records.retain(|uid, _| reader.streams.contains_key(uid));
            // A survivor may lag. Its union with the backup is then a state that the stream never had, so no history
            // applies.
            records.values_mut().for_each(|records| records.history = None);
            start.corrupt = self.locate_corruption(&records).await?;

            let mut upload = Upload::new(self, &reader, &start, records);
            upload.refers_to_tier = survivors.refers_to_tier;
            upload.is_salvage = true;
            upload.salvage(lock, &reader, (base, inherited), problems).await
        }))
    }

    /// Describes the survivors' cluster in `start`, as a running node would, and admits it. Returns its newest backup,
    /// and its records that the repository already has.
    async fn admit_survivors(
        &self,
        survivors: &Survivors,
        start: &mut Start,
        take_over: bool,
    ) -> Result<(Option<Manifest>, Streams), BackupError> {
        let restored_from = survivors.catalog.restore().map(|restore| restore.backup.clone());
        let generation = survivors.generation();
        start.cluster = ClusterInfo { id: survivors.cluster.0, generation, restored_from, ..ClusterInfo::default() };
        if !take_over {
            self.reject_successor(start).await?;
        }
        let (newest, records) = self.admitted(start, take_over).await?;

        let own = survivors.catalog.streams().last().map_or(AccountId::DEFAULT, |newest| newest.stream.account);
        start.cluster.account = newest.as_ref().map_or(own.to_string(), |newest| newest.account.clone());
        start.cluster.generation = generation.max(newest.as_ref().map_or(0, |newest| newest.generation));
        Ok((newest, records))
    }

    /// A plain restore takes the newest backup, and a salvage is older than the backups of a restored cluster.
    async fn reject_successor(&self, start: &Start) -> Result<(), BackupError> {
        let Some(id) = start.ids.last() else { return Ok(()) };
        match survivable(self.repository.manifest(id).await)? {
            Ok(newest) if newest.cluster != start.cluster.id && newest.generation > start.cluster.generation => {
                let location = &self.repository.location;
                let other = ClusterId(newest.cluster);
                let remedy = "use another location, or pass --take-over";
                Err(BackupError::NotOwner(format!("{location} now belongs to the restored cluster {other}: {remedy}")))
            }
            _ => Ok(()),
        }
    }

    /// Without its state, the records of the backup are still used.
    async fn salvage_base(
        &self,
        manifest: Option<Manifest>,
        problems: &mut Vec<String>,
    ) -> Result<Option<Base>, BackupError> {
        let Some(manifest) = manifest else { return Ok(None) };
        let body = match survivable(self.repository.read(&manifest.state).await)? {
            Ok(body) => body,
            Err(fault) => {
                let id = &manifest.id;
                let object = self.repository.path_of(&manifest.state.name);
                problems.push(format!(
                    "{object} {fault}: streams, shards and tables that only backup {id} has are left out"
                ));
                return Ok(None);
            }
        };
        let (state, origin) = State::decode(&body, manifest.created).map_err(unreadable)?;
        Ok(Some(Base { manifest, state, origin }))
    }
}

impl Upload<'_> {
    async fn salvage(
        &mut self,
        lock: &Lock<'_>,
        reader: &Reader<'_>,
        (base, inherited): (Option<Base>, Inherited),
        mut problems: Vec<String>,
    ) -> Result<Salvaged, BackupError> {
        let survivors = reader.survivors;
        let streams = &reader.streams;
        let mut origin = base.as_ref().map(|base| base.origin.clone()).unwrap_or_default();
        self.queues = inherited.queues;
        self.queues.extend(base.iter().flat_map(|base| base.state.queues.clone()));
        let shards = self.salvage_streams(reader, &mut origin).await?;
        problems.extend(report::shard_problems(&shards));
        problems.extend(streams::unknown_shards(survivors, streams));

        let mut accounts = None;
        let mut coordination = Snapshot::default();
        let mut tables_from = None;
        if let Some(Base { manifest, state, .. }) = base {
            accounts = Some(state.accounts);
            coordination = state.coordination;
            tables_from = (origin.coordination > Timestamp::EPOCH).then(|| format!("backup {}", manifest.id));
        } else if let Some((id, time, tables)) = inherited.tables {
            tables_from = Some(format!("backup {id}"));
            origin.coordination = time;
            coordination = tables;
        }
        let version = survivors.catalog.version();
        let is_behind = origin.catalog > Some(version) || streams.values().any(|map| map.stream.version > version);
        let accounts = accounts.filter(|_| is_behind).unwrap_or(Image::of_accounts(&survivors.catalog).encode());
        origin.catalog = origin.catalog.max(Some(version));
        match survivors.coordination().filter(|replica| replica.changed >= origin.coordination) {
            Some(replica) => {
                coordination = replica.contents.coordination();
                origin.coordination = replica.changed;
                tables_from = Some(replica.dir.clone());
            }
            None if tables_from.is_none() && survivors.lack_coordination() => {
                problems.push("no survivor has the tables and consumer groups".to_owned());
            }
            None => {}
        }
        restored::add_groups(&mut coordination, inherited.groups);
        let reset_checkpoints = checkpoints::reset(&mut coordination, streams, &self.streams);

        let images = streams.iter().map(|(uid, stream)| (*uid, Image::of_stream(stream).encode())).collect();
        let keys = streams.values().flat_map(|stream| crate::queues::keys(stream));
        let queues = keys.filter_map(|key| self.queues.remove_entry(&key)).collect();
        let manifest = self.manifest(&State { accounts, streams: images, coordination, queues }, &origin).await?;
        let manifest = Manifest { problems, ..manifest };
        self.job.repository.check_objects(&manifest).await?;
        self.job.commit(lock, &manifest, true).await?;
        let tables_time = tables_from.as_ref().map(|_| origin.coordination.to_rfc3339());
        Ok(Salvaged { created: self.created(&manifest), shards, tables_from, tables_time, reset_checkpoints })
    }
}
