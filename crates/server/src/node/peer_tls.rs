//! Mutual TLS between nodes, behind the cluster crate's [`PeerNetwork`] and [`PeerListener`].
//!
//! TLS encrypts the traffic and proves that a trusted CA issued the other side's certificate. The cluster secret still
//! proves which node that is. The cluster crate limits the time and the number of handshakes.

mod credentials;
mod failures;

use super::certificate_expiry;
use crate::config::{ClusterStart, NodeConfig, PeerTlsConfig, PeerTlsMode};
use crate::file_watch::{self, ChangeDetector};
use anabranch_cluster::{PeerListener, PeerNetwork, PeerStream, TcpNetwork};
use anabranch_http::TlsError;
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::Timestamp;
use arc_swap::ArcSwap;
use credentials::{Credentials, server_name};
use failures::{Direction, FailureLog, certificate_remedy};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, io};
use tokio::io::AsyncBufReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The first byte that a TLS client sends. An HTTP/2 client sends `P`. Source: RFC 8446, section 5.1.
const HANDSHAKE_RECORD: u8 = 22;
const REJECTED: &str = "other nodes will reject this node's certificate in cluster.tls";

type Secured = io::Result<Box<dyn PeerStream>>;

/// The TLS state of a node. Clones share it.
#[derive(Clone)]
pub(super) struct PeerTls {
    mode: PeerTlsMode,
    credentials: Arc<ArcSwap<Credentials>>,
    failures: Arc<FailureLog>,
}

impl PeerTls {
    /// Reads the files, and reloads them until `env` stops. `advertised` is this node's `host:port`.
    ///
    /// # Errors
    /// [`TlsError`] if a file is invalid.
    pub fn open(config: &PeerTlsConfig, advertised: String, env: &Env) -> Result<Self, TlsError> {
        let mut files = Files { config: config.clone(), advertised, seen: ChangeDetector::default() };
        let first = files.poll().expect("the first poll always loads the files")?;
        let credentials = Arc::new(ArcSwap::from_pointee(first));
        let watched = Arc::clone(&credentials);
        certificate_expiry::watch(env, "cluster.tls.certificate", move || watched.load().expiry);

        let current = Arc::clone(&credentials);
        let replace = move |loaded: Result<Credentials, TlsError>| match loaded {
            Ok(loaded) => {
                current.store(Arc::new(loaded));
                tracing::info!("reloaded the files of cluster.tls");
            }
            Err(error) => {
                tracing::error!(%error, "the new files of cluster.tls are invalid; keeping the previous ones")
            }
        };
        env.tasks.spawn("peer_tls_files", OnFailure::Log, file_watch::watch(files, Files::poll, replace, env.clone()));
        Ok(PeerTls { mode: config.mode, credentials, failures: Arc::new(FailureLog::new(Arc::clone(&env.clock))) })
    }

    /// The earliest expiry in the certificate chain that is in use.
    pub fn expiry(&self) -> Option<Timestamp> {
        self.credentials.load().expiry
    }

    async fn connect_tls(self, stream: Box<dyn PeerStream>, address: String, to: SocketAddr) -> Secured {
        let connector = TlsConnector::from(Arc::clone(&self.credentials.load().client));
        let handshake = async {
            let mut stream = connector.connect(server_name(&address), stream).await?;
            // In TLS 1.3 the server checks the client's certificate after the client has finished. Wait for its alert,
            // or for the settings that an HTTP/2 server sends first.
            stream.fill_buf().await?;
            Ok::<_, io::Error>(stream)
        };
        let result = handshake.await;
        self.failures.observe(Direction::Outgoing, to, result.as_ref().err());
        Ok(Box::new(result?))
    }

    async fn accept_any(self, stream: TcpStream, origin: SocketAddr) -> Secured {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first != [HANDSHAKE_RECORD] {
            if self.mode == PeerTlsMode::Require {
                self.failures.plaintext(origin);
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "TLS is required"));
            }
            return Ok(Box::new(stream));
        }
        let acceptor = TlsAcceptor::from(Arc::clone(&self.credentials.load().server));
        let result = acceptor.accept(stream).await;
        self.failures.observe(Direction::Incoming, origin, result.as_ref().err());
        Ok(Box::new(result?))
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerTls({:?})", self.mode)
    }
}

impl PeerNetwork for PeerTls {
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        TcpNetwork.resolve(address)
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, Secured> {
        TcpNetwork.connect(to)
    }

    fn needs_checksums(&self) -> bool {
        matches!(self.mode, PeerTlsMode::Accept)
    }

    fn secure(&self, stream: Box<dyn PeerStream>, address: &str, to: SocketAddr) -> BoxFuture<'static, Secured> {
        match self.mode {
            PeerTlsMode::Accept => TcpNetwork.secure(stream, address, to),
            PeerTlsMode::Prefer | PeerTlsMode::Require => {
                self.clone().connect_tls(stream, address.to_owned(), to).boxed()
            }
        }
    }
}

/// Loads the files as a start does. Returns a warning about a fault with which the nodes can still connect.
///
/// # Errors
/// If a file is invalid, or the nodes could not connect.
pub(super) fn check_files(config: &NodeConfig) -> anyhow::Result<Option<String>> {
    let Some(tls) = &config.peer_tls else { return Ok(None) };
    let advertised = config.peer_listen.map(|bound| config.advertised_peer(bound)).unwrap_or_default();
    let Some(error) = Credentials::load(tls, &advertised)?.rejection else { return Ok(None) };
    let problem = format!("{REJECTED}: {error}; {}", certificate_remedy(&error));

    let is_valid_at = |address: &str| Credentials::load(tls, address).is_ok_and(|loaded| loaded.rejection.is_none());
    let cuts_off_peers = match &config.cluster {
        _ if tls.mode == PeerTlsMode::Accept => false,
        // The check may stand in for the listed nodes under another host name, as the chart's hook does.
        ClusterStart::Join(nodes) => nodes.len() > 1 && !nodes.iter().any(|node| is_valid_at(node.as_str())),
        ClusterStart::Static { nodes, .. } => nodes.len() > 1,
        _ => false,
    };
    anyhow::ensure!(!cuts_off_peers, problem);
    Ok(Some(problem))
}

/// The peer port, with TLS if it is configured.
pub(super) struct PeerPort {
    pub listener: TcpListener,
    pub tls: Option<PeerTls>,
}

impl PeerListener for PeerPort {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        PeerListener::accept(&mut self.listener).await
    }

    fn secure(&self, stream: TcpStream, origin: SocketAddr) -> BoxFuture<'static, Secured> {
        match &self.tls {
            Some(tls) => tls.clone().accept_any(stream, origin).boxed(),
            None => self.listener.secure(stream, origin),
        }
    }
}

/// The three files, and their contents at the last poll.
struct Files {
    config: PeerTlsConfig,
    advertised: String,
    seen: ChangeDetector<[Option<Vec<u8>>; 3]>,
}

impl Files {
    /// Loads the files if they have changed.
    fn poll(&mut self) -> Option<Result<Credentials, TlsError>> {
        let PeerTlsConfig { certificate, key, authority, .. } = &self.config;
        let is_new = self.seen.is_new(file_watch::contents([certificate, key, authority]));
        let loaded = is_new.then(|| Credentials::load(&self.config, &self.advertised))?;
        if let Ok(Credentials { rejection: Some(error), .. }) = &loaded {
            tracing::warn!(%error, remedy = certificate_remedy(error), "{REJECTED}");
        }
        Some(loaded)
    }
}
