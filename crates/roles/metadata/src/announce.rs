//! Reports a node's addresses, feature level, zone, roles, name and limits to the catalog.

use anabranch_catalog::{DescribeNode, LabelNode, SetNodeLimits, UpdateNode, UpdateNodeError, Zone};
use anabranch_cluster::{ClusterView, MetadataNode, MetadataRouter, NodeError, ViewWatch, propose};
use anabranch_runtime::{Env, OnFailure};
use futures::future::BoxFuture;
use std::time::Duration;

/// Pause between attempts. The catalog may lack a majority for a while.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The catalog does not accept this node as a member, so the node must stop.
#[derive(Debug, thiserror::Error)]
#[error("the cluster rejected this node: {}. {}", .0, advice(.0))]
pub struct NotAMember(UpdateNodeError);

impl NotAMember {
    /// The cluster's feature level, if the node was rejected for announcing a lower one.
    pub fn cluster_level(&self) -> Option<u16> {
        let UpdateNodeError::FeatureLevel { cluster, .. } = self.0 else { return None };
        Some(cluster)
    }
}

/// The remedy for the operator. It never suggests discarding the directory, because a corrupt identity is rejected too.
fn advice(rejection: &UpdateNodeError) -> &'static str {
    match rejection {
        UpdateNodeError::FeatureLevel { .. } => "Keep its data directory and start it with a newer version",
        UpdateNodeError::NotBootstrapped | UpdateNodeError::Unknown { .. } | UpdateNodeError::Incarnation { .. } => {
            "Keep its data directory. If `anabranch health` on another node reports no lost majority, start it with \
             an empty one to join as a new node. If this is the only node, its identity.toml may be corrupt: save its \
             records with `anabranch backup salvage`"
        }
    }
}

/// Records the node's current details, retrying until the catalog responds.
///
/// # Errors
/// [`NotAMember`] if the catalog rejects the node.
pub fn announce<'a>(
    metadata: &'a dyn MetadataNode,
    update: UpdateNode,
    zone: Zone,
    env: &'a Env,
) -> BoxFuture<'a, Result<(), NotAMember>> {
    Box::pin(async move {
        loop {
            match update_catalog(metadata, &update, &zone).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(rejection)) => return Err(NotAMember(rejection)),
                Err(error) => tracing::info!(%error, "cannot report this node to the catalog yet; will retry"),
            }
            env.sleep(RETRY_EVERY).await;
        }
    })
}

/// Records the node's roles and name. Retries until the catalog responds.
pub fn announce_label(metadata: MetadataRouter, label: LabelNode, env: Env) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            match propose(&metadata, &label).await {
                Ok(Ok(_)) => return,
                // `announce` stops a node that is not a member.
                Ok(Err(rejection)) => return tracing::info!(%rejection, "the catalog rejected this node's roles"),
                Err(error) => tracing::debug!(%error, "cannot report this node's roles yet; will retry"),
            }
            env.sleep(RETRY_EVERY).await;
        }
    })
}

/// Starts a task that records whether the node enforces the shard limits, whenever the catalog differs.
///
/// If the node `is_alone`, the first attempt ends before this returns, so that it decides the placement of the streams
/// that the node creates next. In a larger cluster the attempt may have to wait for a majority.
pub async fn announce_limits(
    metadata: impl MetadataNode + 'static,
    command: SetNodeLimits,
    view: ViewWatch,
    is_alone: bool,
    env: &Env,
) {
    if is_alone && differs(&command, &view.load()) {
        propose_limits(&metadata, &command).await;
    }
    env.tasks.spawn_until_stopped(
        "announce-limits",
        OnFailure::ShutDown,
        keep_limits(metadata, command, view, env.clone()),
    );
}

async fn keep_limits(metadata: impl MetadataNode, command: SetNodeLimits, view: ViewWatch, env: Env) {
    loop {
        view.wait(|view| differs(&command, view)).await;
        propose_limits(&metadata, &command).await;
        env.sleep(RETRY_EVERY).await;
    }
}

fn differs(command: &SetNodeLimits, view: &ClusterView) -> bool {
    view.map.node(command.node).is_some() && view.map.node_limits(command.node) != command.limits
}

async fn propose_limits(metadata: &dyn MetadataNode, command: &SetNodeLimits) {
    let outcome = propose(metadata, command).await;
    tracing::debug!(limits = ?command.limits, ?outcome, "reported whether this node enforces the shard limits");
}

async fn update_catalog(
    metadata: &dyn MetadataNode,
    update: &UpdateNode,
    zone: &Zone,
) -> Result<Result<(), UpdateNodeError>, NodeError> {
    if let Err(rejection) = propose(metadata, update).await? {
        return Ok(Err(rejection));
    }
    let UpdateNode { node, incarnation, .. } = *update;
    // A leader of the first release may reject this. It is retried at the next start.
    match propose(metadata, &DescribeNode { node, incarnation, zone: zone.clone() }).await {
        Ok(Ok(_)) => {}
        Ok(Err(rejection)) => tracing::info!(%rejection, "the catalog rejected this node's zone"),
        Err(NodeError::Unavailable(cause)) => {
            tracing::info!(reason = cause.to_string(), "the catalog rejected this node's zone");
        }
        Err(error) => return Err(error),
    }
    Ok(Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::NodeId;

    #[test]
    fn a_rejected_node_is_advised_to_keep_its_directory() {
        let result = |rejection| NotAMember(rejection).to_string();
        let too_old = result(UpdateNodeError::FeatureLevel { cluster: 8, node: 7 });
        assert!(
            too_old.ends_with("supports only 7. Keep its data directory and start it with a newer version"),
            "{too_old}"
        );
        let unknown = result(UpdateNodeError::Unknown { node: NodeId(4) });
        assert!(unknown.contains("node 4 is not a member. Keep its data directory"), "{unknown}");
        assert!(unknown.contains("start it with an empty one to join as a new node"), "{unknown}");
    }
}
