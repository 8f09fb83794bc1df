//! The state of splits and merges (D7).
//!
//! docs/internals/design/resharding.md describes the stages and crash recovery.

use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use crate::limits::{RECENT_RESHARD_CALLS_MAX, RESHARD_STALLED_AFTER, SCALINGS_PER_DAY};
use crate::recent::push_bounded;
use crate::stream::shard::Shard;
use crate::stream::{StreamMap, StreamStatus, daily_quota};
use anabranch_types::{GroupId, HashKey, HashKeyRange, MapVersion, RequestId, ShardId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// A split or merge of open shards. No shard appears in two steps of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReshardStep {
    /// Splits a shard in two. The lower child gets the lower id.
    Split {
        parent: ShardId,
        /// The first hash key of the upper child.
        at: HashKey,
    },
    /// Merges two adjacent shards, given in either order.
    Merge { parent: ShardId, adjacent: ShardId },
}

variants!(ReshardStep { 1 => Split { parent, at }, 2 => Merge { parent, adjacent } });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoundStage {
    /// The children are being created in their groups. No parent is sealed, so the round can be aborted.
    Preparing,
    /// The parents are being sealed, so the round must complete.
    Sealing,
}

variants!(RoundStage { 1 => Preparing {}, 2 => Sealing {} });

/// Splits and merges that take effect at one map version. Nothing is routed to its children until the commit, which
/// removes the round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// Unique in the stream. It is the first map version that contains the round.
    pub id: MapVersion,
    /// The client call that it belongs to.
    pub request: RequestId,
    pub stage: RoundStage,
    /// The future shards, by id. `opened` is the round's start time until the commit sets it.
    pub children: Vec<Shard>,
}

fields!(Round { id, request, stage, children });

impl Round {
    /// The open shards that it closes.
    pub fn parents(&self) -> BTreeSet<ShardId> {
        let both = |child: &Shard| [child.parents.parent(), child.parents.adjacent()];
        self.children.iter().flat_map(both).flatten().collect()
    }
}

impl StreamMap {
    /// The call whose reshard has made no progress for [`RESHARD_STALLED_AFTER`].
    pub fn stalled_reshard(&self, now: Timestamp) -> Option<RequestId> {
        let (request, since) = match self.round() {
            Some(round) => (round.request, round.children.first()?.opened),
            // A full log keeps the next round from beginning. The start of a rebalance is not dated.
            None => {
                let scaling = self.scaling().filter(|_| !self.is_rebalancing())?;
                let called = *self.history()?.scaled.last()?;
                (scaling.request, called.max(self.shards().last()?.opened))
            }
        };
        // A date from a clock that was ahead must not hide the stall.
        let age = Duration::from_millis(now.as_millis().abs_diff(since.as_millis()));
        (self.stream.status == StreamStatus::Updating && age > RESHARD_STALLED_AFTER).then_some(request)
    }
}

/// An UpdateShardCount or rebalance in progress, which may take several rounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scaling {
    /// The client's call.
    pub request: RequestId,
    /// The target number of open shards, at least 1.
    pub target: u32,
}

fields!(Scaling { request, target });

/// A call and its result, for deduplication (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReshardCall {
    pub request: RequestId,
    pub begun: ReshardBegun,
}

fields!(ReshardCall { request, begun });

/// The reshard is recorded. The stream is `Updating` until the reshard controller completes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReshardBegun {
    /// The first map version that contains the reshard.
    pub version: MapVersion,
    /// Open shards before.
    pub before: u32,
    /// Open shards after the reshard.
    pub after: u32,
}

fields!(ReshardBegun { version, before, after });

/// A stream's recent reshard calls and its scaling in progress. The row exists from the stream's first reshard on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReshardHistory {
    /// The last calls that began a reshard, oldest first; at most [`RECENT_RESHARD_CALLS_MAX`].
    pub recent: Vec<ReshardCall>,
    /// When UpdateShardCount was last called, oldest first; at most [`SCALINGS_PER_DAY`].
    pub scaled: Vec<Timestamp>,
    /// The UpdateShardCount or rebalance in progress.
    pub scaling: Option<Scaling>,
    /// The latest end time of the expired shards that were removed. The remaining shards do not cover the hash key
    /// space before it.
    pub removed_until: Timestamp,
    /// The ranges that `scaling` moves, in order, each with its target group. Empty unless it is a rebalance.
    pub moves: Vec<(HashKeyRange, GroupId)>,
}

fields!(ReshardHistory { recent, scaled, scaling, removed_until, moves });

impl RowValue for ReshardHistory {
    const WHAT: &'static str = "reshard history row";
    const VERSION: u8 = 2;

    fn version(&self) -> u8 {
        if self.moves.is_empty() { 1 } else { 2 }
    }

    /// Version 1 is version 2 without its last field.
    fn write_row(&self, out: &mut Vec<u8>) {
        self.recent.write(out);
        self.scaled.write(out);
        self.scaling.write(out);
        self.removed_until.write(out);
        if !self.moves.is_empty() {
            self.moves.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(ReshardHistory {
            recent: Field::read(input)?,
            scaled: Field::read(input)?,
            scaling: Field::read(input)?,
            removed_until: Field::read(input)?,
            moves: if version > 1 { Field::read(input)? } else { Vec::new() },
        })
    }
}

impl Default for ReshardHistory {
    fn default() -> Self {
        ReshardHistory {
            recent: Vec::new(),
            scaled: Vec::new(),
            scaling: None,
            removed_until: Timestamp::EPOCH,
            moves: Vec::new(),
        }
    }
}

impl ReshardHistory {
    /// The result of `request`, if it is a recent call.
    pub fn previous_outcome(&self, request: RequestId) -> Option<ReshardBegun> {
        self.recent.iter().find(|recent| recent.request == request).map(|recent| recent.begun)
    }

    /// Records a call for deduplication.
    pub fn record(&mut self, request: RequestId, begun: ReshardBegun) {
        push_bounded(&mut self.recent, ReshardCall { request, begun }, RECENT_RESHARD_CALLS_MAX);
    }

    /// Ends the UpdateShardCount or rebalance in progress.
    pub fn end_scaling(&mut self) {
        self.scaling = None;
        self.moves.clear();
    }

    /// Records an UpdateShardCount call. `level` is the cluster's feature level.
    pub fn record_scaling(&mut self, now: Timestamp, level: u16) {
        daily_quota::record(&mut self.scaled, SCALINGS_PER_DAY, now, level);
    }
}
