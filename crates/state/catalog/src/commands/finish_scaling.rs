//! Completes an UpdateShardCount or a rebalance.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::commands::update_shard_count::scaling_in_progress;
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::{Stream, StreamStatus};
use anabranch_types::{MapVersion, RequestId, StreamUid};

command! {
    /// Proposed by the reshard controller when no step is left. The stream becomes active.
    #[derive(Copy)]
    pub struct FinishScaling -> Result<Recorded, FinishScalingError> {
        pub uid: StreamUid,
        /// The request id of the UpdateShardCount call.
        pub request: RequestId,
    }
}

command_errors! {
    FinishScalingError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The reshard has finished or was aborted, or the stream is being deleted.
        #[error("the stream is not being scaled by call {request}")]
        4 => NotInProgress {
            request: RequestId,
        },
        /// A round is still in progress.
        #[error("round {round} is in progress")]
        5 => Round {
            round: MapVersion,
        },
        /// The target is not reached yet.
        #[error("the stream has {open} open shards, not {target}")]
        6 => TargetNotReached {
            /// Open shards of the stream.
            open: u32,
            /// The target number of open shards.
            target: u32,
        },
    }
}

impl Gated for FinishScaling {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, FinishScalingError> {
        let request = self.request;
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        let scaling = scaling_in_progress(&stream, request);
        let scaling = scaling.ok_or(FinishScalingError::NotInProgress { request })?;
        if let Some(round) = stream.round() {
            return Err(FinishScalingError::Round { round: round.id });
        }

        let open = stream.open_count();
        let target = scaling.target;
        if open != target {
            return Err(FinishScalingError::TargetNotReached { open, target });
        }

        let mut history = stream.history().cloned().unwrap_or_default();
        history.end_scaling();
        let active = stream.with_stream(Stream { status: StreamStatus::Active, ..stream.stream.clone() });
        edit.replace_stream(&stream, active.with_history(Some(history)));
        Ok(edit.recorded())
    }
}
