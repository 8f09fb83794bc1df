//! The backups of a location, and the objects that they use.
//!
//! A manifest never changes, so a continuous backup keeps its inventory and reads only the new ones. Its hourly prune would
//! otherwise delay the next backup by a request for every hour of its history.

use crate::error::{BackupError, survivable};
use crate::job::Job;
use crate::manifest::Manifest;
use anabranch_types::Timestamp;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

const READS_AT_ONCE: usize = 8;

/// Each backup by id. `None` if its manifest is unreadable.
pub(crate) type Owners = BTreeMap<String, Option<Backup>>;

#[derive(Clone, Copy)]
pub(crate) struct Backup {
    pub cluster: u128,
    pub generation: u8,
    pub created: Timestamp,
    /// As far as `backup verify` has found.
    pub is_corrupt: bool,
    /// Or it has problems.
    pub has_gaps: bool,
    pub refers_to_tier: bool,
}

#[derive(Default)]
pub(crate) struct Inventory {
    pub owners: Owners,
    /// How often the readable manifests name each object.
    uses: BTreeMap<String, usize>,
    /// The objects that were known to be corrupt when the manifests were read.
    corrupt: BTreeSet<String>,
}

impl Inventory {
    /// Catches up with the location, whose lock the caller must hold.
    pub async fn refresh(&mut self, job: &Job<'_>) -> Result<(), BackupError> {
        let corrupt: BTreeSet<String> = job.corrupt_objects().await?.into_keys().collect();
        let mut ids = job.repository.ids().await?;
        // Nothing names the objects of a backup that another command has deleted.
        if corrupt != self.corrupt || self.owners.keys().any(|id| ids.binary_search(id).is_err()) {
            *self = Inventory { corrupt, ..Inventory::default() };
        }

        ids.retain(|id| self.owners.get(id).is_none_or(Option::is_none));
        for some in ids.chunks(READS_AT_ONCE) {
            let manifests = join_all(some.iter().map(|id| job.repository.manifest(id))).await;
            for (id, manifest) in some.iter().zip(manifests) {
                let backup = survivable(manifest)?.ok().map(|manifest| self.count(&manifest));
                self.owners.insert(id.clone(), backup);
            }
        }
        Ok(())
    }

    fn count(&mut self, manifest: &Manifest) -> Backup {
        for object in manifest.objects() {
            *self.uses.entry(object.name.clone()).or_default() += 1;
        }
        Backup {
            cluster: manifest.cluster,
            generation: manifest.generation,
            created: manifest.created,
            is_corrupt: manifest.objects().any(|object| self.corrupt.contains(&object.name)),
            has_gaps: !manifest.is_complete(),
            refers_to_tier: manifest.references().next().is_some(),
        }
    }

    /// Forgets a backup whose manifest still exists. Returns the objects that only it has used.
    pub async fn remove(&mut self, job: &Job<'_>, id: &str) -> Result<Vec<String>, BackupError> {
        let mut freed = Vec::new();
        if self.owners.remove(id).flatten().is_some() {
            for object in job.repository.manifest(id).await?.objects() {
                match self.uses.get_mut(&object.name) {
                    Some(count) if *count > 1 => *count -= 1,
                    _ => freed.extend(self.uses.remove_entry(&object.name).map(|(name, _)| name)),
                }
            }
        }
        Ok(freed)
    }

    pub fn is_used(&self, object: &str) -> bool {
        self.uses.contains_key(object)
    }
}
