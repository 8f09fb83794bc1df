//! Makes directories nodes of the cluster (D14), and passes on where nodes are.

use anabranch_catalog::{RegisterNode, ShardMap, UpdateNode};
use anabranch_cluster::{JoinNode, JoinReply, JoinRequest, MetadataNode, NodeError, ViewWatch, Welcome, propose};
use anabranch_runtime::Env;
use anabranch_types::{ClusterId, GroupId, NodeId};
use futures::future::BoxFuture;
use std::sync::Arc;

/// Passes on, on any node, what a directory asks for that wants to join, and where a node says that it is now: the
/// catalog's leader may know an old address of it, and it of the leader.
pub struct Joining {
    /// The cluster that it would join.
    pub cluster: ClusterId,
    /// Registers it.
    pub metadata: Arc<dyn MetadataNode>,
    /// Shows it.
    pub view: ViewWatch,
    /// The node's world.
    pub env: Env,
}

impl JoinNode for Joining {
    fn join(&self, request: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>> {
        Box::pin(async move {
            let JoinRequest { caller, addresses, feature_level } = request;
            if addresses.peer().is_empty() {
                let reason = "a node that joins needs a listener for the other nodes".to_owned();
                return Ok(JoinReply::Rejected { reason });
            }
            let (mut node, incarnation) = (caller.node, caller.incarnation);
            if caller.is_joining() {
                let (addresses, now) = (addresses.clone(), self.env.now());
                let command = RegisterNode { incarnation, addresses, feature_level, now };
                node = match propose(&*self.metadata, &command).await? {
                    Ok(registered) => registered.node,
                    Err(rejection) => return Ok(JoinReply::Rejected { reason: rejection.to_string() }),
                };
                tracing::info!(%node, address = command.addresses.peer(), "a directory joined the cluster");
            }
            let view = self.view.wait(|view| view.map.node(node).is_some()).await;
            if view.map.node(node).is_some_and(|known| known.addresses != addresses) {
                // Nobody reaches it where it was, and it may reach nobody else to say so itself.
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
    /// None for a node that has no replica of the catalog any more.
    fn welcome(&self, node: NodeId, map: &ShardMap) -> Option<Welcome> {
        let metadata_replica = map.group(GroupId::METADATA)?.replica_on(node)?.id;
        Some(Welcome { cluster: self.cluster, node, metadata_replica })
    }
}
