//! Checks a store against its group's log, before opening it can delete a file.

use crate::data_dir::REMEDY;
use anabranch_consensus::AppliedState;
use anabranch_store::{OpenError, ProviderError, Witness};
use anabranch_types::DATA_LOSS_REMEDY;
use anabranch_walog::GroupLog;
use bytes::Bytes;

/// Adds the way out to the error of a corrupt store, unless a quarantine has named it.
pub(super) fn with_remedy(mut error: ProviderError) -> ProviderError {
    if let ProviderError::Open(OpenError::Corrupt { reason, .. }) = &mut error
        && !reason.contains(DATA_LOSS_REMEDY)
    {
        *reason = format!("{}. {REMEDY}", reason.trim_end_matches('.'));
    }
    error
}

pub(super) struct LogWitness(pub GroupLog);

impl Witness for LogWitness {
    fn key(&self) -> &[u8] {
        AppliedState::ROW_KEY
    }

    fn confirm(&self, position: Option<&[u8]>, deletes_files: bool) -> Result<(), String> {
        let applied = position.map(|row| AppliedState::from_row(Bytes::copy_from_slice(row))).transpose();
        // The state machine rejects the row of a newer build, which is not corruption.
        let Ok(applied) = applied else { return Ok(()) };
        let next = applied.and_then(|applied| applied.last).map_or(0, |last| last.index + 1);
        if let Some(purged) = self.0.state().purged.filter(|purged| purged.index >= next) {
            return Err(format!(
                "it lacks the flushed entries {next} to {}, so its MANIFEST is corrupt or files are missing",
                purged.index
            ));
        }
        let has_only_flushed_holes = self.0.holes().last().is_some_and(|hole| hole.id.index < next);
        match self.0.quarantine() {
            Some(quarantine) if deletes_files && !has_only_flushed_holes => {
                Err(format!("its MANIFEST omits SST files, and the corrupt log cannot replace them: {quarantine}"))
            }
            _ => Ok(()),
        }
    }
}
