//! The cluster's identity and its id counters.

pub(crate) mod group;
pub(crate) mod node;
pub(crate) mod roles;
pub(crate) mod token_key;

use crate::codec::fields;
use anabranch_types::{ClusterId, GroupId, MapVersion, NodeId, ReplicaId, StreamUid, Timestamp};

/// The cluster's identity, created by the bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// Never changes.
    pub id: ClusterId,
    pub bootstrapped: Timestamp,
    /// Gates new commands. It is at most the level of every node, and never decreases (D15).
    pub feature_level: u16,
}

fields!(Cluster { id, bootstrapped, feature_level });

/// The next ids to assign. Ids are never reused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Counters {
    /// The current version of the shard map.
    pub map_version: MapVersion,
    /// Log index of the command that last changed the catalog.
    pub changed_at: u64,
    pub next_node: NodeId,
    pub next_group: GroupId,
    pub next_replica: ReplicaId,
    pub next_stream: StreamUid,
}

fields!(Counters { map_version, changed_at, next_node, next_group, next_replica, next_stream });

impl Default for Counters {
    fn default() -> Self {
        Counters {
            map_version: MapVersion(0),
            changed_at: 0,
            next_node: NodeId(1),
            next_group: GroupId::METADATA,
            next_replica: ReplicaId(1),
            next_stream: StreamUid(1),
        }
    }
}
