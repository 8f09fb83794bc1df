//! Tells the catalog, at each start of a node, where it listens and what its build understands.

use anabranch_catalog::{DescribeNode, UpdateNode, UpdateNodeError, Zone};
use anabranch_cluster::{MetadataNode, NodeError, propose};
use anabranch_runtime::Env;
use std::time::Duration;

/// How long to wait before the catalog is told again: it may have no majority for a while.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The node is no member of its cluster, or not the one that the cluster knows: it must stop.
#[derive(Debug, thiserror::Error)]
#[error("the cluster does not take this node: {}. {}", .0, advice(.0))]
pub struct NotAMember(UpdateNodeError);

/// What to do. No directory is given up that the cluster knows.
fn advice(rejection: &UpdateNodeError) -> &'static str {
    match rejection {
        UpdateNodeError::FeatureLevel { .. } => "Keep its directory, and start it with the newer program",
        UpdateNodeError::NotBootstrapped | UpdateNodeError::Unknown { .. } | UpdateNodeError::Incarnation { .. } => {
            "Give it an empty directory to join as a new one"
        }
    }
}

/// Records the node as it is now; asks until the catalog has answered or the node stops.
///
/// # Errors
/// [`NotAMember`] when the catalog refuses it.
pub async fn announce(
    metadata: &dyn MetadataNode,
    update: UpdateNode,
    zone: Zone,
    env: &Env,
) -> Result<(), NotAMember> {
    let stopping = env.tasks.stopping();
    loop {
        let result = tokio::select! {
            () = stopping.cancelled() => return Ok(()),
            result = update_catalog(metadata, &update, &zone) => result,
        };
        match result {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(rejection)) => return Err(NotAMember(rejection)),
            Err(error) => tracing::info!(%error, "the catalog is not told of this node yet"),
        }
        tokio::select! {
            () = stopping.cancelled() => return Ok(()),
            () = env.sleep(RETRY_EVERY) => {}
        }
    }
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
    // Of a cluster at an older feature level: this is asked again at the next start.
    match propose(metadata, &DescribeNode { node, incarnation, zone: zone.clone() }).await {
        Ok(Ok(_)) => {}
        Ok(Err(rejection)) => tracing::info!(%rejection, "the catalog does not take this node's zone"),
        Err(NodeError::Unavailable { reason }) => tracing::info!(reason, "the catalog does not take this node's zone"),
        Err(error) => return Err(error),
    }
    Ok(Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::NodeId;

    #[test]
    fn a_node_whose_program_is_too_old_is_told_to_keep_its_directory() {
        let result = |rejection| NotAMember(rejection).to_string();
        let too_old = result(UpdateNodeError::FeatureLevel { cluster: 8, node: 7 });
        assert!(
            too_old.ends_with("understands 7. Keep its directory, and start it with the newer program"),
            "{too_old}"
        );
        let unknown = result(UpdateNodeError::Unknown { node: NodeId(4) });
        assert!(
            unknown.ends_with("node 4 is not a member. Give it an empty directory to join as a new one"),
            "{unknown}"
        );
    }
}
