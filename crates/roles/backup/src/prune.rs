//! Deletes old backups of one cluster, and the objects that no remaining backup uses.

use crate::error::{BackupError, failed};
use crate::inventory::{Backup, Inventory, Owners};
use crate::job::Job;
use crate::lock::Lock;
use crate::manifest::uploader_of;
use crate::repository::{CORRUPT, MANIFESTS, OBJECTS, PIN, SKIPPED};
use anabranch_runtime::PROVEN_AFTER;
use anabranch_types::{ClusterId, Monotonic, Timestamp};
use futures::future::LocalBoxFuture;
use futures::future::try_join_all;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::time::Duration;

const DELETES_AT_ONCE: usize = 64;
/// The lock is confirmed before this many deletes, and also if time has passed.
const DELETES_PER_CONFIRMATION: usize = 16 * DELETES_AT_ONCE;
const CONFIRMATION_TIME: Duration = Duration::from_secs(2);
/// How long a pin keeps its backup.
const PIN_TIME: Duration = Duration::from_secs(7 * 86_400);

/// Which of a cluster's backups stay. A backup stays if either rule keeps it. Without rules, all stay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Keep {
    /// The newest so many.
    pub count: Option<NonZeroUsize>,
    /// Those that are at most this much older than the newest, which always stays.
    pub duration: Option<Duration>,
}

/// The choices of `backup prune`.
#[derive(Debug, Clone, Default)]
pub struct PruneOptions {
    pub keep: Keep,
    /// The cluster whose backups `keep` applies to. It is required if the location has several.
    pub cluster: Option<String>,
    /// Backups to delete, even if they are unreadable, another cluster's or partly restored.
    pub ids: Vec<String>,
}

/// What was deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Pruned {
    /// The ids of the backups.
    pub deleted: Vec<String>,
    pub deleted_objects: u64,
    pub deleted_bytes: u64,
}

/// The backups that stay however old they are, because the newer ones might not be restorable.
struct Fallbacks<'i> {
    /// The newest one that is not known to be corrupt.
    intact: Option<&'i str>,
    /// The best one without gaps.
    whole: Option<&'i str>,
    /// The best one that does not need the tier.
    copy: Option<&'i str>,
}

impl<'i> Fallbacks<'i> {
    /// `backups` are oldest first.
    fn among(backups: &[(&'i str, Backup)]) -> Self {
        let intact = backups.iter().rfind(|(_, backup)| !backup.is_corrupt).map(|(id, _)| *id);

        let whole = backups.iter().filter(|(_, backup)| !backup.has_gaps);
        let whole = whole.max_by_key(|(id, backup)| (!backup.is_corrupt, *id)).map(|(id, _)| *id);

        let copies = backups.iter().filter(|(_, backup)| !backup.refers_to_tier);
        let copy = copies.max_by_key(|(id, backup)| (!backup.is_corrupt, !backup.has_gaps, *id)).map(|(id, _)| *id);
        Fallbacks { intact, whole, copy }
    }
}

/// The names and sizes of objects that no backup will ever use again.
pub(crate) type Garbage = BTreeMap<String, u64>;

impl Job<'_> {
    /// Deletes backups. It writes no data, so it works on a full disk.
    ///
    /// # Errors
    /// [`BackupError`]. An interrupted run leaves every remaining backup whole.
    pub fn prune<'a>(&'a self, options: &'a PruneOptions) -> LocalBoxFuture<'a, Result<Pruned, BackupError>> {
        Box::pin(self.locked(async move |lock| {
            let mut inventory = Inventory::default();
            inventory.refresh(self).await?;
            let ids: Vec<String> = inventory.owners.keys().cloned().collect();
            options.ids.iter().try_for_each(|id| self.repository.find(&ids, Some(id)).map(drop))?;
            let cluster = self.choose_cluster(&inventory.owners, options)?;

            let (deleted, mut garbage) = self.delete_backups(lock, &mut inventory, cluster, options).await?;
            let deleted_objects = garbage.len() as u64;
            let deleted_bytes = garbage.values().sum();
            self.delete_objects(lock, &mut garbage, Monotonic::MAX).await?;
            Ok(Pruned { deleted, deleted_objects, deleted_bytes })
        }))
    }

    /// Deletes the manifests of the cluster's backups that `keep` does not keep. Returns their ids.
    pub(crate) async fn prune_own(
        &self,
        lock: &Lock<'_>,
        inventory: &mut Inventory,
        cluster: u128,
        keep: Keep,
    ) -> Result<(Vec<String>, Garbage), BackupError> {
        inventory.refresh(self).await?;
        let others = inventory.owners.values().flatten().filter(|backup| backup.cluster != cluster).count();
        if others > 0 && keep != Keep::default() {
            (self.report)(&format!("kept {others} backups of other clusters: `anabranch backup prune` deletes them"));
        }
        let options = PruneOptions { keep, ..Default::default() };
        let deleted = self.delete_backups(lock, inventory, Some(cluster), &options).await;
        // A manifest may have become unreadable.
        deleted.inspect_err(|_| *inventory = Inventory::default())
    }

    fn choose_cluster(&self, owners: &Owners, options: &PruneOptions) -> Result<Option<u128>, BackupError> {
        let clusters = owners.values().flatten().map(|of| (ClusterId(of.cluster).to_string(), of.cluster));
        let clusters: BTreeMap<String, u128> = clusters.collect();
        let location = &self.repository.location;
        let names = clusters.keys().cloned().collect::<Vec<_>>().join(", ");
        match &options.cluster {
            Some(name) if !clusters.contains_key(name) => failed(format!(
                "{location} has no backups of cluster {name:?}: `anabranch backup ls` lists its backups"
            )),
            Some(name) => Ok(clusters.get(name).copied()),
            None if clusters.len() <= 1 => Ok(clusters.into_values().next()),
            None if options.keep == Keep::default() => Ok(None),
            None => failed(format!("{location} holds the backups of several clusters ({names}): pass --cluster")),
        }
    }

    /// Deletes the backups' manifests, and returns their ids and the objects that are now unused. The caller deletes
    /// those afterwards, so that an interruption leaves no incomplete backup.
    async fn delete_backups(
        &self,
        lock: &Lock<'_>,
        inventory: &mut Inventory,
        cluster: Option<u128>,
        options: &PruneOptions,
    ) -> Result<(Vec<String>, Garbage), BackupError> {
        let owners = inventory.owners.clone();
        let doomed = self.choose_doomed(lock, &owners, cluster, options).await?;
        let garbage = self.garbage(inventory, &doomed).await?;

        for id in &doomed {
            lock.confirm().await?;
            self.repository.delete(&format!("{MANIFESTS}/{id}")).await?;
        }
        for (name, _) in pins(lock).filter(|(_, id)| doomed.contains(id) || !owners.contains_key(*id)) {
            self.repository.delete(&name.replacen(PIN, SKIPPED, 1)).await?;
            self.repository.delete(name).await?;
        }

        if lock.top.contains_key(CORRUPT) {
            let mut corrupt = self.corrupt_objects().await?;
            corrupt.retain(|name, _| !garbage.contains_key(name));
            // The disk may be full, and a stale entry is harmless.
            let _stale = self.write_corrupt_objects(&corrupt).await;
        }
        Ok((doomed.into_iter().map(str::to_owned).collect(), garbage))
    }

    /// The backups that `options` name, and those of `cluster` that no rule keeps.
    async fn choose_doomed<'i>(
        &self,
        lock: &Lock<'_>,
        owners: &'i Owners,
        cluster: Option<u128>,
        options: &'i PruneOptions,
    ) -> Result<BTreeSet<&'i str>, BackupError> {
        let mut doomed: BTreeSet<&str> = options.ids.iter().map(String::as_str).collect();
        let own = owners.iter().filter(|(id, _)| !doomed.contains(id.as_str()));
        let own = own.filter_map(|(id, backup)| Some((id.as_str(), backup.filter(|of| Some(of.cluster) == cluster)?)));
        let own: Vec<(&str, Backup)> = own.collect();
        let Fallbacks { intact, whole, copy } = Fallbacks::among(&own);

        for id in options.keep.expired(&own, self.env.clock.wall().min(lock.acquired())) {
            if Some(id) == intact {
                self.warn(format!("kept backup {id}, because all newer ones are corrupt"));
            } else if Some(id) == whole {
                self.warn(format!("kept backup {id}, because all newer ones are incomplete or corrupt"));
            } else if Some(id) == copy {
                (self.report)(&format!(
                    "kept backup {id}, because the newer ones need the tier: `anabranch backup prune --id {id}` deletes it"
                ));
            } else if self.stays_pinned(lock, id).await? {
                (self.report)(&format!(
                    "kept backup {id} for an unfinished restore, or for records that the cluster lost"
                ));
            } else {
                doomed.insert(id);
            }
        }

        // The inventory may be old. Check that the fallbacks are still readable, before others are deleted in their
        // favour.
        for id in BTreeSet::from([intact, whole, copy]).into_iter().flatten() {
            self.repository.manifest(id).await?;
        }
        Ok(doomed)
    }

    /// Whether a pin still keeps backup `id`.
    ///
    /// A wrong clock makes every pin look old. The first prune that finds only old pins therefore leaves a mark, and
    /// they end a day after it.
    async fn stays_pinned(&self, lock: &Lock<'_>, id: &str) -> Result<bool, BackupError> {
        let mark = format!("{PIN}{id}-ending");
        let own = pins(lock).filter(|(name, pinned)| *pinned == id && *name != mark);
        let Some(age) = own.map(|(name, _)| lock.age(name)).min() else { return Ok(false) };
        let is_marked = lock.top.contains_key(&mark);
        if age < PIN_TIME {
            if is_marked {
                self.repository.delete(&mark).await?;
            }
        } else if is_marked {
            return Ok(lock.age(&mark) < PROVEN_AFTER);
        } else {
            // A full disk must not stop the prune. The next one tries again.
            let _retried = self.repository.touch(&mark).await;
        }
        Ok(true)
    }

    /// Removes the `doomed` backups from `inventory`. Returns the objects that are certainly unused once they are gone.
    async fn garbage(&self, inventory: &mut Inventory, doomed: &BTreeSet<&str>) -> Result<Garbage, BackupError> {
        let clusters: BTreeSet<u128> = inventory.owners.values().flatten().map(|backup| backup.cluster).collect();
        let mut of_doomed = BTreeSet::new();
        for id in doomed {
            of_doomed.extend(inventory.remove(self, id).await?);
        }

        let mut newest_unreadable = None;
        for (id, _) in inventory.owners.iter().filter(|(_, owner)| owner.is_none()) {
            let remedy = format!("delete it with `anabranch backup prune --id {id}` if no other build can read it");
            self.warn(format!("kept backup {id} and all older objects, because its manifest is unreadable: {remedy}"));
            newest_unreadable = Some(id.as_str());
        }

        let mut unused = self.repository.sizes(OBJECTS).await?;
        unused.retain(|name, _| !inventory.is_used(name));
        let unfinished = self.repository.unfinished().await?.map(|(_, streams)| streams).unwrap_or_default();
        unfinished
            .values()
            .flat_map(|records| &records.segments)
            .for_each(|segment| _ = unused.remove(&segment.object.name));

        // An object that no manifest names is left over from an interrupted run. If several clusters use the location,
        // it could be that of another one, so it stays.
        unused.retain(|name, _| {
            let Some(uploader) = uploader_of(name) else { return false };
            let is_ours = clusters.len() == 1 || of_doomed.contains(name) || doomed.contains(uploader);
            is_ours && Some(uploader) > newest_unreadable
        });
        Ok(unused)
    }

    /// Deletes objects and removes them from `garbage`, until the time `until`. Always deletes some.
    pub(crate) async fn delete_objects(
        &self,
        lock: &Lock<'_>,
        garbage: &mut Garbage,
        until: Monotonic,
    ) -> Result<(), BackupError> {
        let mut deleted = 0;
        let mut confirmed = Monotonic::ZERO;
        while !garbage.is_empty() && (deleted < DELETES_PER_CONFIRMATION || self.env.clock.monotonic() < until) {
            if deleted % DELETES_PER_CONFIRMATION == 0 || self.env.clock.monotonic() > confirmed + CONFIRMATION_TIME {
                confirmed = self.env.clock.monotonic();
                lock.confirm().await?;
            }
            self.progress(|| format!("deleting unused objects: {} left", garbage.len()));
            let names: Vec<_> = std::iter::from_fn(|| garbage.pop_first()).take(DELETES_AT_ONCE).collect();
            try_join_all(names.iter().map(|(name, _)| self.repository.delete(name))).await?;
            deleted += DELETES_AT_ONCE;
        }
        Ok(())
    }
}

impl Keep {
    /// The backups that no rule keeps. `backups` are oldest first. Ages count from the newest one, or from `now` if
    /// that is earlier.
    fn expired<'i>(self, backups: &[(&'i str, Backup)], now: Timestamp) -> Vec<&'i str> {
        let Some((_, newest)) = backups.last().filter(|_| self != Keep::default()) else { return Vec::new() };
        let old = &backups[..backups.len().saturating_sub(self.count.map_or(1, NonZeroUsize::get))];

        // A pause of over a day between two backups may be a clock that has jumped ahead. It does not count towards the
        // ages until a day of backups has followed it.
        let proven = newest.created.minus(PROVEN_AFTER);
        let before = backups.iter().rposition(|(_, backup)| backup.created <= proven);
        let pause = before.and_then(|at| Some(backups.get(at + 1)?.1.created.millis_since(backups[at].1.created)));
        let pause = pause.map(Duration::from_millis).filter(|pause| *pause > PROVEN_AFTER).unwrap_or_default();

        let horizon = self.duration.map(|span| newest.created.minus(pause).min(now).minus(span));
        old.iter().filter(|(_, old)| horizon.is_none_or(|horizon| old.created < horizon)).map(|(id, _)| *id).collect()
    }
}

/// The name of the object that keeps backup `id` for `cluster`, which is restoring it or has lost its records.
pub(crate) fn pin_name(id: &str, cluster: u128) -> String {
    format!("{PIN}{id}-{cluster:032x}")
}

/// The name of each pin, and the id of its backup.
fn pins<'l>(lock: &'l Lock<'_>) -> impl Iterator<Item = (&'l str, &'l str)> {
    let pins = lock.top.keys().filter_map(|name| Some((name.as_str(), name.strip_prefix(PIN)?.split_once('-')?.0)));
    pins.filter(|(_, id)| crate::manifest::is_id(id))
}

/// Whether backup `id` has a pin of any age. Only a prune ends one.
pub(crate) fn is_pinned(lock: &Lock<'_>, id: &str) -> bool {
    pins(lock).any(|(_, pinned)| pinned == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_a_year_ahead_ages_no_backup_for_a_day() {
        let expired = |hours: &[u64]| {
            let times = hours.iter().map(|hour| Timestamp::from_millis(hour * 3_600_000));
            let backup = |created| {
                let (cluster, generation) = (1, 0);
                (
                    "id",
                    Backup { cluster, generation, created, is_corrupt: false, has_gaps: false, refers_to_tier: false },
                )
            };
            let backups: Vec<_> = times.map(backup).collect();
            let keep = Keep { count: None, duration: Some(Duration::from_secs(48 * 3_600)) };
            keep.expired(&backups, backups[hours.len() - 1].1.created).len()
        };
        assert_eq!(expired(&[100, 120, 140, 160]), 1);
        assert_eq!(expired(&[140, 160, 9_000, 9_023]), 0);
        assert_eq!(expired(&[140, 160, 9_000, 9_024]), 2);
    }
}
