//! Where a stream's records are written, for a frontend that schedules its own puts.

use anabranch_types::{GroupId, HashKey, HashKeyRange, MapVersion, RecordDistribution, StreamUid};

/// The open shards of a stream at one moment. They are only a hint, because a put routes its records itself.
pub trait Routes: Send + Sync {
    /// The stream and the map version that last changed it. Equal versions have equal routes.
    fn version(&self) -> (StreamUid, MapVersion);

    /// The open shard that owns `key`.
    fn route(&self, key: HashKey) -> Route;

    /// The stream's strategy, if it is on demand.
    fn distribution(&self) -> Option<RecordDistribution> {
        None
    }
}

/// A shard's replication group and hash keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub group: GroupId,
    pub range: HashKeyRange,
}
