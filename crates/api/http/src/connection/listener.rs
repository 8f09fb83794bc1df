//! The accept loop and the TLS handshake.

use super::slots::SlotGuard;
use super::state::ConnectionState;
use crate::metrics;
use crate::server::HttpServer;
use crate::tls::{self, TlsIdentity};
use anabranch_runtime::{OnFailure, send_promptly};
use anabranch_service::Origin;
use anabranch_telemetry::GaugeGuard;
use futures::future::BoxFuture;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, warn};

/// The pause after a failed accept. The usual cause, too many open files, takes time to clear.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A drain that takes this long is logged. A healthy client can need 5 s, for the pending records of a Produce call.
/// Docker kills a container after 10 s.
const SLOW_DRAIN: Duration = Duration::from_secs(7);

/// A source of connections: a TCP port or a simulated one.
pub trait Listener: Send + 'static {
    /// An accepted connection.
    type Io: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Accepts the next connection. Cancel-safe.
    ///
    /// # Errors
    /// An operating system error. The listener stays usable.
    fn accept(&mut self) -> impl Future<Output = io::Result<Self::Io>> + Send;

    /// The remote address of `io`, if the listener knows it.
    fn client_address(_io: &Self::Io) -> Option<IpAddr> {
        None
    }
}

impl Listener for TcpListener {
    type Io = TcpStream;

    async fn accept(&mut self) -> io::Result<TcpStream> {
        let (stream, _) = TcpListener::accept(self).await?;
        send_promptly(&stream)?;
        Ok(stream)
    }

    fn client_address(io: &TcpStream) -> Option<IpAddr> {
        io.peer_addr().ok().map(|address| address.ip().to_canonical())
    }
}

impl HttpServer {
    /// [`HttpServer::serve`] for a TCP port. It is not generic, so the server is compiled in this crate.
    pub fn serve_tcp(self: Arc<Self>, listener: TcpListener, tls: Option<TlsIdentity>) -> BoxFuture<'static, ()> {
        Box::pin(self.serve(listener, tls))
    }

    /// Accepts connections until the server's task group stops. Uses TLS if `tls` is given.
    ///
    /// Each connection is a task of [`HttpServer::api_tasks`], so shutting that group down waits for
    /// open requests. Connections that open after the shutdown has begun serve no API calls.
    pub async fn serve<L: Listener>(self: Arc<Self>, mut listener: L, tls: Option<TlsIdentity>) {
        self.env.tasks.spawn_until_stopped("slow_drain", OnFailure::Log, Arc::clone(&self).log_slow_drain());
        while let Some(accepted) = self.env.tasks.until_stopped(listener.accept()).await {
            let io = match accepted {
                Ok(io) => io,
                Err(error) => {
                    warn!(%error, "accept failed");
                    self.env.sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let origin = Origin { address: L::client_address(&io), is_tls: tls.is_some() };
            let state = ConnectionState::default();
            let slot = self.slots.acquire(origin, state.close.clone());
            let opened_during_drain = self.api_env.tasks.is_stopping();
            let state = ConnectionState { opened_during_drain, origin, slot: slot.0.clone(), ..state };
            let tasks = self.tasks_of(&state);
            tasks.spawn(
                "aws_connection",
                OnFailure::Log,
                Arc::clone(&self).serve_accepted(io, tls.clone(), slot, state),
            );
        }
    }

    /// Logs why a drain waits.
    ///
    /// The connection of a stalled subscriber cannot be closed early. The final status queues behind the unread messages,
    /// and the response to a put may wait in the same buffers.
    async fn log_slow_drain(self: Arc<Self>) {
        self.api_env.tasks.stopping().cancelled().await;
        self.env.sleep(SLOW_DRAIN).await;
        if self.api_env.tasks.running() == 0 {
            return;
        }

        let closes_in = self.options.timeouts.drain.saturating_sub(SLOW_DRAIN);
        self.slow_drain_logged.call_once(|| {
            warn!(?closes_in, "the drain waits for clients that have open requests or do not read their responses");
        });
    }

    async fn serve_accepted<T>(
        self: Arc<Self>,
        io: T,
        tls: Option<TlsIdentity>,
        _slot: SlotGuard,
        state: ConnectionState,
    ) where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let _open = GaugeGuard::enter(metrics::connections_open());
        let Some(identity) = tls else {
            let io = self.tracked(io, &state);
            return self.serve_http(io, state, None).await;
        };
        // Boxed, so that the connection keeps no space for it afterwards.
        let handshake = Box::pin(async {
            let encrypted = self.handshake(io, &identity, &state).await?;
            let certificates = encrypted.get_ref().1.peer_certificates();
            let client_name = certificates.and_then(|chain| chain.first()).and_then(tls::client_name);
            Some((self.tracked(encrypted, &state), client_name))
        });
        let Some((io, client_name)) = handshake.await else { return };
        self.serve_http(io, state, client_name).await;
    }

    async fn handshake<T>(&self, io: T, identity: &TlsIdentity, state: &ConnectionState) -> Option<TlsStream<T>>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = timeout(self.options.timeouts.handshake, TlsAcceptor::from(identity.config()).accept(io));
        match state.close.run_until_cancelled(handshake).await? {
            Ok(Ok(encrypted)) => return Some(encrypted),
            Ok(Err(error)) => debug!(%error, "tls handshake failed"),
            Err(_) => debug!("tls handshake timed out"),
        }
        metrics::handshakes_failed().increment(1);
        None
    }
}
