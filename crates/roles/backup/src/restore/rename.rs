//! `--as`: restores a stream as a copy, which shares nothing with its original.

use super::RestoreOptions;
use super::target::Target;
use crate::bounds::Bounds;
use crate::error::{BackupError, failed};
use crate::job::Job;
use crate::manifest::{Manifest, State, stream_of};
use anabranch_catalog::Image;
use anabranch_coordination::CHANNEL_ROWS;
use anabranch_types::{RequestId, StreamName, StreamUid};

/// Fails if `options` have a new name that cannot be used.
pub(super) fn check(options: &RestoreOptions) -> Result<(), BackupError> {
    let Some(name) = &options.new_name else { return Ok(()) };
    if options.streams.len() != 1 {
        return failed(format!("--as needs exactly one --stream (got {})", options.streams.len()));
    }
    if options.streams.contains(name.as_str()) {
        return failed(format!("--as {name} is the stream's own name: choose another, or leave --as out"));
    }
    Ok(())
}

/// Identifies the backup and its stream, which shows whether a later run continues a copy.
fn request_of(manifest: &Manifest, original: StreamUid) -> RequestId {
    RequestId((u128::from(manifest.created.as_millis()) << 64) | u128::from(original.0))
}

impl Job<'_> {
    /// The name of the original, if the unfinished restore of `backup` creates a copy. The catalog has only the new name.
    pub(super) async fn original_of(&self, target: &Target, backup: &str) -> Option<String> {
        let request = target.hidden_request?;
        // The steps that need these objects report their errors.
        let manifest = self.repository.manifest(backup).await.ok()?;
        let uid = *manifest.streams.keys().find(|uid| request_of(&manifest, **uid) == request)?;
        let state = self.repository.state(&manifest).await.ok()?;
        Some(stream_of(uid, state.streams.get(&uid)?).ok()?.stream.name.to_string())
    }

    /// Fails if an earlier backup has records that a trim or a shortened retention has removed from the only stream of
    /// `state`. Those are usually the purpose of a copy.
    pub(super) async fn check_removed_records(&self, manifest: &Manifest, state: &State) -> Result<(), BackupError> {
        let (uid, image) = state.streams.first_key_value().expect("one stream is chosen");
        let source = stream_of(*uid, image)?;
        let name = &source.stream.name;
        let bounds = Bounds::of(&source.stream);

        let ids = self.repository.ids().await?;
        for id in ids.iter().rev().filter(|id| **id < manifest.id) {
            self.progress(|| format!("looking for more records of {name} in backup {id}"));
            // Damage in another backup must not fail this restore.
            let Ok(earlier) = self.repository.manifest(id).await else { continue };
            let Ok(earlier) = self.repository.state(&earlier).await else { continue };
            let earlier = earlier.streams.get(uid).and_then(|image| stream_of(*uid, image).ok());
            let Some(earlier) = earlier.filter(|earlier| earlier.stream.created == source.stream.created) else {
                break;
            };
            let earlier = Bounds::of(&earlier.stream);
            if bounds.keeps_less_than(&earlier) {
                let change = if bounds.retention < earlier.retention { "shortened retention" } else { "trim" };
                let newest = &manifest.id;
                return failed(format!(
                    "backup {newest} is from after a {change} of {name}: the last backup before it is --id {id}. \
                     Add that to get the removed records, or --id {newest} for a copy without them"
                ));
            }
        }
        if !bounds.cuts.is_empty() {
            self.warn(format!(
                "backup {} is from after a trim of {name}, and no readable backup here is from before it. The copy \
                 lacks the trimmed records, although the backup's count of records can include them",
                manifest.id
            ));
        }
        Ok(())
    }

    /// Turns the only stream of `state` into its copy, so that no call to the cluster names the original.
    pub(super) fn rename(&self, manifest: &Manifest, state: &mut State, name: &StreamName) -> Result<(), BackupError> {
        let (uid, image) = state.streams.iter_mut().next().expect("one stream is chosen");
        let source = stream_of(*uid, image)?;
        *image = Image::of_copy(&source, name.clone(), request_of(manifest, *uid)).encode();
        state.coordination.rows.retain(|(key, _)| !key.starts_with(CHANNEL_ROWS));

        let original = &source.stream.name;
        self.warn(format!(
            "{name} gets any resource policy of {original}, but no registered consumer, queue or channel. An Allow \
             that names {original} in an identity policy does not apply to it"
        ));
        Ok(())
    }
}
