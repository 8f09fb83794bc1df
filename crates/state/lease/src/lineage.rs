//! Which shards of a stream a group has finished, and which it may read now.

use crate::group::{Group, Position};
use anabranch_types::{ShardId, Timestamp};
use std::collections::BTreeSet;

/// A shard as the catalog lists it. An expired shard is no longer listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardInfo {
    /// Higher than the ids of its parents.
    pub id: ShardId,
    /// None, one or two.
    pub parents: [Option<ShardId>; 2],
    /// When its children replaced it.
    pub closed_at: Option<Timestamp>,
}

impl Group {
    /// The shards that still have to be processed, of `shards` in id order.
    pub fn unfinished(&self, shards: &[ShardInfo]) -> BTreeSet<ShardId> {
        let superseded = self.superseded(shards);
        let is_unfinished = |shard: &&ShardInfo| match self.leases.get(&shard.id) {
            Some(lease) => lease.position != Position::End,
            None => {
                let precedes_start = shard.closed_at.zip(self.start_time).is_some_and(|(closed, start)| closed < start);
                !precedes_start && !superseded.contains(&shard.id)
            }
        };
        shards.iter().filter(is_unfinished).map(|shard| shard.id).collect()
    }

    /// The unfinished shards that have no unfinished parent.
    pub(crate) fn readable(&self, shards: &[ShardInfo]) -> Vec<ShardId> {
        let unfinished = self.unfinished(shards);
        let waits = |shard: &ShardInfo| {
            #[cfg(feature = "planted-bugs")]
            if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ChildBeforeParent) {
                return false;
            }
            shard.parents.iter().flatten().any(|parent| unfinished.contains(parent))
        };
        shards.iter().filter(|shard| unfinished.contains(&shard.id) && !waits(shard)).map(|shard| shard.id).collect()
    }

    /// The leases that can be removed: those of expired shards, and finished ones that a descendant's lease implies.
    pub(crate) fn obsolete(&self, shards: &[ShardInfo]) -> Vec<ShardId> {
        let superseded = self.superseded(shards);
        let is_expired = |id: ShardId| shards.binary_search_by_key(&id, |shard| shard.id).is_err();
        let leases = self.leases();
        let obsolete =
            leases.filter(|(id, lease)| is_expired(*id) || lease.position == Position::End && superseded.contains(id));
        obsolete.map(|(id, _)| id).collect()
    }

    /// The ancestors of all shards that have a lease.
    fn superseded(&self, shards: &[ShardInfo]) -> BTreeSet<ShardId> {
        let mut ancestors = BTreeSet::new();
        for shard in shards.iter().rev() {
            if self.leases.contains_key(&shard.id) || ancestors.contains(&shard.id) {
                ancestors.extend(shard.parents.iter().flatten());
            }
        }
        ancestors
    }
}
