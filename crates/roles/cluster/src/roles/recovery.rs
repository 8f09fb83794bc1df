//! What the survivors report for the plan of a recovery. The names are part of the peer protocol.

use crate::error::NodeError;
use anabranch_types::{DataKeyId, GroupId, NodeId, ReplicaId, ShardEpoch, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Every node serves this, whatever its roles. It needs no majority.
pub trait RecoveryNode: Send + Sync + 'static {
    fn serve_recovery(&self, call: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>>;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Survivor {
    /// The highest feature level of its build.
    pub feature_level: u16,
    /// The mark of its restored directory, until a recovery has included it.
    pub mark: Option<u128>,
    pub catalog: CatalogPosition,
    pub replicas: BTreeMap<GroupId, ReplicaFacts>,
    /// The streams that have objects in the tier, although its catalog expects none.
    pub tier_folders: BTreeSet<StreamUid>,
    /// `None` if it has not listed the tier.
    pub unknown_folders: Option<Vec<UnknownFolder>>,
}

/// A folder of the tier that has objects of a stream or a shard which a catalog lacks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UnknownFolder {
    pub stream: StreamUid,
    /// `None` for the folder of a whole stream.
    pub shard: Option<ShardId>,
    /// Below the tier's location.
    pub path: String,
}

/// Entries are given by term and index.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CatalogPosition {
    pub end: Option<(u64, u64)>,
    pub applied: Option<(u64, u64)>,
    /// By the latest membership in its log.
    pub voters: BTreeSet<NodeId>,
}

/// A replica as it would be with its whole log applied.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReplicaFacts {
    pub newest_arrival: Option<Timestamp>,
    pub facts: BTreeSet<Fact>,
}

/// A trace that a decision of the catalog has left in a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fact {
    /// The replica has this shard, or a lease of it.
    Shard(StreamUid, ShardId),
    /// It is sealed, or a consumer has finished it.
    Closed(StreamUid, ShardId),
    /// A split has left it to another group.
    Moved(StreamUid, ShardId),
    /// The highest shard that the group has forgotten.
    Forgotten(StreamUid, ShardId),
    HasRecords(StreamUid),
    Dropped(StreamUid),
    DataKey(StreamUid, DataKeyId),
    /// The replica numbers the records of a shard with this.
    Epoch(StreamUid, ShardEpoch),
    /// A stream's retention, after the map version of its change.
    Retention(StreamUid, u64, Duration),
    /// The map version of a retention, a local retention, a queue or a trim.
    Version(u64),
    Generation(u8),
    Group(GroupId),
    Replica(ReplicaId),
    /// KCL has a checkpoint in a shard with this creation second.
    ShardCreated(u64),
}
