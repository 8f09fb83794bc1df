//! The node's peer network: its listener, its connections to other nodes, and the services that it offers them.

use super::error::StartError;
use super::second_cluster::MemberCalls;
use crate::config::{NodeConfig, PeerSecret};
use crate::data_dir::{DataDir, EmptyDir, Identity};
use anabranch_cluster::{
    JoinNode, JoinReply, JoinRequest, KnownPeers, NodeError, NodeIdentity, PeerAddress, PeerLinks, PeerOptions,
    PeerServer, PeerServices, Peers, Role, ViewWatch,
};
use anabranch_runtime::{Env, MemoryBudget, OnFailure, TaskGroup};
use anabranch_types::NodeId;
use futures::future::{BoxFuture, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long in-flight peer RPCs may take at shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the options for peer connections.
pub(super) fn peer_options(config: &NodeConfig) -> PeerOptions {
    let secret = config.secret.as_ref().map(PeerSecret::shared);
    PeerOptions { secret, ..PeerOptions::default() }
}

/// The outgoing links to peers and the services offered to them.
pub(super) struct PeerNet {
    pub links: PeerLinks,
    pub served: PeerServices,
    pub options: PeerOptions,
    pub known: Arc<KnownPeers>,
    tasks: TaskGroup,
}

impl PeerNet {
    /// Starts the peer server if there is a listener. Each role is served once it has started.
    pub fn start(
        config: &NodeConfig,
        directory: &DataDir,
        (listener, memory): (Option<TcpListener>, MemoryBudget),
        view: ViewWatch,
        env: &Env,
    ) -> Self {
        let env = env.in_group("peers");
        let Identity { cluster, node, incarnation, .. } = *directory.identity();
        let this = NodeIdentity { cluster, node, incarnation };
        let bound = listener.as_ref().and_then(|listener| listener.local_addr().ok());
        let listens_at = bound.map(|bound| config.advertised_peer(bound)).unwrap_or_default();
        let options = PeerOptions { listens_at, memory, ..peer_options(config) };
        let served = PeerServices::default();
        let known = Arc::new(KnownPeers::new(view.clone()));
        let peers: Arc<dyn Peers> = Arc::clone(&known) as _;
        if let Some(listener) = listener {
            let server = PeerServer::new(this, served.clone(), Arc::clone(&peers), options.clone(), env.clone());
            env.tasks.spawn("peer_listener", OnFailure::ShutDown, Arc::new(server).serve(listener));
        }
        let links = PeerLinks::new(this, peers, options.clone(), env.clone());
        if bound.is_some() {
            env.tasks.spawn("introductions", OnFailure::Log, links.clone().introduce_to_members(view));
        }
        PeerNet { links, served, options, known, tasks: env.tasks }
    }

    /// Closes all peer connections.
    pub async fn close(self) {
        if let Err(left) = self.tasks.shutdown(CLOSE_TIMEOUT).await {
            tracing::debug!(%left, "cancelled in-flight peer RPCs");
        }
    }
}

/// Responds to join requests with `NoCluster` while this node has no cluster. Runs until `env` stops.
pub(crate) fn serve_without_cluster(
    config: &NodeConfig,
    directory: &EmptyDir,
    listener: TcpListener,
    member_calls: MemberCalls,
    env: &Env,
) -> Result<(), StartError> {
    let incarnation = directory.incarnation(&*env.random)?;
    let no_cluster: Arc<dyn JoinNode> = Arc::new(NoCluster);
    let served = PeerServices { joining: Role::of(no_cluster), ..PeerServices::default() };
    let this = NodeIdentity::joining(incarnation);
    let server = PeerServer::new(this, served, Arc::new(member_calls), peer_options(config), env.clone());
    env.tasks.spawn("peer_listener", OnFailure::ShutDown, Arc::new(server).serve(listener));
    Ok(())
}

/// The peer services of a node without a cluster.
struct NoCluster;

impl JoinNode for NoCluster {
    fn join(&self, _: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>> {
        Box::pin(ready(Ok(JoinReply::NoCluster)))
    }
}

impl Peers for MemberCalls {
    fn peer(&self, _: NodeId) -> Option<PeerAddress> {
        None
    }

    fn may_be_new(&self, _: NodeId) -> bool {
        false
    }

    fn record_foreign_call(&self, origin: IpAddr) {
        self.record(origin);
    }
}
