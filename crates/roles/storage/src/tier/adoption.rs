//! Decides whether this cluster may delete in the folder of another one, whose objects a restore has borrowed.
//!
//! An operator makes it write a *claim* there. Every running cluster that uses the folder deletes that claim. If it
//! stays, the claimant becomes the *heir*. An owner that comes back deletes that note too.

use super::status::Activity;
use super::{Tier, TierObjects};
use crate::hosting::Hosting;
use anabranch_catalog::ShardMap;
use anabranch_cluster::Adoption;
use anabranch_types::ClusterId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Each node of a running cluster checks several times within this.
const CLAIM_WAIT: Duration = Duration::from_secs(30);

/// An object in a cluster's folder that holds the id of another cluster.
#[derive(Debug, Clone, Copy)]
enum Note {
    Claim,
    Heir,
}

impl Note {
    fn key(self, folder: ClusterId) -> String {
        format!("{folder}/{}", if matches!(self, Note::Claim) { "claim" } else { "heir" })
    }

    /// Whether this cluster has written it. `None` if there is none.
    async fn is_own(self, objects: &TierObjects, folder: ClusterId) -> Result<Option<bool>, String> {
        let own = objects.cluster.to_string();
        Ok(objects.get(&self.key(folder), 0..own.len() as u64).await?.map(|text| text == own))
    }

    async fn write(self, objects: &TierObjects, folder: ClusterId) -> Result<(), String> {
        objects.put(&self.key(folder), objects.cluster.to_string().into()).await
    }
}

#[derive(Default)]
pub(super) struct Adoptions {
    /// The clusters that named this one as their heir at the last check.
    adopted: Mutex<BTreeSet<ClusterId>>,
    /// The monotonic time of each claim that this node has written.
    claims: Mutex<BTreeMap<ClusterId, Duration>>,
}

fn lenders(map: &ShardMap) -> BTreeSet<ClusterId> {
    map.borrowed_folders().filter_map(|folder| folder.cluster).collect()
}

/// The other clusters whose objects this one reads or would delete.
fn candidates(map: &ShardMap) -> BTreeSet<ClusterId> {
    map.tier_garbage().keys().filter_map(|folder| folder.cluster).chain(lenders(map)).collect()
}

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    hosting.view.wait(|view| view.map.tier().is_some()).await;
    loop {
        let checked = check(&tier.objects, &hosting.view.load().map).await;
        let failure = checked.as_ref().err().map(|cause| format!("cannot check for claims of other clusters: {cause}"));
        tier.status.set(Activity::Adoption, failure);
        *tier.adoptions.adopted.lock() = checked.unwrap_or_default();
        tier.env.sleep(CHECK_INTERVAL).await;
    }
}

/// Deletes the notes of others that endanger this cluster's records. Returns the clusters that it has adopted.
async fn check(objects: &TierObjects, map: &ShardMap) -> Result<BTreeSet<ClusterId>, String> {
    let claims = lenders(map).into_iter().chain([objects.cluster]).map(|folder| (Note::Claim, folder));
    for (note, folder) in Vec::from_iter(claims.chain([(Note::Heir, objects.cluster)])) {
        if note.is_own(objects, folder).await? == Some(false) {
            tracing::warn!(
                key = note.key(folder),
                "rejecting another cluster's adoption of objects that this one uses"
            );
            objects.delete(&note.key(folder)).await?;
        }
    }
    let mut adopted = BTreeSet::new();
    for cluster in candidates(map) {
        if Note::Heir.is_own(objects, cluster).await? == Some(true) {
            adopted.insert(cluster);
        }
    }
    Ok(adopted)
}

impl Tier {
    /// Whether this cluster may change the objects in the folder of `cluster`.
    pub(super) fn owns(&self, cluster: ClusterId) -> bool {
        cluster == self.objects.cluster || self.adoptions.adopted.lock().contains(&cluster)
    }

    /// Takes the next step of each adoption. The caller repeats it while one is pending.
    pub(super) async fn adopt(&self, map: &ShardMap) -> Result<Vec<(u128, Adoption)>, String> {
        let mut states = Vec::new();
        for cluster in candidates(map) {
            states.push((cluster.0, self.adopt_one(cluster).await?));
        }
        Ok(states)
    }

    async fn adopt_one(&self, cluster: ClusterId) -> Result<Adoption, String> {
        let objects = &self.objects;
        if Note::Heir.is_own(objects, cluster).await? == Some(true) {
            return Ok(Adoption::Done);
        }
        let claimed_at = self.adoptions.claims.lock().get(&cluster).copied();
        let Some(claimed_at) = claimed_at else {
            Note::Claim.write(objects, cluster).await?;
            self.adoptions.claims.lock().insert(cluster, self.env.clock.monotonic());
            return Ok(Adoption::Pending);
        };
        // The time is read first, so that the claim is seen to have lasted that long.
        let has_waited = self.env.clock.monotonic() >= claimed_at + CLAIM_WAIT;
        let is_kept = Note::Claim.is_own(objects, cluster).await? == Some(true);
        if is_kept && !has_waited {
            return Ok(Adoption::Pending);
        }
        self.adoptions.claims.lock().remove(&cluster);
        if !is_kept {
            return Ok(Adoption::InUse);
        }
        Note::Heir.write(objects, cluster).await?;
        objects.delete(&Note::Claim.key(cluster)).await?;
        tracing::info!(%cluster, "adopted the objects of another cluster");
        Ok(Adoption::Done)
    }
}
