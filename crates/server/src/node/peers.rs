//! The node's peer network: its listener, its connections to other nodes, and the services that it offers them.

use super::error::StartError;
use super::peer_tls::{PeerPort, PeerTls};
use super::second_cluster::MemberCalls;
use crate::config::{NodeConfig, PeerSecret};
use crate::data_dir::{DataDir, EmptyDir, Identity};
use crate::listeners::Bound;
use anabranch_cluster::{
    Epochs, JoinNode, JoinReply, JoinRequest, KnownPeers, NodeError, NodeIdentity, PeerAddress, PeerLinks, PeerOptions,
    PeerServer, PeerServices, Peers, Role, ViewWatch,
};
use anabranch_memory::MemoryBudget;
use anabranch_operations::PeerHealth;
use anabranch_runtime::{Env, OnFailure, TaskGroup};
use anabranch_types::NodeId;
use anabranch_types::{Monotonic, Timestamp};
use futures::future::{BoxFuture, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long in-flight peer RPCs may take at shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How this process connects to other nodes, before and after it has joined a cluster. Clones share it.
#[derive(Clone)]
pub(crate) struct PeerTransport {
    options: PeerOptions,
    tls: Option<PeerTls>,
}

impl PeerHealth for PeerTransport {
    fn certificate_expiry(&self) -> Option<Timestamp> {
        self.tls.as_ref()?.expiry()
    }

    fn address(&self) -> &str {
        &self.options.listens_at
    }

    fn dns_fault(&self, now: Monotonic) -> Option<String> {
        self.options.names.fault(now)
    }
}

impl PeerTransport {
    /// Loads the TLS files, if there are any, and reloads them until `env` stops.
    ///
    /// # Errors
    /// [`StartError::PeerTls`] if they are invalid.
    pub(super) fn open(config: &NodeConfig, bound: Bound, env: &Env) -> Result<Self, StartError> {
        let listens_at = bound.peer.map(|bound| config.advertised_peer(bound)).unwrap_or_default();
        let has_peers = config.secret.is_some() && bound.peer.is_some();
        let tls = has_peers.then(|| PeerTls::open(config, listens_at.clone(), env));
        let tls = tls.transpose().map_err(StartError::PeerTls)?;
        let secret = config.secret.as_ref().map(PeerSecret::shared);
        let mut options = PeerOptions { secret, listens_at, ..PeerOptions::default() };
        if let Some(tls) = &tls {
            options.network = Arc::new(tls.clone());
        }
        Ok(PeerTransport { options, tls })
    }

    /// The options for one identity of this node. The removal of an earlier identity does not apply to it.
    pub(super) fn options(&self) -> PeerOptions {
        PeerOptions { removed: Arc::default(), vitals: Arc::default(), ..self.options.clone() }
    }

    /// The cluster's feature level decides whether plaintext is allowed.
    pub(super) fn follow_level(&self, view: ViewWatch) {
        if let Some(tls) = &self.tls {
            tls.follow_level(view);
        }
    }

    /// Sets the epochs of the data directory, once it has its final identity.
    pub(super) fn set_epochs(&mut self, epochs: Arc<Epochs>) {
        epochs.pause_during(self.options.hold.clone());
        self.options.epochs = Some(epochs);
    }

    /// Runs `server` on `listener` until `env` stops.
    fn serve(&self, server: PeerServer, listener: TcpListener, env: &Env) {
        let port = PeerPort { listener, tls: self.tls.clone() };
        env.tasks.spawn("peer_listener", OnFailure::ShutDown, Arc::new(server).serve(port));
    }
}

/// The outgoing links to peers and the services offered to them.
#[derive(Clone)]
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
        transport: &PeerTransport,
        directory: &DataDir,
        listener: Option<TcpListener>,
        memory: MemoryBudget,
        view: ViewWatch,
        env: &Env,
    ) -> Self {
        let env = env.in_group("peers");
        let Identity { cluster, node, incarnation, .. } = *directory.identity();
        let this = NodeIdentity { cluster, node, incarnation };
        let options = PeerOptions { memory, ..transport.options() };
        let served = PeerServices::default();
        let known = Arc::new(KnownPeers::new(view.clone()));
        let peers: Arc<dyn Peers> = Arc::clone(&known) as _;

        if let Some(listener) = listener {
            let server = PeerServer::new(this, served.clone(), Arc::clone(&peers), options.clone(), env.clone());
            transport.serve(server, listener, &env);
        }

        let links = PeerLinks::new(this, peers, options.clone(), env.clone());
        if !options.listens_at.is_empty() {
            env.tasks.spawn_until_stopped("introductions", OnFailure::Log, links.clone().introduce_to_members(view));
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
    transport: &PeerTransport,
    directory: &EmptyDir,
    listener: TcpListener,
    member_calls: MemberCalls,
    env: &Env,
) -> Result<(), StartError> {
    let incarnation = directory.incarnation(&*env.random)?;
    let no_cluster: Arc<dyn JoinNode> = Arc::new(NoCluster);
    let served = PeerServices { joining: Role::of(no_cluster), ..PeerServices::default() };
    let this = NodeIdentity::joining(incarnation);
    let server = PeerServer::new(this, served, Arc::new(member_calls), transport.options(), env.clone());
    transport.serve(server, listener, env);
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
