//! Decides whether this cluster may delete in the folder of another one, whose objects a restore has borrowed.
//!
//! An operator makes it write a *claim* there. Every running cluster that uses the folder rejects that claim. If it stays, the
//! claimant becomes the *heir*. The owner may only have been unable to reach the store, so it has its grace period to reject
//! that note too.

use super::status::Activity;
use super::{Tier, TierObjects};
use crate::hosting::Hosting;
use anabranch_catalog::{ShardMap, TierSettings};
use anabranch_cluster::Adoption;
use anabranch_s3::StoreError;
use anabranch_types::{ClusterId, Monotonic, Timestamp};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Each node of a running cluster checks several times within this.
const CLAIM_WAIT: Duration = Duration::from_secs(30);
/// Replaces a note. Unlike a deletion, that needs no other permission than an upload.
const REJECTED: &str = "rejected";
const NOTE_BYTES_MAX: u64 = 64;

/// An object in a cluster's folder that holds the id of another cluster, and a time.
#[derive(Debug, Clone, Copy)]
enum Note {
    Claim,
    /// With the time from which the heir may delete.
    Heir,
}

#[derive(PartialEq, Eq)]
enum Writer {
    Nobody,
    Other,
    Own(Timestamp),
}

/// Only a claim that nobody has replaced or deleted for the whole wait succeeds.
fn claim_outcome(writer: &Writer, waited: Duration) -> Adoption {
    match writer {
        Writer::Own(_) if waited >= CLAIM_WAIT => Adoption::Done,
        Writer::Own(_) => Adoption::Pending,
        Writer::Nobody | Writer::Other => Adoption::InUse,
    }
}

async fn read_text(objects: &TierObjects, key: &str) -> Result<Option<String>, StoreError> {
    Ok(objects.get(key, 0..NOTE_BYTES_MAX).await?.map(|text| String::from_utf8_lossy(&text).into_owned()))
}

fn grace_key(folder: ClusterId) -> String {
    format!("{folder}/grace")
}

impl Note {
    fn key(self, folder: ClusterId) -> String {
        format!("{folder}/{}", if matches!(self, Note::Claim) { "claim" } else { "heir" })
    }

    async fn writer(self, objects: &TierObjects, folder: ClusterId) -> Result<Writer, StoreError> {
        let Some(text) = read_text(objects, &self.key(folder)).await?.filter(|text| text != REJECTED) else {
            return Ok(Writer::Nobody);
        };
        let time = text.strip_prefix(&format!("{} ", objects.cluster)).and_then(|millis| millis.parse().ok());
        Ok(time.map_or(Writer::Other, |millis| Writer::Own(Timestamp::from_millis(millis))))
    }

    async fn write(self, objects: &TierObjects, folder: ClusterId, time: Timestamp) -> Result<(), StoreError> {
        objects.put(&self.key(folder), format!("{} {}", objects.cluster, time.as_millis()).into()).await
    }
}

#[derive(Default)]
pub(super) struct Adoptions {
    /// The clusters that named this one as their heir at the last check, with the time of each note.
    adopted: Mutex<BTreeMap<ClusterId, Timestamp>>,
    /// The time of each claim that this node has written.
    claims: Mutex<BTreeMap<ClusterId, Monotonic>>,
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
    let mut published = None;
    loop {
        let view = hosting.view.load();
        let checked = check(&tier.objects, &view.map).await;
        let mut failure = checked.as_ref().err().cloned();
        *tier.adoptions.adopted.lock() = checked.unwrap_or_default();
        let grace = view.map.tier().map(TierSettings::grace);
        if let Some(grace) = grace.filter(|grace| published != Some(*grace) && tier.status.may_write()) {
            match tier.objects.put(&grace_key(tier.objects.cluster), grace.as_secs().to_string().into()).await {
                Ok(()) => published = Some(grace),
                Err(cause) => failure = Some(cause),
            }
        }
        let failure = failure.map(|cause| format!("cannot guard against the claims of other clusters: {cause}"));
        tier.status.set(Activity::Adoption, failure);
        tier.env.sleep(if published.is_some() { CHECK_INTERVAL } else { super::ROUND }).await;
    }
}

/// Rejects the notes of others that endanger this cluster's records. Returns the clusters that it has adopted.
async fn check(objects: &TierObjects, map: &ShardMap) -> Result<BTreeMap<ClusterId, Timestamp>, StoreError> {
    let claims = lenders(map).into_iter().chain([objects.cluster]).map(|folder| (Note::Claim, folder));
    for (note, folder) in Vec::from_iter(claims.chain([(Note::Heir, objects.cluster)])) {
        if note.writer(objects, folder).await? == Writer::Other {
            let key = note.key(folder);
            tracing::warn!(key, "rejecting another cluster's adoption of objects that this one uses");
            objects.put(&key, REJECTED.into()).await?;
        }
    }
    let mut adopted = BTreeMap::new();
    for cluster in candidates(map) {
        if let Writer::Own(time) = Note::Heir.writer(objects, cluster).await? {
            adopted.insert(cluster, time);
        }
    }
    Ok(adopted)
}

impl Tier {
    /// The time from which this cluster may change the objects in the folder of `cluster`.
    pub(super) fn owned_from(&self, cluster: ClusterId) -> Option<Timestamp> {
        let own = (cluster == self.objects.cluster).then_some(Timestamp::EPOCH);
        own.or_else(|| self.adoptions.adopted.lock().get(&cluster).copied())
    }

    pub(super) fn owns(&self, cluster: ClusterId, now: Timestamp) -> bool {
        self.owned_from(cluster).is_some_and(|time| time <= now)
    }

    /// Takes the next step of each adoption. The caller repeats it while one is pending.
    pub(super) async fn adopt(&self, map: &ShardMap) -> Result<Vec<(u128, Adoption)>, String> {
        let grace = map.tier().map_or(self.options.grace, TierSettings::grace);
        let mut states = Vec::new();
        for cluster in candidates(map) {
            states.push((cluster.0, self.adopt_one(cluster, grace).await?));
        }
        Ok(states)
    }

    async fn adopt_one(&self, cluster: ClusterId, own_grace: Duration) -> Result<Adoption, StoreError> {
        let objects = &self.objects;
        if let Writer::Own(_) = Note::Heir.writer(objects, cluster).await? {
            return Ok(Adoption::Done);
        }
        let claimed_at = self.adoptions.claims.lock().get(&cluster).copied();
        let Some(claimed_at) = claimed_at else {
            Note::Claim.write(objects, cluster, self.env.now()).await?;
            self.adoptions.claims.lock().insert(cluster, self.env.clock.monotonic());
            return Ok(Adoption::Pending);
        };
        // The time is read first, so that the claim is seen to have lasted that long.
        let waited = self.env.clock.monotonic().saturating_sub(claimed_at);
        let outcome = claim_outcome(&Note::Claim.writer(objects, cluster).await?, waited);
        if outcome != Adoption::Pending {
            self.adoptions.claims.lock().remove(&cluster);
        }
        if outcome != Adoption::Done {
            return Ok(outcome);
        }

        let seconds = read_text(objects, &grace_key(cluster)).await?.and_then(|text| text.parse::<u32>().ok());
        let grace = Duration::from_secs(seconds.unwrap_or_default().into()).max(own_grace);
        Note::Heir.write(objects, cluster, self.env.now().plus(grace)).await?;
        objects.delete(&Note::Claim.key(cluster)).await?;
        tracing::info!(%cluster, ?grace, "adopted the objects of another cluster");
        Ok(Adoption::Done)
    }
}
