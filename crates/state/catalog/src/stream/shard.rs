//! One shard as the catalog records it.

use crate::codec::{fields, variants};
use anabranch_types::{GroupId, HashKeyRange, SequenceNumber, ShardEpoch, ShardId, Timestamp};

/// Where a shard came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parents {
    /// Created with its stream.
    None,
    /// One half of a split shard.
    Split { parent: ShardId },
    /// Two shards merged into one.
    Merge { parent: ShardId, adjacent: ShardId },
}

variants!(Parents { 0 => None {}, 1 => Split { parent }, 2 => Merge { parent, adjacent } });

impl Parents {
    /// The ParentShardId of the protocol.
    pub fn parent(self) -> Option<ShardId> {
        match self {
            Parents::None => None,
            Parents::Split { parent } | Parents::Merge { parent, .. } => Some(parent),
        }
    }

    /// The AdjacentParentShardId of the protocol: only a merge has one.
    pub fn adjacent(self) -> Option<ShardId> {
        match self {
            Parents::None | Parents::Split { .. } => None,
            Parents::Merge { adjacent, .. } => Some(adjacent),
        }
    }

    pub fn contain(self, shard: ShardId) -> bool {
        self.parent() == Some(shard) || self.adjacent() == Some(shard)
    }
}

/// How a shard ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Closed {
    /// Higher than the sequence number of every record. Its counter is [`anabranch_types::Counter::END`].
    pub ending: SequenceNumber,
    /// When its children took over; equals their [`Shard::opened`].
    pub at: Timestamp,
}

fields!(Closed { ending, at });

/// A shard, open or closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shard {
    /// Unique in its stream and never used again.
    pub id: ShardId,
    pub range: HashKeyRange,
    pub parents: Parents,
    /// The data group that holds its records. Once the shard accepts records, only a split of the group changes it.
    pub group: GroupId,
    /// The creation second in its sequence numbers. It exceeds that of its parents, and of every shard of a deleted
    /// stream of the same name, so it may be ahead of the clock.
    pub created_s: u64,
    /// When it started to accept records. Shard filters compare with this time.
    pub opened: Timestamp,
    /// `None` while it is open.
    pub closed: Option<Closed>,
}

fields!(Shard { id, range, parents, group, created_s, opened, closed });

impl Shard {
    /// The prefix that its sequence numbers share.
    pub fn epoch(&self) -> ShardEpoch {
        ShardEpoch { created_s: self.created_s, shard: self.id }
    }

    /// Lower than the sequence number of every record.
    pub fn starting(&self) -> SequenceNumber {
        SequenceNumber::starting(self.epoch())
    }

    /// Higher than the sequence number of every record. `None` while it is open.
    pub fn ending(&self) -> Option<SequenceNumber> {
        self.closed.map(|closed| closed.ending)
    }

    pub fn is_open(&self) -> bool {
        self.closed.is_none()
    }
}

/// The union of two ranges, given in either order, if they are adjacent.
pub(crate) fn joined(one: HashKeyRange, other: HashKeyRange) -> Option<HashKeyRange> {
    let (low, high) = if one.start() < other.start() { (one, other) } else { (other, one) };
    let adjacent = low.end().0.checked_add(1) == Some(high.start().0);
    if adjacent { HashKeyRange::new(low.start(), high.end()).ok() } else { None }
}
