//! Registers joining nodes (D14) and records address changes.

use anabranch_catalog::{NodeRoles, RegisterNode, RegisterNodeWithRoles, ShardMap, UpdateNode};
use anabranch_cluster::{JoinNode, JoinReply, JoinRequest, MetadataNode, NodeError, ViewWatch, Welcome, propose};
use anabranch_runtime::Env;
use anabranch_types::{ClusterId, GroupId, NodeId};
use futures::future::BoxFuture;
use std::sync::Arc;

/// Forwards join requests and address announcements to the catalog. Every node does this, because the caller and the
/// catalog's leader may have stale addresses for each other.
pub struct Joining {
    pub cluster: ClusterId,
    /// False for a server without a secret. Any user of its machine could join, and read every record.
    pub admits_new_nodes: bool,
    /// Proposes the catalog commands.
    pub metadata: Arc<dyn MetadataNode>,
    /// This node's view of the catalog.
    pub view: ViewWatch,
    /// The node's clock, randomness and tasks.
    pub env: Env,
}

impl JoinNode for Joining {
    fn join(&self, request: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>> {
        Box::pin(async move {
            let JoinRequest { caller, addresses, feature_level, roles } = request;
            if addresses.peer().is_empty() {
                let reason = "a joining node needs a peer listener".to_owned();
                return Ok(JoinReply::Rejected { reason });
            }

            if caller.is_joining() && !self.admits_new_nodes {
                let reason = "a server without a cluster secret admits no new node: stop all its cluster's nodes, and \
                              start them and this one with the same secret";
                return Ok(JoinReply::Rejected { reason: reason.to_owned() });
            }

            let mut node = caller.node;
            let incarnation = caller.incarnation;
            if caller.is_joining() {
                let now = self.env.now();
                let command = RegisterNode { incarnation, addresses: addresses.clone(), feature_level, now };
                node = match self.register(command, roles).await? {
                    Ok(node) => node,
                    Err(reason) => return Ok(JoinReply::Rejected { reason }),
                };
            }

            let view = self.view.wait(|view| view.map.node(node).is_some()).await;
            if let Some(known) = view.map.node(node).filter(|known| known.addresses != addresses) {
                // A new address must not finish an upgrade.
                let feature_level = feature_level.min(known.feature_level);
                // The node is unreachable at its old address, and may be unable to reach the leader itself.
                let update = UpdateNode { node, incarnation, addresses, feature_level };
                if let Err(rejection) = propose(&*self.metadata, &update).await? {
                    return Ok(JoinReply::Rejected { reason: rejection.to_string() });
                }
            }

            let welcome = self.welcome(node, &view.map).map(JoinReply::Welcome);
            let is_leaving =
                || JoinReply::Rejected { reason: format!("node {node} is being removed from the cluster") };
            Ok(welcome.unwrap_or_else(is_leaving))
        })
    }
}

impl Joining {
    /// Adds a node to the catalog. Returns its id, or the reason why it is rejected.
    async fn register(&self, command: RegisterNode, roles: NodeRoles) -> Result<Result<NodeId, String>, NodeError> {
        let registered = if roles == NodeRoles::ALL {
            propose(&*self.metadata, &command).await?
        } else {
            propose(&*self.metadata, &RegisterNodeWithRoles { node: command.clone(), roles }).await?
        };

        Ok(match registered {
            Ok(registered) => {
                tracing::info!(node = %registered.node, address = command.addresses.peer(), "node joined the cluster");
                Ok(registered.node)
            }
            Err(rejection) => Err(rejection.to_string()),
        })
    }

    /// `None` if the node no longer has a replica of the catalog.
    fn welcome(&self, node: NodeId, map: &ShardMap) -> Option<Welcome> {
        let metadata_replica = map.group(GroupId::METADATA)?.replica_on(node)?.id;
        Some(Welcome { cluster: self.cluster, node, metadata_replica })
    }
}
