//! Plans a rebalance as rounds of splits and merges, like an UpdateShardCount that keeps the count.
//!
//! A shard moves in two rounds. It is split, and its halves are merged again, all in the target group.
//! docs/internals/design/resharding.md explains why a single child would not do.

use crate::codec::fields;
use crate::stream::StreamMap;
use crate::stream::reshard::ReshardStep;
use crate::stream::shard::Shard;
use anabranch_types::{GroupId, HashKey, HashKeyRange, ShardId};

/// An open shard whose range should continue in another group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardMove {
    pub shard: ShardId,
    pub group: GroupId,
}

fields!(ShardMove { shard, group });

/// Whether a split point exists, given SplitShard's rule.
pub(crate) fn is_splittable(range: HashKeyRange) -> bool {
    range.end().0 - range.start().0 >= 3
}

/// Splits `shard` in the middle.
pub(crate) fn halve(shard: &Shard) -> ReshardStep {
    let start = shard.range.start().0;
    let end = shard.range.end().0;
    ReshardStep::Split { parent: shard.id, at: HashKey(start + (end - start).div_ceil(2)) }
}

impl StreamMap {
    /// The ranges that the rebalance in progress moves, in order, each with its target group.
    pub(crate) fn moves(&self) -> &[(HashKeyRange, GroupId)] {
        self.history().map_or(&[][..], |history| history.moves.as_slice())
    }

    /// Whether the scaling in progress is a rebalance.
    pub fn is_rebalancing(&self) -> bool {
        !self.moves().is_empty()
    }

    /// The group of a child with this range, if a rebalance prescribes it.
    pub(crate) fn move_target(&self, child: HashKeyRange) -> Option<GroupId> {
        let moves = self.moves();
        let (range, group) = moves.get(moves.partition_point(|(range, _)| range.end() < child.end()))?;
        (range.start() <= child.start()).then_some(*group)
    }

    /// The next step of each unfinished move, in range order. Empty once the rebalance is complete.
    ///
    /// Rounds that run a prefix of the steps finish the moves that they have begun before they begin others.
    pub fn rebalance_steps(&self) -> Vec<ReshardStep> {
        let step = |(range, group): &(HashKeyRange, GroupId)| {
            let lower = self.route(range.start());
            let upper = self.route(range.end());
            if lower.id == upper.id {
                (lower.group != *group).then(|| halve(lower))
            } else {
                Some(ReshardStep::Merge { parent: lower.id, adjacent: upper.id })
            }
        };
        self.moves().iter().filter_map(step).collect()
    }
}
