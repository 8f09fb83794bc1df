//! The result of the gRPC call RebalanceStream.

use anabranch_types::{GroupId, ShardId};

/// The rebalance that has started. The stream is already balanced if both fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rebalance {
    /// The shards that move, by id.
    pub moves: Vec<MovingShard>,
    /// The groups that the cluster has yet to create for new nodes. Nothing starts until there are none.
    pub pending_groups: u32,
}

/// A shard whose hash key range continues in another group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MovingShard {
    /// The shard, which will be closed.
    pub shard: ShardId,
    /// Its group.
    pub from: GroupId,
    /// The group of the shard that replaces it.
    pub to: GroupId,
}
