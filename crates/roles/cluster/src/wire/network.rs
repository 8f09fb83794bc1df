//! The injected network between nodes (D12): TCP, or a simulation.

use anabranch_runtime::send_promptly;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// Both directions of a connection.
pub trait PeerStream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> PeerStream for T {}

/// What protects the bytes of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    Tls,
    Checksums,
    None,
}

/// A value that only the two ends of one TLS connection know. Source: RFC 9266.
pub type ChannelBinding = [u8; 32];

/// A connection after its TLS handshake, if any.
pub struct Secured {
    pub stream: Box<dyn PeerStream>,
    /// Set if no certificate was verified. The greeting must then prove that no relay ends TLS.
    pub binding: Option<ChannelBinding>,
}

impl From<Box<dyn PeerStream>> for Secured {
    fn from(stream: Box<dyn PeerStream>) -> Self {
        Secured { stream, binding: None }
    }
}

/// Reaches other nodes.
pub trait PeerNetwork: fmt::Debug + Send + Sync + 'static {
    /// The addresses of `host:port`, best first. Cancel-safe.
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

    /// Connects to `to`, with Nagle's algorithm disabled. Cancel-safe.
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>>;

    /// What a caller tries in turn, each on a new connection, until the listener accepts one. Never empty.
    fn protections(&self) -> &'static [Protection] {
        &[Protection::None]
    }

    /// Prepares a `stream` to `to`, for the node that advertises `address`. It runs the handshake of TLS, and the caller
    /// adds checksums. The caller limits its time. Cancel-safe.
    fn secure(
        &self,
        stream: Box<dyn PeerStream>,
        _protection: Protection,
        _address: &str,
        _to: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Secured>> {
        ready(Ok(stream.into())).boxed()
    }
}

/// Where connections of other nodes come from.
pub trait PeerListener: Send + 'static {
    /// One accepted connection.
    type Stream: PeerStream;

    /// Accepts a connection, with Nagle's algorithm disabled, and returns its remote address. Cancel-safe.
    ///
    /// # Errors
    /// An operating system error. The listener stays usable.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Stream, SocketAddr)>> + Send;

    /// Runs the TLS handshake, if any, on an accepted `stream`. The server polls it in the connection's own task, under
    /// the limits of an unauthenticated connection. Cancel-safe.
    fn secure(&self, stream: Self::Stream, _origin: SocketAddr) -> BoxFuture<'static, io::Result<Secured>> {
        ready(Ok(Secured { stream: Box::new(stream), binding: None })).boxed()
    }
}

/// The machine's own network.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNetwork;

impl PeerNetwork for TcpNetwork {
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        async move { Ok(lookup_host(address).await?.collect()) }.boxed()
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        async move {
            let stream = TcpStream::connect(to).await?;
            send_promptly(&stream)?;
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        }
        .boxed()
    }

    /// A proxy that ends HTTP/2 rejects checksums.
    fn protections(&self) -> &'static [Protection] {
        &[Protection::Checksums, Protection::None]
    }
}

impl PeerListener for TcpListener {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, origin) = TcpListener::accept(self).await?;
        send_promptly(&stream)?;
        Ok((stream, origin))
    }
}
