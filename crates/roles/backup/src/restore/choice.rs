//! Chooses the backup, the streams and the recovery generation of a restore.

use super::target::Target;
use super::{RestoreOptions, use_another};
use crate::call::LatestRestore;
use crate::error::{BackupError, failed, survivable};
use crate::job::Job;
use crate::manifest::{Manifest, State, stream_of};
use crate::ownership::Series;
use anabranch_catalog::{RESTORE_REMEDY, Stream};
use anabranch_types::{ClusterId, Counter, StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The generations that a restore skips, because a lost cluster may have recovered groups since its last backup.
const UNKNOWN_RECOVERIES: u8 = 3;
/// The highest generation of a restore into a cluster that is in use. The rest are left for disasters, because a cluster
/// that has the last generation cannot be restored.
const IN_USE_GENERATION_MAX: u8 = 100;

/// For each name, the streams that have had it, by their creation time, which a restore keeps. Each has the id of its
/// newest backup, and its number of records there.
type Found<'i> = BTreeMap<String, BTreeMap<Timestamp, (&'i String, u64)>>;

impl Job<'_> {
    /// Returns the id of the backup.
    pub(super) async fn choose(&self, target: &Target, options: &RestoreOptions) -> Result<String, BackupError> {
        let pending = target.pending();
        let wanted = options.id.as_ref().or(pending.map(|pending| &pending.backup));
        if let Some(pending) = pending {
            self.check_continues(target, pending, options).await?;
        }

        let ids = self.repository.ids().await?;
        let id = self.repository.find(&ids, wanted.map(String::as_str))?;
        if wanted.is_some() {
            return Ok(id.clone());
        }
        self.check_one_cluster(&options.streams).await?;
        if options.streams.is_empty() { Ok(id.clone()) } else { self.newest_with(&ids, &options.streams).await }
    }

    /// Fails if the restore could mean either of two clusters. With `names`, only those count that have such a stream.
    async fn check_one_cluster(&self, names: &BTreeSet<String>) -> Result<(), BackupError> {
        let rivals = self.rivals().await?;
        if rivals.len() < 2 {
            return Ok(());
        }

        let mut lines = Vec::new();
        for Series { cluster, ids, .. } in &rivals {
            let id = if names.is_empty() {
                ids.last()
            } else {
                self.search(ids, names).await?.values().flat_map(BTreeMap::values).map(|(id, _)| *id).max()
            };
            let Some(id) = id else { continue };
            let manifest = self.repository.manifest(id).await?;
            let origin = match manifest.generation {
                0 => "which was never restored".to_owned(),
                generation => format!("in recovery generation {generation}"),
            };
            lines.push(format!("\n  --id {id} is the newest of cluster {}, {origin}", ClusterId(*cluster)));
        }
        if lines.len() < 2 {
            return Ok(());
        }
        let location = &self.repository.location;
        failed(format!(
            "{location} holds the backups of {} clusters that ran at the same time, and neither has passed --take-over \
             since: choose the one that served your clients{}",
            lines.len(),
            lines.concat()
        ))
    }

    /// Fails unless `options` describe the `pending` restore.
    async fn check_continues(
        &self,
        target: &Target,
        pending: &LatestRestore,
        options: &RestoreOptions,
    ) -> Result<(), BackupError> {
        let backup = &pending.backup;
        if pending.is_cancelled {
            let remedy = "run `anabranch backup cancel-restore` again";
            return failed(format!("the restore of backup {backup} is partly cancelled: {remedy}"));
        }

        let original = self.original_of(target, backup).await;
        let has_other_original = original.as_ref().is_some_and(|name| !options.streams.contains(name));
        let has_other_backup = options.id.as_ref().is_some_and(|id| id != backup);
        if has_other_backup || pending.streams != options.names() || has_other_original {
            let flag = original.map_or("--stream".to_owned(), |name| format!("--stream {name} --as"));
            let flags: String = pending.streams.iter().map(|name| format!(" {flag} {name}")).collect();
            return failed(format!(
                "backup {backup} is partly restored (--id {backup}{flags}), and a cluster runs one restore at a time: \
                 wait for it, or {RESTORE_REMEDY}"
            ));
        }
        Ok(())
    }

    /// The newest backup that has any of the streams. An older one may have them all, but would lack that stream's
    /// newest records.
    ///
    /// Fails if a name has belonged to several streams, because a client may have created the wanted one again.
    async fn newest_with(&self, ids: &[String], names: &BTreeSet<String>) -> Result<String, BackupError> {
        let found = self.search(ids, names).await?;
        let location = &self.repository.location;
        if let Some((name, streams)) = found.iter().find(|(_, streams)| streams.len() > 1) {
            let lines = streams.iter().map(|(created, (id, records))| {
                format!("\n  --id {id} has {records} records of the one created at {}", created.to_rfc3339())
            });
            let count = streams.len();
            let lines = lines.collect::<String>();
            return failed(format!("the backups at {location} have {count} streams named {name}: choose one{lines}"));
        }

        let Some(id) = found.values().flat_map(BTreeMap::values).map(|(id, _)| *id).max() else {
            let names = Vec::from_iter(names.iter().cloned()).join(" or ");
            return failed(format!(
                "no backup at {location} has a stream named {names}: check the name and the location"
            ));
        };
        Ok(id.clone())
    }

    /// Looks for the streams `names` in all backups, newest first.
    async fn search<'i>(&self, ids: &'i [String], names: &BTreeSet<String>) -> Result<Found<'i>, BackupError> {
        let mut found = Found::new();
        let mut searched = None;
        for id in ids.iter().rev() {
            self.progress(|| format!("looking for the streams in backup {id}"));
            let search = async {
                let manifest = self.repository.manifest(id).await?;
                // A backup with the same streams as the last one that was searched has nothing new.
                let streams = Some((manifest.cluster, Vec::from_iter(manifest.streams.keys().copied())));
                if streams == searched {
                    return Ok(Vec::new());
                }

                let state = self.repository.state(&manifest).await?;
                searched = streams;
                let counted = find_streams(&manifest, &state, names)?.into_iter().map(|(name, stream)| {
                    let segments = manifest.streams.get(&stream.uid).into_iter().flat_map(|records| &records.segments);
                    (name, stream.created, segments.map(|segment| segment.records).sum::<u64>())
                });
                Ok(counted.collect())
            };

            match search.await {
                Ok(streams) => {
                    for (name, created, records) in streams {
                        found.entry(name).or_default().entry(created).or_insert((id, records));
                    }
                }
                Err(error @ BackupError::Object { .. }) if !found.is_empty() => {
                    self.warn(format!("{error}, so backup {id} may have an earlier stream of the same name"));
                }
                Err(error) => return Err(use_another(error)),
            }
        }
        Ok(found)
    }

    /// A generation above that of every cluster that may have issued numbers for these shards: the backup's, the
    /// target's, and those of earlier restores from this repository.
    pub(super) async fn generation(
        &self,
        target: &Target,
        manifest: &Manifest,
        options: &RestoreOptions,
    ) -> Result<u8, BackupError> {
        if let Some(pending) = target.pending() {
            return Ok(pending.generation);
        }
        let cluster = &target.cluster;
        let used = cluster.generation.max(highest_generation(manifest));
        if let Some(chosen) = options.generation {
            if chosen <= used {
                return failed(format!("--generation must be above {used}"));
            }
            return check_generation(chosen, target, options);
        }

        let mut of_source = highest_generation(manifest).max(self.newest_generation().await?);
        if options.streams.is_empty() && manifest.cluster != cluster.id {
            of_source = of_source.max(of_source.saturating_add(UNKNOWN_RECOVERIES).min(Counter::GENERATION_MAX - 2));
        }
        self.claim_generation(used.max(of_source), target, options).await
    }

    /// Takes the first generation above `used` that the location has not recorded, and records it.
    async fn claim_generation(&self, used: u8, target: &Target, options: &RestoreOptions) -> Result<u8, BackupError> {
        let next = async || match self.repository.highest_generation().await?.max(used) {
            used @ Counter::GENERATION_MAX.. => {
                failed(format!("all {used} recovery generations are used: choose one with --generation"))
            }
            used => check_generation(used + 1, target, options),
        };

        // This one is only for the error message. The choice is made again under the lock.
        let expected = next().await?;
        let recorded = self.locked(async |lock| {
            let generation = next().await?;
            let (heir, ids) = self.heir(target, options).await?;
            lock.confirm().await?;
            self.repository.record_generation(generation, heir, &ids).await.map(|()| generation)
        });
        let remedy = format!("to restore from a read-only or full location, pass --generation {expected}");
        recorded.await.or_else(|error| failed(format!("{error}; {remedy}")))
    }

    /// The cluster that may back up to the location after this restore, and the backups that it may follow. A whole
    /// restore gives its cluster that right. One of chosen streams only keeps the right that the cluster had from an
    /// earlier restore.
    async fn heir(&self, target: &Target, options: &RestoreOptions) -> Result<(u128, Vec<String>), BackupError> {
        let cluster = &target.cluster;
        if options.streams.is_empty() {
            return Ok((cluster.id, self.repository.ids().await?));
        }
        let claim = self.repository.generation(cluster.generation).await?.flatten();
        let own = claim.filter(|claim| claim.cluster == cluster.id && cluster.restored_from.is_some());
        Ok(own.map_or((0, Vec::new()), |claim| (claim.cluster, vec![claim.newest])))
    }

    /// The generation of the location's newest backup. Its cluster may have got that from a restore of streams from
    /// another location, which this one has not recorded.
    async fn newest_generation(&self) -> Result<u8, BackupError> {
        let Some(id) = self.repository.ids().await?.pop() else { return Ok(0) };
        Ok(survivable(self.repository.manifest(&id).await)?.map_or(0, |manifest| highest_generation(&manifest)))
    }
}

/// Applies [`IN_USE_GENERATION_MAX`].
fn check_generation(generation: u8, target: &Target, options: &RestoreOptions) -> Result<u8, BackupError> {
    let is_in_use = !target.cluster.streams.is_empty() && !options.streams.is_empty();
    if is_in_use && generation > IN_USE_GENERATION_MAX {
        return failed(format!(
            "recovery generation {generation} is above {IN_USE_GENERATION_MAX}, the limit for a cluster that is in \
             use: restore into an empty cluster"
        ));
    }
    Ok(generation)
}

/// The highest generation in a backup. Its records can be above its manifest, if chosen streams were restored while the
/// backup was running.
fn highest_generation(manifest: &Manifest) -> u8 {
    let positions = manifest.streams.values().flat_map(|records| records.shards.values());
    let newest = positions.map(|position| position.last).max().unwrap_or(Counter::ZERO);
    let mut later = manifest.generation..=Counter::GENERATION_MAX;
    later.rfind(|generation| Counter::new(*generation, 0, 0) <= newest).unwrap_or(manifest.generation)
}

/// Those of `names` that the backup has.
fn find_streams(
    manifest: &Manifest,
    state: &State,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, Stream>, BackupError> {
    let mut found = BTreeMap::new();
    for (uid, image) in &state.streams {
        let map = stream_of(*uid, image)?;
        if names.contains(map.stream.name.as_str()) && map.stream.account.to_string() == manifest.account {
            found.insert(map.stream.name.to_string(), map.stream.clone());
        }
    }
    Ok(found)
}

/// Reduces a backup to the streams `names`. Tables belong to no stream, and may be in use, so they are left out.
pub(super) fn narrow(manifest: &mut Manifest, state: &mut State, names: &BTreeSet<String>) -> Result<(), BackupError> {
    let found = find_streams(manifest, state, names)?;
    if let Some(name) = names.iter().find(|name| !found.contains_key(*name)) {
        let remedy = "restore that stream by itself, or choose another backup with --id";
        return failed(format!("backup {} has no stream {name}: {remedy}", manifest.id));
    }
    let uids: BTreeSet<StreamUid> = found.values().map(|stream| stream.uid).collect();
    manifest.streams.retain(|uid, _| uids.contains(uid));
    state.streams.retain(|uid, _| uids.contains(uid));
    state.coordination.remove_tables();
    manifest.tables = 0;
    Ok(())
}
