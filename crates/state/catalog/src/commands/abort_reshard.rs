//! Aborts a reshard that cannot be prepared.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::reshard::RoundStage;
use crate::stream::{Stream, StreamStatus};
use anabranch_types::{MapVersion, RequestId, StreamUid};

command! {
    /// Proposed by the reshard controller when it gives up a reshard, and by a gateway when a stalled one blocks a change
    /// of the retention. It is allowed before sealing starts, and between rounds. The stream becomes active with its
    /// current open shards. The children's ids are not reused.
    #[derive(Copy)]
    pub struct AbortReshard -> Result<Recorded, AbortReshardError> {
        pub uid: StreamUid,
        /// The client call that started the reshard.
        pub request: RequestId,
    }
}

command_errors! {
    AbortReshardError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The reshard has finished or was aborted, or the stream is being deleted.
        #[error("the stream is not being resharded by call {request}")]
        4 => NotInProgress {
            request: RequestId,
        },
        /// Parents may already be sealed, so the round must complete.
        #[error("round {round} is sealing its parents")]
        5 => Sealing {
            round: MapVersion,
        },
    }
}

impl Gated for AbortReshard {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, AbortReshardError> {
        let request = self.request;
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;

        let scaling_request = stream.scaling().map(|scaling| scaling.request);
        let is_same_call = scaling_request.or(stream.round().map(|round| round.request)) == Some(request);
        if !is_same_call || stream.stream.status != StreamStatus::Updating {
            return Err(AbortReshardError::NotInProgress { request });
        }
        if let Some(round) = stream.round().filter(|round| round.stage == RoundStage::Sealing) {
            return Err(AbortReshardError::Sealing { round: round.id });
        }

        let mut history = stream.history().cloned().unwrap_or_default();
        history.end_scaling();
        let active = stream.with_stream(Stream { status: StreamStatus::Active, ..stream.stream.clone() });
        edit.replace_stream(&stream, active.with_round(None).with_history(Some(history)));
        Ok(edit.recorded())
    }
}
