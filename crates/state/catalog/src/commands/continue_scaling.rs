//! Starts a round of an UpdateShardCount or a rebalance, including the first.

use crate::commands::begin_reshard::begin_round;
use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors, encoded};
use crate::commands::steps::{self, StepsError};
use crate::commands::update_shard_count::scaling_in_progress;
use crate::edit::Edit;
use crate::limits::SCALING_SHARDS_MAX;
use crate::stream::reshard::{ReshardStep, Round, RoundStage};
use anabranch_types::{MapVersion, RequestId, StreamUid, Timestamp};

command! {
    /// Proposed by the reshard controller with the steps from [`crate::scaling_steps`] or
    /// [`crate::StreamMap::rebalance_steps`], up to its limit per round. A retry is rejected, because its round is in
    /// progress or its shards are closed.
    pub struct ContinueScaling -> Result<RoundBegun, ContinueScalingError> {
        pub uid: StreamUid,
        /// The request id of the UpdateShardCount call.
        pub request: RequestId,
        /// The splits and merges. They must be disjoint, and there must be at least one.
        pub steps: Vec<ReshardStep>,
        /// The proposer's time.
        pub now: Timestamp,
    }
}

encoded! {
    #[derive(Copy)]
    pub struct RoundBegun {
        /// The round's id, which is the first map version that contains it.
        pub round: MapVersion,
    }
}

command_errors! {
    ContinueScalingError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The reshard has finished or was aborted, or the stream is being deleted.
        #[error("the stream is not being scaled by call {request}")]
        4 => NotInProgress {
            request: RequestId,
        },
        /// One round at a time.
        #[error("round {round} is in progress")]
        5 => Round {
            round: MapVersion,
        },
        /// The steps are invalid.
        #[error("{reason}")]
        6 => Steps {
            reason: StepsError,
        },
    }
}

impl Gated for ContinueScaling {
    fn change(self, edit: &mut Edit<'_>) -> Result<RoundBegun, ContinueScalingError> {
        let request = self.request;
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        scaling_in_progress(&stream, request).ok_or(ContinueScalingError::NotInProgress { request })?;
        if let Some(round) = stream.round() {
            return Err(ContinueScalingError::Round { round: round.id });
        }

        let children = steps::children(catalog, &stream, &self.steps, self.now, SCALING_SHARDS_MAX)
            .map_err(|reason| ContinueScalingError::Steps { reason })?;
        let round = edit.next_version();
        let begun = Round { id: round, request, stage: RoundStage::Preparing, children };
        edit.replace_stream(&stream, begin_round(&stream, begun));
        Ok(RoundBegun { round })
    }
}
