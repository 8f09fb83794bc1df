//! The ids that identify a node.

use anabranch_types::{ClusterId, Incarnation, NodeId};

/// Identifies a node unambiguously. The ids are created once and stored in both its data directory and the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeIdentity {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The incarnation of its data directory.
    pub incarnation: Incarnation,
}

impl NodeIdentity {
    /// The id of a node that has not joined yet, and the target of a join request. Real ids start at 1.
    pub(crate) const ANY_NODE: NodeId = NodeId(0);

    /// The identity of a data directory that has not joined a cluster yet.
    pub fn joining(incarnation: Incarnation) -> Self {
        NodeIdentity { cluster: ClusterId(0), node: NodeIdentity::ANY_NODE, incarnation }
    }

    /// Whether it has not joined a cluster yet.
    pub fn is_joining(&self) -> bool {
        *self == NodeIdentity::joining(self.incarnation)
    }
}
