//! Decides whether a cluster may add backups to a location.
//!
//! A plain restore takes the newest backup. So a cluster that is new and empty, or is a drill, must not add one. Nor
//! must nodes that a recovery has given up, which have the cluster's id and an earlier generation.

use crate::call::ClusterInfo;
use crate::error::{BackupError, failed, survivable};
use crate::job::Job;
use crate::manifest::Manifest;
use crate::repository::OWNER;
use anabranch_types::ClusterId;

impl Job<'_> {
    /// Returns the cluster's newest readable backup. `ids` are all backups, oldest first. With `take_over`, any cluster
    /// is admitted.
    pub(crate) async fn admit(
        &self,
        cluster: &ClusterInfo,
        ids: &[String],
        take_over: bool,
    ) -> Result<Option<Manifest>, BackupError> {
        let mut own = None;
        // The cluster and the generation of the newest backup, if that is another cluster's.
        let mut newer = None;
        for id in ids.iter().rev() {
            match survivable(self.repository.manifest(id).await)? {
                Ok(manifest) if manifest.cluster == cluster.id => {
                    own = Some(manifest);
                    break;
                }
                Ok(manifest) => _ = newer.get_or_insert((manifest.cluster, manifest.generation)),
                Err(fault) => self.warn(format!("the manifest of backup {id} {fault}")),
            }
        }

        let location = &self.repository.location;
        let owner: Option<u128> = survivable(self.repository.read_value(OWNER).await)?.ok();
        let reason = match (&own, newer) {
            _ if take_over || ids.is_empty() => return Ok(own),
            // `NotOwner` would end a continuous backup, which must go on once its endpoint leads to the recovered
            // nodes.
            (Some(own), _) if own.generation > cluster.generation => return failed(outdated(cluster, own)),
            (Some(_), None) => return Ok(own),
            // This cluster is still running, so the one that was restored from its backups has not replaced it.
            (Some(_), Some((other, generation))) if generation > cluster.generation && owner != Some(other) => {
                let other = ClusterId(other);
                self.warn(format!("cluster {other}, a restored copy of this one, has also backed up to {location}"));
                return Ok(own);
            }
            (None, _) if self.is_successor(cluster, ids).await? => return Ok(None),
            (None, None) => format!("{location} holds only unreadable backups, which may be those of another cluster"),
            (_, Some((other, _))) => format!("{location} holds the backups of another cluster, {}", ClusterId(other)),
        };

        let remedy = match cluster.restored_from {
            _ if own.is_some() => "stop the backups of one of the two, and pass --take-over once with the other",
            Some(_) => "do not back up a drill; if this cluster replaces that one, pass --take-over once",
            None => "restore one of them first, use another location, or pass --take-over",
        };
        Err(BackupError::NotOwner(format!("{reason}: {remedy}")))
    }

    /// Whether the location has recorded the cluster's restore, and has got no backup since.
    async fn is_successor(&self, cluster: &ClusterInfo, ids: &[String]) -> Result<bool, BackupError> {
        let Some(source) = &cluster.restored_from else { return Ok(false) };
        Ok(match self.repository.generation(cluster.generation).await? {
            None => false,
            Some(Some(claim)) => claim.cluster == cluster.id && ids.last() <= Some(&claim.newest),
            // Release 0.1.0 records no details.
            Some(None) => ids.contains(source),
        })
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
