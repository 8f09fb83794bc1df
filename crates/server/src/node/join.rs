//! How a directory that belongs to no cluster comes to one (D14): it founds one where that was asked
//! for, or asks the members that it was told of. A node tells them where it is.

use super::error::StartError;
use crate::config::{ClusterStart, HostPort, NodeConfig};
use crate::data_dir::{DataDir, EmptyDir, Identity};
use crate::listeners::Bound;
use crate::node::peers::peer_options;
use anabranch_catalog::NodeAddresses;
use anabranch_cluster::{ClusterView, JoinReply, JoinRequest, NodeIdentity, PeerOptions, ViewWatch, Welcome, join};
use anabranch_runtime::{Backoff, BackoffLimits, Env, OnFailure};
use std::time::Duration;

/// How long one member may take to answer: it asks the catalog, which may elect a leader meanwhile.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Waits between two rounds of asking.
const JOIN_BACKOFF: BackoffLimits =
    BackoffLimits { first: Duration::from_millis(100), longest: Duration::from_secs(2), waits_max: None };
/// Until members are told once more where a node is that the catalog knows elsewhere.
const ADVERTISE_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Makes the directory a node's. Asks until it is answered; to be dropped when the node is told to stop.
///
/// # Errors
/// [`StartError`] when nobody asked for a cluster, or the cluster refuses the directory.
pub(crate) async fn join_or_bootstrap(
    config: &NodeConfig,
    directory: EmptyDir,
    bound: Bound,
    env: &Env,
) -> Result<DataDir, StartError> {
    let random = &*env.random;
    match &config.cluster {
        ClusterStart::Alone | ClusterStart::Bootstrap => Ok(directory.bootstrap(random)?),
        ClusterStart::Existing => Err(StartError::NoCluster { dir: directory.path().to_owned() }),
        ClusterStart::Join(members) => {
            let client = JoinClient::new(config, &directory, bound, env)?;
            let welcome = client.join_any(members, |_| false).await?;
            client.assign_identity(directory, welcome)
        }
        ClusterStart::Static { own, nodes } => {
            let client = JoinClient::new(config, &directory, bound, env)?;
            let is_lowest = nodes.iter().all(|node| *own <= node.id);
            let others = configured_members(&config.cluster);
            // The others may have founded it long ago, and this directory be a new one.
            let welcome = client.join_any(&others, |none_has_a_cluster| is_lowest && none_has_a_cluster).await?;
            client.assign_identity(directory, welcome)
        }
    }
}

/// What is asked, and how.
struct JoinClient<'a> {
    request: JoinRequest,
    options: PeerOptions,
    env: &'a Env,
}

impl<'a> JoinClient<'a> {
    fn new(config: &NodeConfig, directory: &EmptyDir, bound: Bound, env: &'a Env) -> Result<Self, StartError> {
        let caller = NodeIdentity::joining(directory.incarnation(&*env.random)?);
        let addresses = addresses(config, bound)?;
        let request = JoinRequest { caller, addresses, feature_level: config.feature_level };
        Ok(JoinClient { request, options: peer_options(config), env })
    }

    /// Asks the members in turn until one has answered; none when `give_up` says so to a round in
    /// which all of them (or not all) have said that they have no cluster.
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
                    Ok(JoinReply::Refused { reason }) => return Err(StartError::Rejected { reason }),
                    Err(error) => tracing::info!(%error, "no answer yet from a member of the cluster"),
                }
            }
            if give_up(without_cluster == members.len()) {
                return Ok(None);
            }
            tracing::info!(asked = members.len(), without_cluster, "asking to join goes on");
            self.env.sleep(backoff.next_wait(&*self.env.random).unwrap_or(JOIN_BACKOFF.longest)).await;
        }
    }

    /// Founds a cluster where nobody has one.
    fn assign_identity(&self, directory: EmptyDir, welcome: Option<Welcome>) -> Result<DataDir, StartError> {
        let Some(Welcome { cluster, node, metadata_replica }) = welcome else {
            return Ok(directory.bootstrap(&*self.env.random)?);
        };
        tracing::info!(%cluster, %node, "joined the cluster");
        let incarnation = self.request.caller.incarnation;
        Ok(directory.assign_identity(Identity { cluster, node, incarnation, metadata_replica })?)
    }
}

/// Tells the configured members where this node is: at every start, and until its own view of the catalog says the
/// same. Where all have moved, their catalogs lead nowhere, and have no leader that could record more.
pub(super) fn advertise_addresses(
    config: &NodeConfig,
    identity: &Identity,
    bound: Bound,
    view: &ViewWatch,
    options: &PeerOptions,
    env: &Env,
) -> Result<(), StartError> {
    let Identity { cluster, node, incarnation, .. } = *identity;
    let (caller, addresses) = (NodeIdentity { cluster, node, incarnation }, addresses(config, bound)?);
    let request = JoinRequest { caller, addresses, feature_level: config.feature_level };
    for member in configured_members(&config.cluster) {
        let (request, options) = (request.clone(), options.clone());
        let (view, task_env, stopping) = (view.clone(), env.clone(), env.tasks.stopping());
        env.tasks.spawn("whereabouts", OnFailure::Log, async move {
            tokio::select! {
                () = stopping.cancelled() => {}
                () = advertise_to(&member, &request, options, &view, &task_env) => {}
            }
        });
    }
    Ok(())
}

/// Tells one member, which passes it on to the catalog.
async fn advertise_to(member: &HostPort, request: &JoinRequest, options: PeerOptions, view: &ViewWatch, env: &Env) {
    let node = request.caller.node;
    let is_known = |view: &ClusterView| view.map.node(node).is_some_and(|own| own.addresses == request.addresses);
    loop {
        match join(member.as_str(), request, options.clone(), env, JOIN_TIMEOUT).await {
            Ok(JoinReply::Welcome(_) | JoinReply::NoCluster) => {}
            Ok(JoinReply::Refused { reason }) => tracing::warn!(%member, reason, "this node is not taken"),
            Err(error) => tracing::info!(%error, "no answer yet from a member of the cluster"),
        }
        if view.wait_within(ADVERTISE_RETRY_INTERVAL, is_known).await.is_some() {
            return;
        }
    }
}

/// The members that the configuration names, but for this node where it knows which one it is.
fn configured_members(cluster: &ClusterStart) -> Vec<HostPort> {
    match cluster {
        ClusterStart::Join(members) => members.clone(),
        ClusterStart::Static { own, nodes } => {
            nodes.iter().filter(|node| node.id != *own).map(|node| node.peer.clone()).collect()
        }
        ClusterStart::Alone | ClusterStart::Bootstrap | ClusterStart::Existing => Vec::new(),
    }
}

/// Where clients and other nodes reach this one.
pub(super) fn addresses(config: &NodeConfig, bound: Bound) -> Result<NodeAddresses, StartError> {
    let peer = bound.peer.map(|address| config.advertised_peer(address)).unwrap_or_default();
    Ok(NodeAddresses::new(&peer, &bound.plain.to_string())?)
}
