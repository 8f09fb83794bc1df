//! Gets a cluster for an empty data directory, by bootstrapping or joining (D14). Also sends a member's current
//! addresses to its configured peers.

use super::error::StartError;
use crate::config::{ClusterStart, HostPort, NodeConfig};
use crate::data_dir::{DataDir, EmptyDir, Identity};
use crate::listeners::Bound;
use crate::node::peers::PeerTransport;
use anabranch_catalog::NodeAddresses;
use anabranch_cluster::{ClusterView, JoinReply, JoinRequest, NodeIdentity, PeerOptions, ViewWatch, Welcome, join};
use anabranch_runtime::{Backoff, BackoffLimits, Env, OnFailure};
use std::time::Duration;

/// The timeout for one join request. The member forwards it to the catalog, which may have to elect a leader.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff between rounds of join requests.
const JOIN_BACKOFF: BackoffLimits =
    BackoffLimits { first: Duration::from_millis(100), longest: Duration::from_secs(2), waits_max: None };
/// How long to wait for the catalog to show this node's addresses before sending them again.
const ADVERTISE_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Gives the directory an identity. Retries indefinitely, so drop the future to cancel it.
///
/// # Errors
/// [`StartError`] if neither bootstrap nor join is configured, or the cluster rejects the node.
pub(crate) async fn join_or_bootstrap(
    config: &NodeConfig,
    directory: EmptyDir,
    bound: Bound,
    transport: &PeerTransport,
    env: &Env,
) -> Result<DataDir, StartError> {
    let random = &*env.random;
    match &config.cluster {
        ClusterStart::Alone | ClusterStart::Bootstrap => Ok(directory.bootstrap(random)?),
        ClusterStart::Existing => Err(StartError::NoCluster { dir: directory.path().to_owned() }),
        ClusterStart::Join(members) => {
            let client = JoinClient::new(config, &directory, bound, transport, env)?;
            let welcome = client.join_any(members, |_| false).await?;
            client.assign_identity(directory, welcome)
        }
        ClusterStart::Static { own, nodes } => {
            let client = JoinClient::new(config, &directory, bound, transport, env)?;
            let is_lowest = nodes.iter().all(|node| *own <= node.id);
            let others = configured_members(&config.cluster);
            // Check with the others first: the cluster may already exist, and this directory may be a replacement.
            let welcome = client.join_any(&others, |none_has_a_cluster| is_lowest && none_has_a_cluster).await?;
            client.assign_identity(directory, welcome)
        }
    }
}

/// Sends join requests.
struct JoinClient<'a> {
    request: JoinRequest,
    options: PeerOptions,
    env: &'a Env,
}

impl<'a> JoinClient<'a> {
    fn new(
        config: &NodeConfig,
        directory: &EmptyDir,
        bound: Bound,
        transport: &PeerTransport,
        env: &'a Env,
    ) -> Result<Self, StartError> {
        let caller = NodeIdentity::joining(directory.incarnation(&*env.random)?);
        let addresses = addresses(config, bound)?;
        let request = JoinRequest { caller, addresses, feature_level: config.feature_level, roles: config.roles };
        Ok(JoinClient { request, options: transport.options(), env })
    }

    /// Tries the members in turn until one accepts. After each round, `give_up` is called with whether all of them
    /// reported having no cluster. Returns `None` if it returns true.
    async fn join_any(
        &self,
        members: &[HostPort],
        give_up: impl Fn(bool) -> bool,
    ) -> Result<Option<Welcome>, StartError> {
        let mut backoff = Backoff::new(JOIN_BACKOFF);
        loop {
            let mut without_cluster = 0;
            for member in members {
                let options = self.options.clone();
                let reply = join(member.as_str(), &self.request, options, self.env, JOIN_TIMEOUT).await;
                match reply {
                    Ok(JoinReply::Welcome(welcome)) => return Ok(Some(welcome)),
                    Ok(JoinReply::NoCluster) => without_cluster += 1,
                    Ok(JoinReply::Rejected { reason }) => return Err(StartError::Rejected { reason }),
                    Err(error) => {
                        tracing::info!(%error, "a cluster member is unreachable or lacks a majority; retrying")
                    }
                }
            }
            if give_up(without_cluster == members.len()) {
                return Ok(None);
            }
            tracing::info!(contacted = members.len(), without_cluster, "still trying to join the cluster");
            self.env.sleep(backoff.next_wait(&*self.env.random).unwrap_or(JOIN_BACKOFF.longest)).await;
        }
    }

    /// Stores the identity from `welcome`, or bootstraps a cluster if there is none.
    fn assign_identity(&self, directory: EmptyDir, welcome: Option<Welcome>) -> Result<DataDir, StartError> {
        let Some(Welcome { cluster, node, metadata_replica }) = welcome else {
            return Ok(directory.bootstrap(&*self.env.random)?);
        };
        tracing::info!(%cluster, %node, "joined the cluster");
        let incarnation = self.request.caller.incarnation;
        Ok(directory.assign_identity(Identity { cluster, node, incarnation, metadata_replica })?)
    }
}

/// Sends this node's addresses to the configured members at every start, until its own catalog shows them. If all nodes
/// changed address, their catalogs are stale and no leader could be elected to update them.
pub(super) fn advertise_addresses(
    config: &NodeConfig,
    identity: &Identity,
    bound: Bound,
    view: &ViewWatch,
    options: &PeerOptions,
    env: &Env,
) -> Result<(), StartError> {
    let Identity { cluster, node, incarnation, .. } = *identity;
    let caller = NodeIdentity { cluster, node, incarnation };
    let addresses = addresses(config, bound)?;
    let request = JoinRequest { caller, addresses, feature_level: config.feature_level, roles: config.roles };
    for member in configured_members(&config.cluster) {
        let task = advertise_to(member, request.clone(), options.clone(), view.clone(), env.clone());
        env.tasks.spawn_until_stopped("advertise-addresses", OnFailure::Log, task);
    }
    Ok(())
}

/// Sends the addresses to one member, which forwards them to the catalog.
async fn advertise_to(member: HostPort, request: JoinRequest, options: PeerOptions, view: ViewWatch, env: Env) {
    let node = request.caller.node;
    let is_known = |view: &ClusterView| view.map.node(node).is_some_and(|own| own.addresses == request.addresses);
    loop {
        match join(member.as_str(), &request, options.clone(), &env, JOIN_TIMEOUT).await {
            Ok(JoinReply::Welcome(_) | JoinReply::NoCluster) => {}
            Ok(JoinReply::Rejected { reason }) => {
                tracing::warn!(%member, reason, "a cluster member rejected this node")
            }
            Err(error) => tracing::info!(%error, "no response from a cluster member; retrying"),
        }
        if view.wait_within(ADVERTISE_RETRY_INTERVAL, is_known).await.is_some() {
            return;
        }
    }
}

/// Returns the members in the configuration, without this node if it can be identified.
pub(super) fn configured_members(cluster: &ClusterStart) -> Vec<HostPort> {
    match cluster {
        ClusterStart::Join(members) => members.clone(),
        ClusterStart::Static { own, nodes } => {
            nodes.iter().filter(|node| node.id != *own).map(|node| node.peer.clone()).collect()
        }
        ClusterStart::Alone | ClusterStart::Bootstrap | ClusterStart::Existing => Vec::new(),
    }
}

/// Returns the addresses at which clients and peers reach this node.
pub(super) fn addresses(config: &NodeConfig, bound: Bound) -> Result<NodeAddresses, StartError> {
    let peer = bound.peer.map(|address| config.advertised_peer(address)).unwrap_or_default();
    Ok(NodeAddresses::new(&peer, &bound.plain.to_string())?)
}
