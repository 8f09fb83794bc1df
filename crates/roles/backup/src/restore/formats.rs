//! Finds the records of a backup that an older cluster cannot read, before a restore changes that cluster.

use super::target::Target;
use crate::error::{BackupError, failed, survivable};
use crate::job::Job;
use crate::manifest::{Manifest, State, stream_of};
use crate::segment::pages;
use anabranch_catalog::{COMPRESSED_ENCRYPTION_LEVEL, UPGRADE_ADVICE};
use anabranch_shard::StoredChunk;

impl Job<'_> {
    /// A manifest does not name the formats of its records. Below the level, this reads the encrypted streams once more.
    pub(super) async fn check_formats(
        &self,
        target: &Target,
        manifest: &Manifest,
        state: &State,
    ) -> Result<(), BackupError> {
        if target.level >= COMPRESSED_ENCRYPTION_LEVEL || target.pending().is_some() {
            return Ok(());
        }

        for (uid, image) in &state.streams {
            let stream = stream_of(*uid, image)?;
            let Some(records) = manifest.streams.get(uid).filter(|_| stream.data_keys().next().is_some()) else {
                continue;
            };
            let name = &stream.stream.name;

            // The newest segments are the most likely to have such records.
            for (nth, segment) in records.segments.iter().rev().enumerate() {
                self.progress(|| format!("checking segment {} of {} of {name}", nth + 1, records.segments.len()));
                // The import reports a damaged segment.
                let Ok(body) = survivable(self.repository.read(&segment.object).await)? else { continue };
                if pages(body)?.iter().flat_map(|(_, chunks)| chunks).any(StoredChunk::is_compressed_then_encrypted) {
                    return failed(format!(
                        "stream {name} has records that were compressed before encryption, which need feature level \
                         {COMPRESSED_ENCRYPTION_LEVEL}: {UPGRADE_ADVICE}"
                    ));
                }
            }
        }
        Ok(())
    }
}
