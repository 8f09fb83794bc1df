//! Decides whether this cluster may delete in the folder of another one, whose objects a restore has borrowed.
//!
//! An operator makes it write a *claim* there. Every running cluster that uses the folder rejects that claim. If it stays, the
//! claimant becomes the *heir*. The owner may only have been unable to reach the store, so it has its grace period to reject
//! that note too. The heir keeps a *receipt* in its own folder, which shows it later that its adoption has ended.
//!
//! The heir may still read the objects then. So the owner deletes nothing while its folder has that note, rejected or not.
//! A *reservation* is such a note without a time. It only stops deletions, so it needs no claim, and works while the owner runs.

use super::extension::REQUESTS_AT_ONCE;
use super::status::Activity;
use super::{FETCH_WAIT, Tier, TierObjects};
use crate::backup_time;
use crate::hosting::Hosting;
use anabranch_catalog::{ShardMap, TierSettings};
use anabranch_cluster::Adoption;
use anabranch_s3::StoreError;
use anabranch_shard::{TierRow, tier_folder};
use anabranch_types::{ClusterId, Monotonic, StreamUid, Timestamp};
use futures::future::try_join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Each node of a running cluster checks several times within this.
const CLAIM_WAIT: Duration = Duration::from_secs(30);
/// An adoption counts as pending for so long after its note, so that every node has seen it when the command ends.
const NOTICE_WAIT: Duration = CHECK_INTERVAL.saturating_add(Duration::from_secs(3));
/// Replaces a note. Unlike a deletion, that needs no other permission than an upload.
const REJECTED: &str = "rejected";
/// Takes the place of the time in the heir's note.
const RESERVED: &str = "reserved";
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
    Rejecter,
    Other,
    Own(Timestamp),
    OwnReservation,
}

/// Only a claim that nobody has replaced or deleted for the whole wait succeeds.
fn claim_outcome(writer: &Writer, waited: Duration) -> Adoption {
    match writer {
        Writer::Own(_) if waited >= CLAIM_WAIT => Adoption::Done,
        Writer::Own(_) => Adoption::Pending,
        Writer::Nobody | Writer::Rejecter | Writer::Other | Writer::OwnReservation => Adoption::InUse,
    }
}

async fn read_text(objects: &TierObjects, key: &str) -> Result<Option<String>, StoreError> {
    Ok(objects.get(key, 0..NOTE_BYTES_MAX).await?.map(|text| String::from_utf8_lossy(&text).into_owned()))
}

fn grace_key(folder: ClusterId) -> String {
    format!("{folder}/grace")
}

/// The grace period that the owner of `folder` has published.
async fn read_grace(objects: &TierObjects, folder: ClusterId) -> Result<Duration, StoreError> {
    let seconds = read_text(objects, &grace_key(folder)).await?.and_then(|text| text.parse::<u32>().ok());
    Ok(Duration::from_secs(seconds.unwrap_or_default().into()))
}

fn receipt_key(objects: &TierObjects, adopted: ClusterId) -> String {
    format!("{}/adopted-{adopted}", objects.cluster)
}

impl Note {
    fn key(self, folder: ClusterId) -> String {
        format!("{folder}/{}", if matches!(self, Note::Claim) { "claim" } else { "heir" })
    }

    async fn writer(self, objects: &TierObjects, folder: ClusterId) -> Result<Writer, StoreError> {
        let Some(text) = read_text(objects, &self.key(folder)).await? else { return Ok(Writer::Nobody) };
        if text == REJECTED {
            return Ok(Writer::Rejecter);
        }
        Ok(match text.strip_prefix(&format!("{} ", objects.cluster)) {
            Some(RESERVED) => Writer::OwnReservation,
            Some(millis) => millis.parse().map_or(Writer::Other, |millis| Writer::Own(Timestamp::from_millis(millis))),
            None => Writer::Other,
        })
    }

    /// Returns whether the note exists.
    async fn reject_others(self, objects: &TierObjects, folder: ClusterId) -> Result<bool, StoreError> {
        let writer = self.writer(objects, folder).await?;
        if writer == Writer::Other {
            let key = self.key(folder);
            tracing::warn!(key, "rejecting another cluster's adoption of objects that this one uses");
            objects.put(&key, REJECTED.into()).await?;
        }
        Ok(writer != Writer::Nobody)
    }

    async fn write(self, objects: &TierObjects, folder: ClusterId, time: Timestamp) -> Result<(), StoreError> {
        objects.put(&self.key(folder), format!("{} {}", objects.cluster, time.as_millis()).into()).await
    }
}

#[derive(Default)]
pub(super) struct Adoptions {
    /// The clusters that named this one as their heir at the last check, with the time of each note.
    adopted: Mutex<BTreeMap<ClusterId, Timestamp>>,
    /// When this node wrote the latest note of each pending adoption.
    pending: Mutex<BTreeMap<ClusterId, Monotonic>>,
    /// The grace periods of the clusters whose objects this one has borrowed.
    graces: Mutex<BTreeMap<ClusterId, Duration>>,
}

fn lenders(map: &ShardMap) -> BTreeSet<ClusterId> {
    map.borrowed_folders().filter_map(|folder| folder.cluster).collect()
}

/// The clusters that a restore has named as the owners of objects with visible records.
fn visible_sources(row: &TierRow) -> BTreeSet<ClusterId> {
    row.runs().filter(|(_, numbers)| numbers.end > row.first).filter_map(|(run, _)| Some(run.source?.0)).collect()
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
        let guarded = guard_own_folder(tier).await;
        let checked = check_borrowed(&tier.objects, &view.map).await;
        let mut failure = guarded.as_ref().err().or(checked.as_ref().err()).cloned();
        // In this order, a process that was paused deletes nothing in a folder that it has lost meanwhile.
        *tier.adoptions.adopted.lock() = checked.unwrap_or_default();
        if let Ok(time) = guarded {
            tier.status.set_unadopted_until(time);
        }
        if failure.is_none() {
            match tier.ended_adoption(&view.map).await {
                Ok(ended) => tier.status.set(Activity::EndedAdoption, ended),
                Err(cause) => failure = Some(cause),
            }
        }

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

/// Rejects the adoption of this cluster's folder. Returns the time until which it cannot have an heir, if it has none.
async fn guard_own_folder(Tier { objects, status, env, .. }: &Tier) -> Result<Option<Monotonic>, StoreError> {
    // An adoption that these reads miss has its whole wait ahead. The claim comes first, because it is deleted last.
    let earliest_adoption = env.clock.monotonic() + CLAIM_WAIT;
    Note::Claim.reject_others(objects, objects.cluster).await?;
    let has_heir = Note::Heir.reject_others(objects, objects.cluster).await?;
    status.set(Activity::Heir, has_heir.then(|| describe_successor(objects, objects.cluster)));
    Ok((!has_heir).then_some(earliest_adoption))
}

/// For a `folder` that this cluster has owned.
fn describe_successor(objects: &TierObjects, folder: ClusterId) -> String {
    let (taken, again) = if folder == objects.cluster {
        ("this cluster's objects, so this one deletes none".to_owned(), "")
    } else {
        (format!("the objects of cluster {folder} after this one"), "run `anabranch backup adopt-tier`, ")
    };
    format!(
        "another cluster has adopted or reserved {taken}. If that cluster replaces this one, keep clients away from this \
         one, and stop it. If that cluster no longer exists, delete the object {} in the tier, {again}and find the \
         objects that it has deleted with `anabranch tier verify`. If it has trimmed an adopted stream, readers here can \
         skip those records without an error",
        Note::Heir.key(folder)
    )
}

/// The writer of the heir's note in `folder`, if this cluster has ever adopted that.
async fn heir_of_adopted(objects: &TierObjects, folder: ClusterId) -> Result<Option<Writer>, StoreError> {
    // The receipt is read first, because it is written last.
    if read_text(objects, &receipt_key(objects, folder)).await?.is_none() {
        return Ok(None);
    }
    Note::Heir.writer(objects, folder).await.map(Some)
}

/// Rejects the claims of others to the folders that this cluster reads. Returns the clusters that it has adopted.
async fn check_borrowed(objects: &TierObjects, map: &ShardMap) -> Result<BTreeMap<ClusterId, Timestamp>, StoreError> {
    for lender in lenders(map) {
        Note::Claim.reject_others(objects, lender).await?;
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

    fn unadopted(&self, mut clusters: BTreeSet<ClusterId>) -> BTreeSet<ClusterId> {
        clusters.retain(|cluster| self.owned_from(*cluster).is_none());
        clusters
    }

    /// The time from which `owner` may delete the objects that the restored backup refers to. `None` if that is unknown.
    async fn lent_until(&self, map: &ShardMap, owner: ClusterId) -> Option<Timestamp> {
        // A later restore of chosen streams replaces the id of that backup.
        let began = backup_time(&map.restore().filter(|restore| restore.streams.is_empty())?.backup)?;
        let known = self.adoptions.graces.lock().get(&owner).copied();
        let grace = match known {
            Some(grace) => grace,
            None => tokio::time::timeout(FETCH_WAIT, read_grace(&self.objects, owner)).await.ok()?.ok()?,
        };
        Some(began.plus(grace))
    }

    /// The time from which another cluster may delete objects of `row`, or the epoch if that is unknown. `None` if this
    /// cluster owns them all.
    pub(super) async fn borrowed_until(&self, map: &ShardMap, row: &TierRow) -> Option<Timestamp> {
        let mut times = Vec::new();
        for owner in self.unadopted(visible_sources(row)) {
            times.push(self.lent_until(map, owner).await.unwrap_or(Timestamp::EPOCH));
        }
        times.into_iter().min()
    }

    /// Describes an adoption that has ended although streams still read its objects. Also refreshes the owners' periods.
    async fn ended_adoption(&self, map: &ShardMap) -> Result<Option<String>, StoreError> {
        let mut ended = None;
        for owner in self.unadopted(lenders(map)) {
            match heir_of_adopted(&self.objects, owner).await? {
                Some(Writer::Other) => return Ok(Some(describe_successor(&self.objects, owner))),
                Some(Writer::Rejecter) => ended = ended.or(Some(owner)),
                // An operator may have deleted the folder after its last record.
                None | Some(Writer::Nobody | Writer::Own(_) | Writer::OwnReservation) => {}
            }
            let grace = read_grace(&self.objects, owner).await?;
            self.adoptions.graces.lock().insert(owner, grace);
        }

        let Some(owner) = ended else { return Ok(None) };
        let until = self.lent_until(map, owner).await;
        let when = until.map_or("at any time".to_owned(), |time| format!("from {} on", time.to_rfc3339()));
        Ok(Some(format!(
            "the adoption of the objects of cluster {owner} has ended, so that cluster has returned with write access. \
             Those objects no longer expire. If that cluster is older than version 0.5.0, it may delete objects that this \
             one reads {when}. Stop it, revoke its write access, and run `anabranch backup adopt-tier` again"
        )))
    }

    /// The folders of an adopted `cluster` that no stream reads and no sweep deletes.
    pub(super) async fn abandoned_folders(
        &self,
        map: &ShardMap,
        cluster: ClusterId,
    ) -> Result<Vec<String>, StoreError> {
        let garbage = map.tier_garbage().keys().filter(|folder| folder.shard.is_none());
        let known = garbage.chain(map.borrowed_folders()).filter(|folder| folder.cluster == Some(cluster));
        let known: BTreeSet<StreamUid> = known.map(|folder| folder.stream).collect();
        let names = self.objects.folders(&cluster.to_string()).await?;
        let streams: BTreeSet<StreamUid> = names.iter().filter_map(|name| name.parse().ok().map(StreamUid)).collect();
        let folders = Vec::from_iter(streams.difference(&known).map(|stream| tier_folder(cluster, *stream, None)));

        let mut abandoned = Vec::new();
        for some in folders.chunks(REQUESTS_AT_ONCE) {
            let keys = try_join_all(Vec::from_iter(some.iter().map(|folder| self.objects.list(folder)))).await?;
            // Some stores keep empty folders.
            abandoned.extend(some.iter().zip(keys).filter(|(_, keys)| !keys.is_empty()).map(|(name, _)| name.clone()));
        }
        Ok(abandoned)
    }

    /// A folder that another cluster has taken from this one, with advice. This one must then adopt nothing, because its
    /// successor may only be stopped.
    pub(super) async fn lost_folder(&self, map: &ShardMap) -> Result<Option<(ClusterId, String)>, StoreError> {
        let objects = &self.objects;
        let lost = |folder| Ok(Some((folder, describe_successor(objects, folder))));
        for folder in candidates(map) {
            if Note::Heir.writer(objects, objects.cluster).await? != Writer::Nobody {
                return lost(objects.cluster);
            }
            if heir_of_adopted(objects, folder).await? == Some(Writer::Other) {
                return lost(folder);
            }
        }
        Ok(None)
    }

    /// Stops all deletions in the folders that this cluster borrows, also by an earlier heir. Returns their clusters.
    pub(super) async fn reserve(&self, map: &ShardMap) -> Result<Vec<u128>, StoreError> {
        let objects = &self.objects;
        let mut reserved = Vec::new();
        for folder in lenders(map) {
            let keeps_note = match Note::Heir.writer(objects, folder).await? {
                Writer::Own(_) => continue,
                // `health` must keep reporting an adoption that has ended.
                Writer::Rejecter => heir_of_adopted(objects, folder).await?.is_some(),
                Writer::Nobody | Writer::Other | Writer::OwnReservation => false,
            };
            if !keeps_note {
                objects.put(&Note::Heir.key(folder), format!("{} {RESERVED}", objects.cluster).into()).await?;
            }
            reserved.push(folder.0);
        }
        Ok(reserved)
    }

    /// Takes the next step of each adoption. The caller repeats it while one is pending.
    pub(super) async fn adopt(&self, map: &ShardMap) -> Result<Vec<(u128, Adoption)>, String> {
        let grace = map.tier().map_or(self.options.grace, TierSettings::grace);
        let mut states = Vec::new();
        for cluster in candidates(map) {
            let state = self.adopt_one(cluster, grace).await?;
            if state != Adoption::Pending {
                self.adoptions.pending.lock().remove(&cluster);
            }
            states.push((cluster.0, state));
        }
        Ok(states)
    }

    async fn adopt_one(&self, cluster: ClusterId, own_grace: Duration) -> Result<Adoption, StoreError> {
        let objects = &self.objects;
        let begin_wait = || self.adoptions.pending.lock().insert(cluster, self.env.clock.monotonic());
        let receipt = receipt_key(objects, cluster);
        // The time is read first, so that a note is seen to have lasted that long.
        let written_at = self.adoptions.pending.lock().get(&cluster).copied();
        let waited = written_at.map(|time| self.env.clock.monotonic().saturating_sub(time));
        if let Writer::Own(_) = Note::Heir.writer(objects, cluster).await? {
            objects.put(&receipt, "adopted".into()).await?;
            return Ok(if waited.is_some_and(|time| time < NOTICE_WAIT) { Adoption::Pending } else { Adoption::Done });
        }
        let Some(waited) = waited else {
            Note::Claim.write(objects, cluster, self.env.now()).await?;
            begin_wait();
            return Ok(Adoption::Pending);
        };
        let outcome = claim_outcome(&Note::Claim.writer(objects, cluster).await?, waited);
        if outcome != Adoption::Done {
            return Ok(outcome);
        }

        let grace = read_grace(objects, cluster).await?.max(own_grace);
        Note::Heir.write(objects, cluster, self.env.now().plus(grace)).await?;
        begin_wait();
        objects.delete(&Note::Claim.key(cluster)).await?;
        objects.put(&receipt, "adopted".into()).await?;
        tracing::info!(%cluster, ?grace, "adopted the objects of another cluster");
        Ok(Adoption::Pending)
    }
}
