//! Identifiers. Those that the catalog assigns are never reused.

use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

id! {
    /// A node of the cluster, from 1.
    NodeId(u64)
}
id! {
    /// A replication group. 0 is the metadata group, data groups count from 1.
    GroupId(u32)
}
id! {
    /// One replica of a group. A replica that lost its disk comes back under a new id
    /// (Source: openraft, "Node IDs must not be reused").
    ReplicaId(u64)
}
id! {
    /// Identifies a stream from creation to deletion. A stream that is re-created under the same name gets a new uid.
    StreamUid(u64)
}
id! {
    /// A data key of an encrypted stream; counts from 1 in its stream.
    DataKeyId(u32)
}
id! {
    /// Version of the shard map; grows by one with each change.
    MapVersion(u64)
}

impl GroupId {
    /// The group that replicates the catalog.
    pub const METADATA: GroupId = GroupId(0);
}

/// Identifies a request through the router's retries, so that a group applies it once (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u128);

/// Generated when the cluster is bootstrapped and sent with every node-to-node call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u128);

/// Generated once per data directory, so a wiped directory gets a new one. A restored backup keeps the old one, so only
/// its epochs reveal it; see [`DATA_LOSS_REMEDY`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u128);

/// The remedy in every message about lost data. A member of a larger cluster must not be restored from a backup: its
/// peers rely on its latest acknowledgements and votes, which the backup lacks (I1).
pub const DATA_LOSS_REMEDY: &str = "restore the data directory from a backup if this is a single-node cluster; otherwise keep the \
 directory, and join as a new node with an empty one only if `anabranch health` on another node reports no lost majority";

macro_rules! hex128 {
    ($($name:ident),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }
    )*};
}
hex128!(RequestId, ClusterId, Incarnation);
