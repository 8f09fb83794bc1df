//! Deletes old backups, and the objects that no remaining backup uses.

use crate::error::BackupError;
use crate::job::Job;
use crate::manifest::is_id;
use crate::repository::{MANIFESTS, OBJECTS};
use futures::future::try_join_all;
use std::num::NonZeroUsize;

/// How many objects are deleted at once.
const DELETES_AT_ONCE: usize = 16;

impl Job<'_> {
    /// Keeps the newest `keep` backups up to `own`, and returns the ids of the deleted ones. Leaves the objects of a
    /// backup that began later, which may still be running.
    pub(crate) async fn prune(&self, keep: NonZeroUsize, own: &str) -> Result<Vec<String>, BackupError> {
        let mut unused = self.repository.sizes(OBJECTS).await?;
        unused.retain(|name, _| name.split('/').nth(1).is_some_and(|id| is_id(id) && id <= own));
        let ids = self.repository.ids().await?;
        let (old, kept) = ids.split_at(ids.partition_point(|id| id.as_str() <= own).saturating_sub(keep.get()));
        // An unreadable manifest ends this before anything is deleted, because its objects are unknown.
        for id in kept {
            let unknown = |error| BackupError::Failed(format!("cannot delete old backups: {error}"));
            for object in self.repository.manifest(id).await.map_err(unknown)?.objects() {
                unused.remove(&object.name);
            }
        }
        // Manifests go first, so that an interruption leaves no incomplete backup.
        for id in old {
            self.repository.delete(&format!("{MANIFESTS}/{id}")).await?;
        }
        let unused: Vec<String> = unused.into_keys().collect();
        for (nth, names) in unused.chunks(DELETES_AT_ONCE).enumerate() {
            self.progress(|| format!("deleting unused objects: {} left", unused.len() - nth * DELETES_AT_ONCE));
            try_join_all(names.iter().map(|name| self.repository.delete(name))).await?;
        }
        Ok(old.to_vec())
    }
}
