//! Starts to move the ranges of open shards to other groups.

use crate::catalog::Catalog;
use crate::commands::checks::{Gated, NoGroup, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::commands::steps::{self, StepsError};
use crate::edit::Edit;
use crate::limits::{SCALING_SHARDS_MAX, STREAM_SHARDS_KEPT_MAX};
use crate::stream::rebalance::{ShardMove, halve};
use crate::stream::reshard::{ReshardBegun, Scaling};
use crate::stream::{Stream, StreamMap, StreamStatus};
use anabranch_types::{GroupId, HashKeyRange, RequestId, StreamUid, Timestamp};

command! {
    /// Proposed for RebalanceStream with the moves from [`crate::rebalance_moves`]. It records them as a scaling to the
    /// current number of shards, which does not count against the daily quota. The reshard controller then runs the
    /// rounds of [`StreamMap::rebalance_steps`] with [`crate::ContinueScaling`], until [`crate::FinishScaling`].
    pub struct RebalanceStream -> Result<ReshardBegun, RebalanceStreamError> {
        pub uid: StreamUid,
        /// At least one, and at most one per shard.
        pub moves: Vec<ShardMove>,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    RebalanceStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// Shards go to data groups only.
        5 => NoGroup,
        /// The shards cannot be split and merged.
        #[error("{reason}")]
        6 => Steps {
            reason: StepsError,
        },
    }
}

impl RebalanceStream {
    /// Checks that the rounds can run, and returns the moves in their stored form.
    fn ranges(&self, catalog: &Catalog, stream: &StreamMap) -> Result<Vec<(HashKeyRange, GroupId)>, StepsError> {
        let mut ranges = Vec::new();
        let mut splits = Vec::new();
        for &ShardMove { shard, group } in &self.moves {
            let shard = stream.shard(shard).ok_or(StepsError::NoShard { shard })?;
            ranges.push((shard.range, group));
            splits.push(halve(shard));
        }
        steps::children(catalog, stream, &splits, Timestamp::EPOCH, SCALING_SHARDS_MAX)?;

        // Each move adds two halves and their child.
        let requested = u32::try_from(stream.shards().len() + 3 * ranges.len()).unwrap_or(u32::MAX);
        if requested > STREAM_SHARDS_KEPT_MAX {
            return Err(StepsError::KeptShardLimit { requested, limit: STREAM_SHARDS_KEPT_MAX });
        }

        ranges.sort_unstable_by_key(|(range, _)| range.start());
        Ok(ranges)
    }
}

impl Gated for RebalanceStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReshardBegun, RebalanceStreamError> {
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        let mut history = stream.history().cloned().unwrap_or_default();
        if let Some(begun) = history.previous_outcome(self.request) {
            return Ok(begun);
        }

        check_stream_active(&stream.stream)?;
        if let Some(bad) = self.moves.iter().find(|one| !catalog.shard_counts.open_by_group.contains_key(&one.group)) {
            return Err(NoGroup { group: bad.group }.into());
        }
        history.moves = self.ranges(catalog, &stream).map_err(|reason| RebalanceStreamError::Steps { reason })?;

        let open = stream.open_count();
        let begun = ReshardBegun { version: edit.next_version(), before: open, after: open };
        history.scaling = Some(Scaling { request: self.request, target: open });
        history.record(self.request, begun);

        let updating = stream.with_stream(Stream { status: StreamStatus::Updating, ..stream.stream.clone() });
        edit.replace_stream(&stream, updating.with_history(Some(history)));
        Ok(begun)
    }
}
