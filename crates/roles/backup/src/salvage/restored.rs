//! Finds the backups that the cluster's streams were restored from. Until its next backup, only those have the shards
//! without a survivor. A restored stream can have another uid and another cluster, but keeps its creation time.

use super::records::Reader;
use crate::create::Start;
use crate::error::{BackupError, survivable, unreadable};
use crate::job::Job;
use crate::manifest::{Manifest, Records, State, Streams, stream_of};
use crate::prune::pin_name;
use crate::queues::{self, QueueProgress};
use anabranch_catalog::{RestoreStage, StreamMap};
use anabranch_coordination::Snapshot;
use anabranch_types::{StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The parts of the restored backups that the cluster's own newest backup lacks, under the cluster's uids.
#[derive(Default)]
pub(super) struct Inherited {
    pub records: Streams,
    pub queues: QueueProgress,
    /// The consumer groups of each stream of `records`.
    pub groups: Vec<Snapshot>,
    /// After a restore of the whole cluster: the id, the time and the tables of its backup.
    pub tables: Option<(String, Timestamp, Snapshot)>,
}

impl Job<'_> {
    /// Searches the backups for the sources of restored streams. `backed_up` are the streams of the cluster's own
    /// newest backup, which need none.
    pub(super) async fn inherit(
        &self,
        reader: &Reader<'_>,
        start: &Start,
        backed_up: &BTreeSet<StreamUid>,
    ) -> Result<Inherited, BackupError> {
        let mut inherited = Inherited::default();
        let Some(restore) = reader.survivors.catalog.restore() else { return Ok(inherited) };
        let mut wanted: Vec<&StreamMap> = reader.streams.values().map(|map| &**map).collect();
        wanted.retain(|map| !backed_up.contains(&map.stream.uid));

        // The catalog names only the backup of the latest restore. An earlier one took the newest that fits.
        let latest = start.ids.iter().filter(|id| **id == restore.backup && restore.stage == RestoreStage::Finished);
        for (id, is_latest) in latest.map(|id| (id, true)).chain(start.ids.iter().rev().map(|id| (id, false))) {
            if wanted.is_empty() && !is_latest {
                break;
            }
            self.progress(|| format!("looking for restored streams in backup {id}"));
            let Some((manifest, state)) = self.readable(id).await? else { continue };

            let moved = |uids: &[(StreamUid, StreamUid)]| {
                let mut snapshot = state.coordination.clone();
                let uids = BTreeMap::from_iter(uids.iter().copied());
                snapshot.move_groups(&uids, restore.generation).map_err(unreadable).map(|()| snapshot)
            };
            if is_latest && restore.streams.is_empty() {
                inherited.tables = Some((id.clone(), manifest.created, moved(&[])?));
            }

            for (uid, records) in &manifest.streams {
                let image = state.streams.get(uid).ok_or_else(|| unreadable("the state lacks a stream"))?;
                let source = stream_of(*uid, image)?;
                let Some(place) = wanted.iter().position(|own| is_same(own, &source)) else { continue };
                let own = &wanted[place].stream;
                let may_be_source = !is_latest || restore.covers(own.account, &own.name);
                if may_be_source && continues(reader, wanted[place], &source, records).await? {
                    (self.report)(&format!("stream {} continues its records in backup {id}", own.name));
                    let mut groups = moved(&[(*uid, own.uid)])?;
                    groups.remove_tables();
                    inherited.groups.push(groups);
                    inherited.records.insert(own.uid, records.clone());
                    let progress = queues::keys(&source).filter_map(|key| Some((key, state.queues.get(&key)?.clone())));
                    inherited.queues.extend(progress);
                    wanted.swap_remove(place);
                }
            }
        }
        Ok(inherited)
    }

    /// Describes the streams that an unfinished restore was bringing back, and keeps their backup from being pruned.
    pub(super) async fn unfinished_restore(
        &self,
        reader: &Reader<'_>,
        start: &Start,
    ) -> Result<Option<String>, BackupError> {
        let restore = reader.survivors.catalog.restore().filter(|restore| restore.stage == RestoreStage::Importing);
        let Some(restore) = restore else { return Ok(None) };
        let mut lacking = restore.streams.clone();
        reader.streams.values().for_each(|map| _ = lacking.remove(&(map.stream.account, map.stream.name.clone())));
        if lacking.is_empty() {
            return Ok(None);
        }
        let id = &restore.backup;
        let mut location = "LOCATION";
        if start.ids.contains(id) {
            self.repository.touch(&pin_name(id, start.cluster.id)).await?;
            location = &self.repository.location;
        }
        let flags: String = lacking.iter().map(|(_, name)| format!(" --stream {name}")).collect();
        Ok(Some(format!(
            "the streams of an unfinished restore are left out: restore this backup, and then run \
             `anabranch backup restore {location} --id {id}{flags}`"
        )))
    }

    async fn readable(&self, id: &str) -> Result<Option<(Manifest, State)>, BackupError> {
        let read = async {
            let manifest = self.repository.manifest(id).await?;
            self.repository.state(&manifest).await.map(|state| (manifest, state))
        };
        Ok(survivable(read.await)?.inspect_err(|fault| self.warn(format!("backup {id} {fault}, and is not used"))).ok())
    }
}

fn is_same(one: &StreamMap, other: &StreamMap) -> bool {
    let one = &one.stream;
    let other = &other.stream;
    (one.account, &one.name, one.created) == (other.account, &other.name, other.created)
}

/// Whether `own` can have been restored from `source`. After the restore of an earlier backup, it has other shards,
/// keys or records.
async fn continues(
    reader: &Reader<'_>,
    own: &StreamMap,
    source: &StreamMap,
    records: &Records,
) -> Result<bool, BackupError> {
    let has_shards = source.shards().iter().all(|shard| match own.shard(shard.id) {
        Some(own) => own.epoch() == shard.epoch(),
        None => shard.id < own.stream.next_shard,
    });
    if !has_shards || !source.data_keys().all(|key| own.data_keys().any(|own| own.wrapped == key.wrapped)) {
        return Ok(false);
    }
    for (shard, known) in &records.shards {
        let newest = reader.replicas(own.stream.uid, *shard).next().and_then(|(_, row)| row.newest);
        if newest.is_some_and(|newest| newest.last > known.last)
            && !reader.has(own.stream.uid, *shard, known.last, known.arrival).await?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Adds the consumer groups of each restored stream to `snapshot`, unless it has some of them.
pub(super) fn add_groups(snapshot: &mut Snapshot, groups: Vec<Snapshot>) {
    let known: BTreeSet<Vec<u8>> = snapshot.rows.iter().map(|(key, _)| key.clone()).collect();
    for added in groups.into_iter().filter(|added| !added.rows.iter().any(|(key, _)| known.contains(key))) {
        snapshot.groups += added.groups;
        snapshot.rows.extend(added.rows);
    }
}
