//! Reports a node's addresses, feature level, zone, roles and name to the catalog at every start.

use anabranch_catalog::{CommandKind, DescribeNode, LabelNode, UpdateNode, UpdateNodeError, Zone};
use anabranch_cluster::{MetadataNode, NodeError, ViewWatch, propose};
use anabranch_runtime::Env;
use futures::future::BoxFuture;
use std::time::Duration;

/// Pause between attempts. The catalog may lack a majority for a while.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The catalog does not accept this node as a member, so the node must stop.
#[derive(Debug, thiserror::Error)]
#[error("the cluster rejected this node: {}. {}", .0, advice(.0))]
pub struct NotAMember(UpdateNodeError);

/// The remedy for the operator. It never suggests discarding a directory that the cluster still knows.
fn advice(rejection: &UpdateNodeError) -> &'static str {
    match rejection {
        UpdateNodeError::FeatureLevel { .. } => "Keep its data directory and start it with a newer version",
        UpdateNodeError::NotBootstrapped | UpdateNodeError::Unknown { .. } | UpdateNodeError::Incarnation { .. } => {
            "Start it with an empty data directory to join as a new node"
        }
    }
}

/// Records the node's current details, retrying until the catalog responds or the node stops.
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
        let stopping = env.tasks.stopping();
        loop {
            let result = tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                result = update_catalog(metadata, &update, &zone) => result,
            };
            match result {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(rejection)) => return Err(NotAMember(rejection)),
                Err(error) => tracing::info!(%error, "cannot report this node to the catalog yet; will retry"),
            }
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                () = env.sleep(RETRY_EVERY) => {}
            }
        }
    })
}

/// Records the node's roles and name, as soon as every node supports them. Retries until the catalog responds.
pub fn announce_label<'a>(
    metadata: &'a dyn MetadataNode,
    label: &'a LabelNode,
    view: &'a ViewWatch,
    env: &'a Env,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        view.wait(|view| view.feature_level >= CommandKind::LabelNode.level()).await;
        loop {
            match propose(metadata, label).await {
                Ok(Ok(_)) => return,
                // `announce` stops a node that is not a member.
                Ok(Err(rejection)) => return tracing::info!(%rejection, "the catalog rejected this node's roles"),
                Err(error) => tracing::debug!(%error, "cannot report this node's roles yet; will retry"),
            }
            env.sleep(RETRY_EVERY).await;
        }
    })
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
    // A cluster at an older feature level rejects this. It is retried at the next start.
    match propose(metadata, &DescribeNode { node, incarnation, zone: zone.clone() }).await {
        Ok(Ok(_)) => {}
        Ok(Err(rejection)) => tracing::info!(%rejection, "the catalog rejected this node's zone"),
        Err(NodeError::Unavailable { reason }) => tracing::info!(reason, "the catalog rejected this node's zone"),
        Err(error) => return Err(error),
    }
    Ok(Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::NodeId;

    #[test]
    fn a_node_that_is_too_old_is_advised_to_keep_its_directory() {
        let result = |rejection| NotAMember(rejection).to_string();
        let too_old = result(UpdateNodeError::FeatureLevel { cluster: 8, node: 7 });
        assert!(
            too_old.ends_with("supports only 7. Keep its data directory and start it with a newer version"),
            "{too_old}"
        );
        let unknown = result(UpdateNodeError::Unknown { node: NodeId(4) });
        assert!(
            unknown.ends_with("node 4 is not a member. Start it with an empty data directory to join as a new node"),
            "{unknown}"
        );
    }
}
