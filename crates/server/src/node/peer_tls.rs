//! TLS between nodes, behind the cluster crate's [`PeerNetwork`] and [`PeerListener`]
//! (docs/internals/design/peers.md#encryption).
//!
//! A connection has one of three forms. With the operator's certificates, TLS verifies both ends. Without them, it is
//! *bound*: the greeting proves that the other end of this very connection knows the secret. The third is plaintext.
//! The cluster crate limits the time and the number of handshakes.

mod bound;
mod credentials;
mod failures;
mod own;
mod plaintext;
mod read_ahead;

pub(super) use own::check_files;

use crate::config::{NodeConfig, PeerTlsMode};
use anabranch_cluster::{PeerListener, PeerNetwork, PeerStream, Protection, Secured, TcpNetwork, ViewWatch};
use anabranch_http::TlsError;
use anabranch_runtime::Env;
use anabranch_types::Timestamp;
use bound::BoundTls;
use credentials::server_name;
use failures::{Direction, FailureLog};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use own::OwnCertificates;
use plaintext::{Plaintext, PlaintextRule};
use read_ahead::ReadAhead;
use rustls::server::Acceptor;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::AsyncBufReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

/// The first byte that a TLS client sends. An HTTP/2 client sends `P`. Source: RFC 8446, section 5.1.
const HANDSHAKE_RECORD: u8 = 22;
/// How long a handshake may take if plaintext can follow. A proxy may ignore it, and a connection has two seconds.
const TRIAL_MAX: Duration = Duration::from_secs(1);

/// The TLS state of a node that has a secret. Clones share it.
#[derive(Clone)]
pub(super) struct PeerTls {
    own: Option<Arc<OwnCertificates>>,
    bound: BoundTls,
    rule: PlaintextRule,
    failures: Arc<FailureLog>,
}

impl PeerTls {
    /// Reloads the files of `cluster.tls` until `env` stops. `advertised` is this node's `host:port`.
    ///
    /// # Errors
    /// [`TlsError`] if a file is invalid.
    pub fn open(config: &NodeConfig, advertised: String, env: &Env) -> Result<Self, TlsError> {
        let own = config.peer_tls.as_ref().map(|files| OwnCertificates::open(files, advertised, env));
        Ok(PeerTls {
            own: own.transpose()?.map(Arc::new),
            bound: BoundTls::generate()?,
            rule: PlaintextRule::new(config.encrypts_peers),
            failures: Arc::new(FailureLog::new(Arc::clone(&env.clock))),
        })
    }

    pub fn follow_level(&self, view: ViewWatch) {
        self.rule.follow_level(view);
    }

    /// The earliest expiry in the chain of the operator's certificate.
    pub fn expiry(&self) -> Option<Timestamp> {
        self.own.as_ref()?.credentials.load().expiry
    }

    /// The certificates with which this node connects.
    fn presented(&self) -> Option<&OwnCertificates> {
        self.own.as_deref().filter(|own| own.mode != PeerTlsMode::Accept)
    }

    async fn connect_tls(self, stream: Box<dyn PeerStream>, address: String, to: SocketAddr) -> io::Result<Secured> {
        let stream = ReadAhead::new(stream);
        let result = match (self.presented(), self.rule.current()) {
            (Some(own), _) => connect_verified(own, stream, &address).await,
            // Until the level rises, the upgrade reports the links without TLS.
            (None, Plaintext::Preferred | Plaintext::DuringUpgrade) => {
                return tokio::time::timeout(TRIAL_MAX, self.bound.connect(stream)).await?;
            }
            (None, Plaintext::LevelUnknown | Plaintext::Rejected) => self.bound.connect(stream).await,
        };
        self.failures.observe(Direction::Outgoing, to, result.as_ref().err());
        result
    }

    async fn accept_any(self, stream: TcpStream, origin: SocketAddr) -> io::Result<Secured> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first == [HANDSHAKE_RECORD] {
            let result = self.accept_tls(ReadAhead::new(Box::new(stream))).await;
            self.failures.observe(Direction::Incoming, origin, result.as_ref().err());
            return result;
        }

        if self.required().is_some() || self.rule.current() == Plaintext::Rejected {
            self.failures.plaintext(origin, self.required().is_some());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "TLS is required"));
        }
        Ok(self.rule.until_rejected(Box::new(stream)).into())
    }

    /// The certificates, if every caller needs one.
    fn required(&self) -> Option<&OwnCertificates> {
        self.own.as_deref().filter(|own| own.mode == PeerTlsMode::Require)
    }

    async fn accept_tls(&self, stream: ReadAhead) -> io::Result<Secured> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let own = if bound::is_requested(&start.client_hello()) { self.required() } else { self.own.as_deref() };
        let Some(own) = own else { return self.bound.accept(start).await };
        let config = Arc::clone(&own.credentials.load().server);
        Ok(Secured { stream: Box::new(start.into_stream(config).await?), binding: None })
    }
}

async fn connect_verified(own: &OwnCertificates, stream: ReadAhead, address: &str) -> io::Result<Secured> {
    let connector = TlsConnector::from(Arc::clone(&own.credentials.load().client));
    let mut stream = connector.connect(server_name(address), stream).await?;
    // In TLS 1.3 the server checks the client's certificate after the client has finished. Wait for its alert, or for
    // the settings that an HTTP/2 server sends first.
    stream.fill_buf().await?;
    Ok(Secured { stream: Box::new(stream), binding: None })
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerTls({:?})", self.own.as_ref().map(|own| own.mode))
    }
}

impl PeerNetwork for PeerTls {
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        TcpNetwork.resolve(address)
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        TcpNetwork.connect(to)
    }

    fn protections(&self) -> &'static [Protection] {
        if self.presented().is_some() { &[Protection::Tls] } else { self.rule.current().protections() }
    }

    fn secure(
        &self,
        stream: Box<dyn PeerStream>,
        protection: Protection,
        address: &str,
        to: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Secured>> {
        if protection == Protection::Tls {
            return self.clone().connect_tls(stream, address.to_owned(), to).boxed();
        }
        if self.rule.current() == Plaintext::LevelUnknown {
            self.failures.fallback(to);
        }
        ready(Ok(self.rule.until_rejected(stream).into())).boxed()
    }
}

/// The peer port, with TLS if the node has a secret.
pub(super) struct PeerPort {
    pub listener: TcpListener,
    pub tls: Option<PeerTls>,
}

impl PeerListener for PeerPort {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        PeerListener::accept(&mut self.listener).await
    }

    fn secure(&self, stream: TcpStream, origin: SocketAddr) -> BoxFuture<'static, io::Result<Secured>> {
        match &self.tls {
            Some(tls) => tls.clone().accept_any(stream, origin).boxed(),
            None => self.listener.secure(stream, origin),
        }
    }
}
