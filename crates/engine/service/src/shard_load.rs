//! The result of the gRPC call MeasureShardLoad.

use anabranch_types::ShardId;

/// The recent writes to an open shard, including the throttled ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardWriteLoad {
    pub shard: ShardId,
    /// Bytes of data and partition keys.
    pub bytes_per_second: u64,
    pub records_per_second: u64,
    pub throttled_per_second: u64,
}
