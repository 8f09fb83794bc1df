//! Allows a round's parents to be sealed. The round can then no longer be aborted.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::reshard::{Round, RoundStage};
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{MapVersion, StreamUid};
use std::sync::Arc;

command! {
    /// Proposed by the reshard controller once every child exists in its group. Idempotent.
    ///
    /// It only changes the round's stage. The controller then seals each parent in its data group, and proposes
    /// [`crate::CommitReshard`].
    #[derive(Copy)]
    pub struct SealParents -> Result<Recorded, SealParentsError> {
        pub uid: StreamUid,
        pub round: MapVersion,
    }
}

command_errors! {
    SealParentsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The round is committed or aborted, or the stream is being deleted.
        #[error("round {round} is not in progress")]
        4 => NotInProgress {
            round: MapVersion,
        },
    }
}

impl Gated for SealParents {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SealParentsError> {
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        let round = round_in_progress(&stream, self.round);
        let round = round.ok_or(SealParentsError::NotInProgress { round: self.round })?;
        if round.stage == RoundStage::Sealing {
            return Ok(Recorded { version: stream.stream.version });
        }
        let sealing = Round { stage: RoundStage::Sealing, ..Round::clone(round) };
        edit.replace_stream(&stream, stream.with_round(Some(sealing)));
        Ok(edit.recorded())
    }
}

/// The round with this id, unless it has ended or the stream is being deleted.
pub(crate) fn round_in_progress(stream: &StreamMap, id: MapVersion) -> Option<&Arc<Round>> {
    let round = stream.round().filter(|round| round.id == id);
    round.filter(|_| stream.stream.status == StreamStatus::Updating)
}
