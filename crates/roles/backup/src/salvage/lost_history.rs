//! Keeps a salvage from continuing the history that a recovery of the catalog has ended.

use super::Base;
use crate::error::BackupError;
use crate::history::History;
use crate::job::Job;
use crate::manifest::{Manifest, Streams, stream_of};
use crate::queues;
use anabranch_catalog::{Image, ShardMap, StreamMap};

impl Job<'_> {
    /// Removes the streams of `base` that a later recovery has rolled back. Without a recovery, a `catalog` that lacks
    /// a change of `base` only lags.
    pub(super) fn forget_lost_history(
        &self,
        catalog: &ShardMap,
        base: &mut Base,
        records: &mut Streams,
    ) -> Result<(), BackupError> {
        let Some(recovery) = catalog.catalog_recovery() else { return Ok(()) };
        let Manifest { id, generation, created, .. } = &base.manifest;
        // Two restores of one snapshot share their generation.
        if recovery.generation <= *generation && recovery.began <= *created {
            if base.origin.catalog.is_none() && base.manifest.streams.values().any(|own| own.history.is_none()) {
                self.warn(format!(
                    "a version before 0.5.0 wrote backup {id} after a recovery, so it may lack or mix records, and \
                     this salvage continues it: also salvage to a new location, and prefer that if it is complete"
                ));
            }
            return Ok(());
        }

        for own in catalog.streams() {
            let uid = own.stream.uid;
            let Some(image) = base.state.streams.get_mut(&uid) else { continue };
            let known = stream_of(uid, image)?;
            let history = records.get(&uid).and_then(|records| records.history.clone());
            if History::of(own).descends_from(&history.unwrap_or_else(|| History::of(&known)))
                && !may_have_lost_an_expiry(own, &known)
            {
                continue;
            }
            self.warn(format!(
                "stream {} was recovered to another history than backup {id} has, so that backup's records of it are \
                 left out: `anabranch backup restore --id {id}` restores them",
                own.stream.name
            ));
            *image = Image::of_stream(own).encode();
            records.remove(&uid);
            queues::keys(&known).for_each(|key| _ = base.state.queues.remove(&key));
        }
        Ok(())
    }
}

/// A survivor's horizon proves nothing, because it may lag.
fn may_have_lost_an_expiry(own: &StreamMap, known: &StreamMap) -> bool {
    own.stream.retention_changes.last < known.stream.retention_changes.last
        || own.stream.target_retention() > known.stream.retention
}
