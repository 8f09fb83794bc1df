//! The ids that identify a node.

use anabranch_types::{ClusterId, Incarnation, NodeId};

/// A node, beyond doubt: ids are made once, stored in the directory and in the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeIdentity {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// Of its directory.
    pub incarnation: Incarnation,
}

impl NodeIdentity {
    /// The id of a directory that is no node yet, and of whoever it asks: node ids count from 1.
    pub(crate) const ANY_NODE: NodeId = NodeId(0);

    /// A directory that wants to join and knows nobody by name.
    pub fn joining(incarnation: Incarnation) -> Self {
        NodeIdentity { cluster: ClusterId(0), node: NodeIdentity::ANY_NODE, incarnation }
    }

    /// Whether it is no node yet.
    pub fn is_joining(&self) -> bool {
        *self == NodeIdentity::joining(self.incarnation)
    }
}
