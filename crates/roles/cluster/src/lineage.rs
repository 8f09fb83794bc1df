//! A stream's shards in the form that lease planning uses.

use anabranch_catalog::{Shard, StreamMap};
use anabranch_lease::ShardInfo;

/// All shards that have not expired, by id.
pub fn lineage(stream: &StreamMap) -> Vec<ShardInfo> {
    let info = |shard: &Shard| ShardInfo {
        id: shard.id,
        parents: [shard.parents.parent(), shard.parents.adjacent()],
        closed_at: shard.closed.map(|closed| closed.at),
    };
    stream.shards().iter().map(info).collect()
}
