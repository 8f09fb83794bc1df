//! Turns the data directories of stopped nodes into an ordinary backup (docs/internals/adr/0019-backup.md#salvage).
//!
//! The result is the union of the survivors and the location's newest backup, which may be ahead of them. So survivors
//! on different machines can be added one after the other.

mod checkpoints;
mod records;
mod report;
mod streams;
mod survivors;

pub use report::{Salvaged, ShardEnd, Source};
pub use survivors::Survivors;

use crate::call::ClusterInfo;
use crate::create::Start;
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::job::Job;
use crate::lock::Lock;
use crate::manifest::{Manifest, State, rfc3339};
use crate::upload::Upload;
use anabranch_catalog::Image;
use anabranch_cluster::{pack, unpack};
use anabranch_types::{AccountId, ClusterId, MapVersion, ShardId, StreamUid, Timestamp};
use records::Reader;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The term and the index of a replica's last entry. The higher one is the newer replica, as in a Raft election.
type LogEnd = (u64, u64);

/// How new the parts of a salvaged backup are. It follows the [`State`] in its object, where a restore ignores it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Origin {
    /// `None` in an ordinary backup.
    catalog: Option<MapVersion>,
    /// The time of the tables and consumer groups.
    coordination: Timestamp,
    /// The newest replica that had each shard's last record. That record may be uncommitted.
    replicas: BTreeMap<(StreamUid, ShardId), LogEnd>,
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
    pub async fn salvage(&self, survivors: &Survivors, take_over: bool) -> Result<Salvaged, BackupError> {
        self.locked(async |lock| {
            let mut start = self.begin(lock).await?;
            let restored_from = survivors.catalog.restore().map(|restore| restore.backup.clone());
            let (id, generation) = (survivors.cluster.0, survivors.generation());
            start.cluster = ClusterInfo { id, generation, restored_from, ..ClusterInfo::default() };
            if !take_over {
                self.reject_successor(&start).await?;
            }
            let (manifest, streams) = self.admitted(&start, take_over).await?;
            let base = self.salvage_base(manifest).await?;
            if base.is_none() && survivors.catalog.version() == MapVersion(0) {
                return failed("no survivor has a readable catalog: salvage another node first, and then this one");
            }
            let own = survivors.catalog.streams().last().map_or(AccountId::DEFAULT, |newest| newest.stream.account);
            start.cluster.account = base.as_ref().map_or(own.to_string(), |base| base.manifest.account.clone());
            start.cluster.generation = generation.max(base.as_ref().map_or(0, |base| base.manifest.generation));
            let reader = Reader::new(survivors, streams::merge(&survivors.catalog, base.as_ref(), start.created)?);
            Upload::new(self, &reader, &start, streams).salvage(lock, &reader, base).await
        })
        .await
    }

    /// A plain restore takes the newest backup, and a salvage is older than the backups of a restored cluster.
    async fn reject_successor(&self, start: &Start) -> Result<(), BackupError> {
        let Some(id) = start.ids.last() else { return Ok(()) };
        match survivable(self.repository.manifest(id).await)? {
            Ok(newest) if newest.cluster != start.cluster.id && newest.generation > start.cluster.generation => {
                let (location, other) = (&self.repository.location, ClusterId(newest.cluster));
                let remedy = "use another location, or pass --take-over";
                Err(BackupError::NotOwner(format!("{location} now belongs to the restored cluster {other}: {remedy}")))
            }
            _ => Ok(()),
        }
    }

    async fn salvage_base(&self, manifest: Option<Manifest>) -> Result<Option<Base>, BackupError> {
        let Some(manifest) = manifest else { return Ok(None) };
        let body = survivable(self.repository.read(&manifest.state).await)?.or_else(|fault| {
            let (id, object) = (&manifest.id, self.repository.path_of(&manifest.state.name));
            failed(format!("{object} {fault}: use another location, or `anabranch backup prune --id {id}`"))
        })?;
        let (state, rest) = unpack::<State>(&body).map_err(unreadable)?;
        let ordinary = Origin { coordination: manifest.created, ..Origin::default() };
        let origin = if rest.is_empty() { ordinary } else { unpack(&rest).map_err(unreadable)?.0 };
        Ok(Some(Base { manifest, state, origin }))
    }
}

impl Upload<'_> {
    async fn salvage(
        &mut self,
        lock: &Lock<'_>,
        reader: &Reader<'_>,
        base: Option<Base>,
    ) -> Result<Salvaged, BackupError> {
        let (survivors, streams) = (reader.survivors, &reader.streams);
        let mut origin = base.as_ref().map(|base| base.origin.clone()).unwrap_or_default();
        let (mut shards, mut problems) = (Vec::new(), survivors.problems.clone());
        self.streams.retain(|uid, _| streams.contains_key(uid));
        for (nth, stream) in streams.values().enumerate() {
            let label = format!("stream {} of {} ({})", nth + 1, streams.len(), stream.stream.name);
            shards.extend(self.salvage_stream(reader, stream, &mut origin, &label).await?);
        }
        problems.extend(report::shard_problems(&shards));
        problems.extend(streams::unknown_shards(survivors, streams));

        let (mut accounts, mut coordination, mut tables_from) = Default::default();
        if let Some(Base { manifest, state, .. }) = base {
            (accounts, coordination) = (Some(state.accounts), state.coordination);
            tables_from = Some(format!("backup {}", manifest.id)).filter(|_| origin.coordination > Timestamp::EPOCH);
        }
        let version = survivors.catalog.version();
        let is_behind = origin.catalog > Some(version) || streams.values().any(|map| map.stream.version > version);
        let accounts = accounts.filter(|_| is_behind).unwrap_or(Image::of_accounts(&survivors.catalog).encode());
        origin.catalog = origin.catalog.max(Some(version));
        match survivors.coordination().filter(|replica| replica.changed >= origin.coordination) {
            Some(replica) => {
                (coordination, origin.coordination) = (replica.contents.coordination(), replica.changed);
                tables_from = Some(replica.dir.clone());
            }
            None if tables_from.is_none() && survivors.catalog.coordination_group().is_some() => {
                problems.push("no survivor has the tables and consumer groups".to_owned());
            }
            None => {}
        }
        let reset_checkpoints = checkpoints::reset(&mut coordination, streams, &self.streams);

        let images = streams.iter().map(|(uid, stream)| (*uid, Image::of_stream(stream).encode())).collect();
        let manifest = self.manifest(&State { accounts, streams: images, coordination }, &pack(&origin, &[])).await?;
        if let Err(fault) = self.job.repository.check_objects(&manifest).await {
            problems.push(format!("{fault}: run `anabranch backup verify`, and then this command again"));
        }
        self.job.commit(lock, &manifest, true).await?;
        let tables_time = tables_from.as_ref().map(|_| rfc3339(origin.coordination));
        Ok(Salvaged { created: self.created(&manifest), shards, tables_from, tables_time, reset_checkpoints, problems })
    }
}
