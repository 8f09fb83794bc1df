//! Starts to split and merge shards of a stream (D7).

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::commands::steps::{self, StepsError};
use crate::edit::Edit;
use crate::limits::STREAM_SHARDS_MAX;
use crate::stream::reshard::{ReshardBegun, ReshardStep, Round, RoundStage};
use crate::stream::{Stream, StreamMap, StreamStatus};
use anabranch_types::{RequestId, ShardId, StreamUid, Timestamp};

command! {
    /// Proposed for SplitShard and MergeShards, with one step each. It records a round in the `Preparing` stage. The
    /// reshard controller then proposes [`crate::SealParents`] and [`crate::CommitReshard`]. The stream is `Updating`
    /// until the commit.
    pub struct BeginReshard -> Result<ReshardBegun, BeginReshardError> {
        pub uid: StreamUid,
        /// The splits and merges. They must be disjoint, and there must be at least one.
        pub steps: Vec<ReshardStep>,
        /// The proposer's time.
        pub now: Timestamp,
        /// The account's limit of open shards.
        pub shard_limit: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. The checks run in AWS's order.
    BeginReshardError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The account would have too many shards.
        #[error("{requested} more shards requested, but the account already has {current} of {limit}")]
        5 => ShardLimit {
            /// Open shards of the account.
            current: u32,
            limit: u32,
            /// Additional shards requested.
            requested: u32,
        },
        /// The steps are invalid.
        #[error("{reason}")]
        6 => Steps {
            reason: StepsError,
        },
    }
}

impl Gated for BeginReshard {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReshardBegun, BeginReshardError> {
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        let mut history = stream.history().cloned().unwrap_or_default();
        if let Some(begun) = history.previous_outcome(self.request) {
            return Ok(begun);
        }

        let invalid_steps = |reason| BeginReshardError::Steps { reason };
        steps::check_known(&stream, &self.steps).map_err(invalid_steps)?;
        check_stream_active(&stream.stream)?;

        let current = catalog.open_shard_count(stream.stream.account);
        let limit = self.shard_limit;
        let requested = u32::try_from(steps::open_shard_delta(&self.steps)).unwrap_or(0);
        if requested > 0 && current.saturating_add(requested) > limit {
            return Err(BeginReshardError::ShardLimit { current, limit, requested });
        }

        let children =
            steps::children(catalog, &stream, &self.steps, self.now, STREAM_SHARDS_MAX).map_err(invalid_steps)?;
        let round = Round { id: edit.next_version(), request: self.request, stage: RoundStage::Preparing, children };
        let with_round = begin_round(&stream, round);
        let begun = ReshardBegun {
            version: edit.next_version(),
            before: stream.open_count(),
            after: u32::try_from(with_round.open_after_round().count()).expect("shard ids have 31 bits"),
        };

        history.record(self.request, begun);
        edit.replace_stream(&stream, with_round.with_history(Some(history)));
        Ok(begun)
    }
}

/// Returns the stream with `round` pending, and reserves the children's ids.
pub(crate) fn begin_round(stream: &StreamMap, round: Round) -> StreamMap {
    let last = round.children.last().expect("a round has children");
    let status = StreamStatus::Updating;
    let next_shard = ShardId(last.id.0 + 1);
    stream.with_stream(Stream { status, next_shard, ..stream.stream.clone() }).with_round(Some(round))
}
