//! What the catalog records of splitting and merging a stream's shards (D7).
//!
//! The stages, who takes which step, and what a crash leaves: docs/internals/adr/0010-resharding.md.

use crate::codec::{fields, variants};
use crate::limits::{RECENT_RESHARD_CALLS_MAX, SCALINGS_PER_DAY};
use crate::recent::push_bounded;
use crate::stream::daily_quota;
use crate::stream::shard::Shard;
use anabranch_types::{HashKey, MapVersion, RequestId, ShardId, Timestamp};
use std::collections::BTreeSet;

/// What is to become of open shards. The steps of a round are disjoint: no shard is in two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReshardStep {
    /// Cuts a shard in two; the lower child comes first.
    Split {
        /// The shard.
        parent: ShardId,
        /// The first hash key of the upper child.
        at: HashKey,
    },
    /// Makes one shard of two neighbours, in either order.
    Merge {
        /// The shard that the merge is asked for.
        parent: ShardId,
        /// Its neighbour.
        adjacent: ShardId,
    },
}

variants!(ReshardStep { 1 => Split { parent, at }, 2 => Merge { parent, adjacent } });

/// How far a round is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoundStage {
    /// The children must be made known to their groups. No parent is sealed: it may be aborted.
    Preparing,
    /// The parents must be sealed, and some may be: it goes forward only.
    Sealing,
}

variants!(RoundStage { 1 => Preparing {}, 2 => Sealing {} });

/// Splits and merges that take effect at one map version. Controllers carry it out; nobody is
/// routed to its children before it is committed, and then it is here no more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// The first map version that has it: no other round of the stream has the same.
    pub id: MapVersion,
    /// The client's call that it is a part of.
    pub request: RequestId,
    /// How far it is.
    pub stage: RoundStage,
    /// The shards to be, by id. When they open is decided by the commit; until then `opened` is
    /// when the round began.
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

/// An UpdateShardCount under way, in as many rounds as it takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scaling {
    /// The client's call.
    pub request: RequestId,
    /// Open shards that the stream is to have, of equal ranges; at least 1.
    pub target: u32,
}

fields!(Scaling { request, target });

/// The answer to a call that began a reshard, for when the call is repeated (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReshardCall {
    pub request: RequestId,
    pub begun: ReshardBegun,
}

fields!(ReshardCall { request, begun });

/// The reshard is recorded, and the stream `Updating` until controllers have carried it out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReshardBegun {
    /// The first map version that has it.
    pub version: MapVersion,
    /// Open shards before.
    pub before: u32,
    /// Open shards once it is carried out.
    pub after: u32,
}

fields!(ReshardBegun { version, before, after });

/// What is kept of a stream's reshards; a stream that never had one has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReshardHistory {
    /// The last calls that began a reshard, oldest first; at most [`RECENT_RESHARD_CALLS_MAX`].
    pub recent: Vec<ReshardCall>,
    /// When UpdateShardCount was last called, oldest first; at most [`SCALINGS_PER_DAY`].
    pub scaled: Vec<Timestamp>,
    /// The UpdateShardCount under way.
    pub scaling: Option<Scaling>,
    /// The latest end of a shard that was removed since all of its records had expired. Before it
    /// the shards that are left do not cover the hash key space.
    pub removed_until: Timestamp,
}

fields!(ReshardHistory { recent, scaled, scaling, removed_until });

impl Default for ReshardHistory {
    fn default() -> Self {
        ReshardHistory { recent: Vec::new(), scaled: Vec::new(), scaling: None, removed_until: Timestamp::EPOCH }
    }
}

impl ReshardHistory {
    /// What the call was answered when it began a reshard.
    pub fn previous_outcome(&self, request: RequestId) -> Option<ReshardBegun> {
        self.recent.iter().find(|recent| recent.request == request).map(|recent| recent.begun)
    }

    /// Remembers the answer, in place of the oldest when there are many.
    pub fn remember(&mut self, request: RequestId, begun: ReshardBegun) {
        push_bounded(&mut self.recent, ReshardCall { request, begun }, RECENT_RESHARD_CALLS_MAX);
    }

    /// Remembers when UpdateShardCount was called, in a cluster of `level`.
    pub fn remember_scaling(&mut self, now: Timestamp, level: u16) {
        daily_quota::remember(&mut self.scaled, SCALINGS_PER_DAY, now, level);
    }
}
