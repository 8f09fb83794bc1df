//! The injected network between nodes (D12): TCP, or a simulation.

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

/// Reaches other nodes.
pub trait PeerNetwork: fmt::Debug + Send + Sync + 'static {
    /// The addresses of `host:port`, best first. Cancel-safe.
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

    /// Connects to `to`, with Nagle's algorithm disabled. Cancel-safe.
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>>;

    /// Runs the TLS handshake, if any, on a `stream` to `to`, for the node that advertises `address`. The caller limits
    /// its time. Cancel-safe.
    fn secure(
        &self,
        stream: Box<dyn PeerStream>,
        _address: &str,
        _to: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        ready(Ok(stream)).boxed()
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
    fn secure(&self, stream: Self::Stream, _origin: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        ready(Ok(Box::new(stream) as Box<dyn PeerStream>)).boxed()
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
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        }
        .boxed()
    }
}

impl PeerListener for TcpListener {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, origin) = TcpListener::accept(self).await?;
        stream.set_nodelay(true)?;
        Ok((stream, origin))
    }
}
