//! Decides whether a cluster may add backups to a location, and whose backups a plain restore can mean.
//!
//! A plain restore takes the newest backup. So a cluster that is new and empty, or is a drill, must not add one. Nor
//! must nodes that a recovery has given up, which have the cluster's id and an earlier generation.
//!
//! A restored cluster may add backups, and so may its source if that returns. The location cannot tell which of these
//! *rivals* serves the clients, so a restore needs a choice until one of them has passed `--take-over`.

use crate::call::ClusterInfo;
use crate::error::{BackupError, failed, survivable};
use crate::inventory::{Inventory, Owners};
use crate::job::Job;
use crate::manifest::{Claim, Manifest};
use crate::repository::OWNER;
use anabranch_cluster::pack;
use anabranch_types::ClusterId;
use std::collections::{BTreeMap, BTreeSet};

/// The last take-over.
pub(crate) struct Owner {
    pub cluster: u128,
    /// All other clusters that the location knew then. Versions before 0.8.0 record none.
    pub replaced: Option<BTreeSet<u128>>,
}

/// The recovery generation of the newest backup of each cluster.
type Generations = BTreeMap<u128, u8>;

impl Owner {
    fn has_replaced(&self, cluster: u128, generation: u8, generations: &Generations) -> bool {
        // A cluster that was restored after the take-over has a higher generation than the owner.
        let is_older = || generations.get(&self.cluster).is_some_and(|of_owner| generation <= *of_owner);
        cluster != self.cluster && self.replaced.as_ref().map_or_else(is_older, |replaced| replaced.contains(&cluster))
    }
}

/// The backups of a location, as one cluster finds them.
#[derive(Default)]
pub(crate) struct Newest {
    /// The cluster's newest readable backup.
    pub own: Option<Manifest>,
    /// The cluster of the location's newest readable backup, if that is another one.
    pub other: Option<u128>,
    /// Of the backups after `own`.
    generations: Generations,
}

/// The readable backups of one cluster.
pub(crate) struct Series {
    pub cluster: u128,
    /// Oldest first, and at least one.
    pub ids: Vec<String>,
    /// That of the newest.
    generation: u8,
}

impl Series {
    /// Whether this cluster was restored after the last backup of `other`.
    fn succeeds(&self, other: &Series, claims: &[Claim]) -> bool {
        let restore = claims.iter().find(|claim| claim.cluster == self.cluster);
        self.generation > other.generation
            && self.ids.first() > other.ids.last()
            && restore.is_none_or(|restore| Some(&restore.newest) >= other.ids.last())
    }
}

/// The clusters that no other has replaced or succeeded.
fn rivals(backups: &Owners, claims: &[Claim], owner: Option<&Owner>) -> Vec<Series> {
    let mut all: BTreeMap<u128, Series> = BTreeMap::new();
    for (id, backup) in backups.iter().filter_map(|(id, backup)| Some((id, backup.as_ref()?))) {
        let cluster = backup.cluster;
        let series = all.entry(cluster).or_insert(Series { cluster, ids: Vec::new(), generation: 0 });
        series.ids.push(id.clone());
        series.generation = backup.generation;
    }

    let generations: Generations = all.values().map(|series| (series.cluster, series.generation)).collect();
    all.retain(|cluster, of| !owner.is_some_and(|owner| owner.has_replaced(*cluster, of.generation, &generations)));
    let succeeded = all.values().filter(|old| all.values().any(|new| new.succeeds(old, claims)));
    let succeeded: BTreeSet<u128> = succeeded.map(|series| series.cluster).collect();
    all.into_values().filter(|series| !succeeded.contains(&series.cluster)).collect()
}

impl Job<'_> {
    /// `ids` are all backups, oldest first.
    pub(crate) async fn newest(&self, cluster: u128, ids: &[String]) -> Result<Newest, BackupError> {
        let mut newest = Newest::default();
        for id in ids.iter().rev() {
            match survivable(self.repository.manifest(id).await)? {
                Ok(manifest) if manifest.cluster == cluster => return Ok(Newest { own: Some(manifest), ..newest }),
                Ok(manifest) => {
                    newest.other.get_or_insert(manifest.cluster);
                    newest.generations.entry(manifest.cluster).or_insert(manifest.generation);
                }
                Err(fault) => self.warn(format!("the manifest of backup {id} {fault}")),
            }
        }
        Ok(newest)
    }

    /// Fails unless the cluster may add a backup, as any may with `take_over`. Changes nothing.
    pub(crate) async fn admit(
        &self,
        cluster: &ClusterInfo,
        ids: &[String],
        take_over: bool,
    ) -> Result<Newest, BackupError> {
        let newest = self.newest(cluster.id, ids).await?;
        match &newest.own {
            _ if take_over || ids.is_empty() => return Ok(newest),
            // `NotOwner` would end a continuous backup, which must go on once its endpoint leads to the recovered
            // nodes.
            Some(own) if own.generation > cluster.generation => return failed(outdated(cluster, own)),
            Some(_) if newest.other.is_none() => return Ok(newest),
            _ => {}
        }

        let location = &self.repository.location;
        let owner = self.repository.owner().await?;
        if let Some(owner) = owner.filter(|of| of.has_replaced(cluster.id, cluster.generation, &newest.generations)) {
            return Err(BackupError::NotOwner(format!(
                "another cluster, {}, has taken {location} over: stop the backups of one of the two, or use another \
                 location. If this cluster replaces that one, pass --take-over once",
                ClusterId(owner.cluster)
            )));
        }
        if newest.own.is_some() || self.was_restored_here(cluster, ids).await? {
            return Ok(newest);
        }

        let reason = match newest.other {
            None => format!("{location} holds only unreadable backups, which may be those of another cluster"),
            Some(other) => format!("{location} holds the backups of another cluster, {}", ClusterId(other)),
        };
        let remedy = match cluster.restored_from {
            Some(_) => "do not back up a drill; if this cluster replaces that one, pass --take-over once",
            None => "restore one of them first, use another location, or pass --take-over",
        };
        Err(BackupError::NotOwner(format!("{reason}: {remedy}")))
    }

    /// Whether the location has recorded the cluster's restore.
    async fn was_restored_here(&self, cluster: &ClusterInfo, ids: &[String]) -> Result<bool, BackupError> {
        let Some(source) = &cluster.restored_from else { return Ok(false) };
        Ok(match self.repository.generation(cluster.generation).await? {
            None => false,
            Some(Some(claim)) => claim.cluster == cluster.id,
            // Release 0.1.0 records no details.
            Some(None) => ids.contains(source),
        })
    }

    /// For a cluster that is admitted without a take-over.
    pub(crate) async fn warn_of_rival(
        &self,
        cluster: &ClusterInfo,
        ids: &[String],
        newest: &Newest,
    ) -> Result<(), BackupError> {
        let Some(other) = newest.other else { return Ok(()) };
        let claim = self.repository.generation(cluster.generation).await?.flatten();
        if newest.own.is_some() || claim.is_some_and(|claim| Some(&claim.newest) < ids.last()) {
            self.warn(format!(
                "cluster {} also backs up to {}, so a restore needs --id. Pass --take-over once with the cluster that \
                 serves your clients",
                ClusterId(other),
                self.repository.location
            ));
        }
        Ok(())
    }

    /// Replaces every cluster that has a backup here, or was restored from one.
    pub(crate) async fn take_over(&self, cluster: u128) -> Result<(), BackupError> {
        let mut inventory = Inventory::default();
        inventory.refresh(self).await?;
        let mut replaced: BTreeSet<u128> = inventory.owners.values().flatten().map(|backup| backup.cluster).collect();
        replaced.extend(self.repository.claims().await?.iter().map(|claim| claim.cluster));
        replaced.remove(&cluster);
        self.repository.write(OWNER.to_owned(), pack(&(cluster, replaced), &[])).await.map(drop)
    }

    /// The clusters that a plain restore can mean. Empty if there is no choice, because none was ever restored.
    pub(crate) async fn rivals(&self) -> Result<Vec<Series>, BackupError> {
        let claims = self.repository.claims().await?;
        if claims.is_empty() {
            return Ok(Vec::new());
        }
        let mut inventory = Inventory::default();
        inventory.refresh(self).await?;
        Ok(rivals(&inventory.owners, &claims, self.repository.owner().await?.as_ref()))
    }
}

/// The location cannot tell why the nodes are behind their cluster's `newest` backup, so this has a remedy for each cause.
fn outdated(cluster: &ClusterInfo, newest: &Manifest) -> String {
    let Manifest { id, generation, .. } = newest;
    format!(
        "these nodes are in recovery generation {}, but their cluster had reached {generation} in backup {id}.\n\
         If a recovery has given them up, stop them and use the recovered nodes. Save their records to another location.\n\
         If they run on restored volumes, their sequence numbers have fallen: stop them, mark each with `anabranch group \
         recover --restored DIR`, start them, and run `anabranch group recover` with a --generation above {generation}.\n\
         To add this backup anyway, as in the salvage of a node that only lagged, pass --take-over once. A plain restore \
         then takes it",
        cluster.generation
    )
}
