//! The call by which a new node joins an existing cluster (D14).

use crate::error::NodeError;
use crate::node_identity::NodeIdentity;
use anabranch_catalog::{NodeAddresses, NodeRoles};
use anabranch_types::{ClusterId, NodeId, ReplicaId};
use futures::future::BoxFuture;

/// A request to join, or an existing node's announcement of its address. Repeating it yields the same node id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRequest {
    /// The caller. A new node uses [`NodeIdentity::joining`], with an incarnation created before its first request.
    pub caller: NodeIdentity,
    pub addresses: NodeAddresses,
    /// The highest feature level of its build.
    pub feature_level: u16,
    /// The roles with which a new node is registered.
    pub roles: NodeRoles,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinReply {
    /// The caller is a member.
    Welcome(Welcome),
    /// The called node has not joined a cluster either.
    NoCluster,
    /// The catalog rejected the caller.
    Rejected { reason: String },
}

/// What a new node needs before the catalog's leader has replicated the catalog to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Welcome {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub metadata_replica: ReplicaId,
}

/// Handles join requests. Every node does, by forwarding them to the metadata service.
pub trait JoinNode: Send + Sync + 'static {
    /// Registers the caller as a node, or rejects it.
    fn join(&self, request: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>>;
}
