//! Marks the node as not ready when it leaves the cluster, and while its peers reject its secret.

use super::error::StartError;
use super::peers::PeerNet;
use super::roles::Roles;
use crate::config::NodeConfig;
use crate::data_dir::DataDir;
use anabranch_backup::REMOVED_FILE;
use anabranch_catalog::NodeState;
use anabranch_cluster::{MetadataNode, MetadataRouter, PeerLinks, RejectedField, Rejection, ViewWatch};
use anabranch_operations::Health;
use anabranch_runtime::{Env, OnFailure, TaskGroup, blocking, durable};
use anabranch_types::NodeId;
use std::path::PathBuf;
use std::time::Duration;

/// How often to contact the peers. A removed node is not notified, so an idle one would otherwise never find out.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long startup waits for the first check. The peers may be down.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Call it before any replica starts. Nodes that a recovery has given up would otherwise form a majority whenever no
/// member responds.
pub(super) fn recall_removal(directory: &DataDir, net: &PeerNet) {
    if directory.path().join(REMOVED_FILE).exists() {
        let text = format!("node {} was removed from the cluster before this start", directory.identity().node);
        drop(net.options.removed.set(Rejection { field: RejectedField::Removed, text }));
        net.served.replicas.close();
    }
}

async fn store_removal(file: PathBuf) {
    if !file.exists()
        && let Ok(Err(error)) = blocking(move || durable::replace(&file, &[])).await
    {
        tracing::error!(%error, "cannot record this node's removal: do not start it again on this data directory");
    }
}

/// Watches until the node stops or is removed from the cluster. A removed node stops `calls`, which closes its client
/// connections.
///
/// It also exits if its supervisor should start it as a new node: a gateway always, and a node that may rejoin if it was
/// removed before this start. One that was decommissioned just now comes back only on request.
pub(super) fn watch(roles: &Roles, config: &NodeConfig, directory: &DataDir, health: &Health, calls: TaskGroup) {
    let Roles { identity, view, net, metadata, env, .. } = roles.clone();
    let PeerNet { links, options, served, .. } = net;
    let health = health.clone();
    let removed_file = directory.path().join(REMOVED_FILE);
    let is_gateway = config.roles.is_gateway_only();
    let may_rejoin = config.rejoin_when_removed;
    if may_rejoin {
        let exit = exit_on_request(identity.node, view.clone(), health.clone());
        env.tasks.spawn_until_stopped("rejoin", OnFailure::ShutDown, exit);
    }

    roles.env.tasks.spawn_until_stopped("membership-watch", OnFailure::ShutDown, async move {
        let mut was_member = false;
        tokio::select! {
            () = poll_peers(&links, &metadata, &health, &mut was_member, &env) => {}
            () = announce_departure(identity.node, &view, &health) => {}
            rejection = options.removed.wait() => {
                calls.stopping().cancel();
                if rejection.field == RejectedField::Removed {
                    served.replicas.close();
                    store_removal(removed_file).await;
                }
                if is_gateway || may_rejoin && !was_member {
                    return Err(StartError::Rejected { reason: format!("{rejection}: start it again to rejoin") });
                }
                health.set_removed();
                health.unready("cluster", format!("this node was removed from the cluster: {rejection}"));
                tracing::error!(
                    %rejection,
                    "this node was removed from the cluster: stop it. It can join as a new node with an empty data directory"
                );
            }
        }
        Ok(())
    });
}

/// Fails once a cancelled scale-in wants this node back. The next start checks that the cluster has removed it.
async fn exit_on_request(node: NodeId, view: ViewWatch, health: Health) -> Result<(), StartError> {
    loop {
        health.rejoin_requests.notified().await;
        // The view of a removed node keeps its last state.
        let view = view.load();
        let restarts = match view.map.node(node).map(|own| own.state) {
            Some(NodeState::ScalingIn { .. }) => true,
            // An operator's decommission is final.
            Some(NodeState::Decommissioning) => false,
            _ => health.is_removed(),
        };
        if restarts {
            return Err(StartError::Rejected { reason: format!("node {node} was removed: start it again to rejoin") });
        }
    }
}

/// Turns load balancers away shortly before the removal, while the node can still serve.
async fn announce_departure(node: NodeId, view: &ViewWatch, health: &Health) {
    loop {
        view.wait(|view| view.map.is_about_to_leave(node)).await;
        health.unready("decommission", "this node is about to leave the cluster");
        // An observer counts as a possible voter during its removal, so only a cancellation ends the notice.
        view.wait(|view| view.map.node(node).is_some_and(|own| own.state.keeps_replicas())).await;
        health.ready("decommission");
    }
}

async fn poll_peers(links: &PeerLinks, metadata: &MetadataRouter, health: &Health, was_member: &mut bool, env: &Env) {
    loop {
        env.sleep(POLL_INTERVAL).await;
        let is_cut_off = metadata.version().await.is_err();
        *was_member |= !is_cut_off;
        set_readiness(is_cut_off && links.is_secret_rejected(), health);
    }
}

/// Checks the secret before the node reports ready. Otherwise a rolling restart would continue and give the next node
/// the same wrong secret.
pub(super) async fn check_secret_at_start(net: &PeerNet, metadata: &MetadataRouter, health: &Health) {
    if net.options.secret.is_some() {
        let reply = tokio::time::timeout(FIRST_CHECK_TIMEOUT, metadata.version()).await;
        set_readiness(!matches!(reply, Ok(Ok(_))) && net.links.is_secret_rejected(), health);
    }
}

/// Callers pass true only if the catalog is unreachable too: in a two-node cluster the leader keeps serving even if its
/// peer rejects its secret.
fn set_readiness(is_secret_rejected: bool, health: &Health) {
    if is_secret_rejected {
        health.unready("peers", "the other nodes reject this node's secret: restart it with the cluster's secret");
    } else {
        health.ready("peers");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_operations::Phase;

    #[test]
    fn a_node_is_not_ready_while_its_peers_reject_its_secret() {
        let health = Health::new();
        health.enter(Phase::Serving);
        set_readiness(true, &health);
        let reasons = health.is_ready().reasons;
        assert_eq!(reasons, ["peers: the other nodes reject this node's secret: restart it with the cluster's secret"]);
        set_readiness(false, &health);
        assert!(health.is_ready().ok);
    }
}
