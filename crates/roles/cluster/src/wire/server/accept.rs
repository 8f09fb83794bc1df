//! Accepts connections and serves each until it or the node ends.

use super::PeerServer;
use super::protocol::Http2Stream;
use super::slots::Slot;
use crate::wire::checksummed;
use crate::wire::network::{PeerListener, PeerStream, Secured};
use crate::wire::secret::Nonce;
use crate::wire::watched::watched;
use anabranch_runtime::OnFailure;
use futures::future::BoxFuture;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Pause after a failed accept: the usual cause, too many open files, does not go away at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Response bytes buffered per stream before its handler waits.
const SEND_BUFFER_BYTES: usize = 256 << 10;
/// Maximum frame size. Large frames are cheaper for bulk data.
const FRAME_BYTES: u32 = 256 << 10;

impl PeerServer {
    /// Accepts from `listener` until the server's tasks stop. Open calls then get the drain time, and append streams
    /// and links end at once.
    pub async fn serve<L: PeerListener>(self: Arc<Self>, mut listener: L) {
        while let Some(accepted) = self.env.tasks.until_stopped(listener.accept()).await {
            let (stream, origin) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "accept failed");
                    self.env.sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let server = Arc::clone(&self);
            let slot = self.slots.for_new_connection();
            let handshake = listener.secure(stream, origin);
            self.env.tasks.spawn("peer_connection", OnFailure::Log, server.serve_connection(handshake, origin, slot));
        }
    }

    fn serve_connection(
        self: Arc<Self>,
        handshake: BoxFuture<'static, io::Result<Secured>>,
        origin: SocketAddr,
        slot: Arc<Slot>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let unauthenticated = async {
                tokio::select! {
                    () = self.env.sleep(self.options.first_call_max) => {}
                    () = slot.evicted.cancelled() => {}
                }
                if slot.is_authenticated() {
                    std::future::pending::<()>().await;
                }
            };

            let serving = async {
                let Some(secured) = self.env.tasks.until_stopped(handshake).await else { return Ok(()) };
                let Secured { stream, binding } = secured?;
                if let Some(binding) = binding {
                    slot.binding.get_or_init(|| binding);
                }
                let Some(stream) = self.serve_stream(stream, origin, &slot).await? else { return Ok(()) };
                let handshake = checksummed::accept(stream, origin);
                let Some(stream) = self.env.tasks.until_stopped(handshake).await else { return Ok(()) };
                self.serve_stream(stream?, origin, &slot).await.map(drop)
            };

            tokio::select! {
                biased;
                ended = serving => tracing::debug!(%origin, ?ended, "a connection ended"),
                () = unauthenticated => tracing::debug!(%origin, "closed an unauthenticated connection"),
            }
        })
    }

    /// Serves HTTP/2 or a link. Returns the stream instead if the caller requests checksums.
    async fn serve_stream(
        self: &Arc<Self>,
        stream: Box<dyn PeerStream>,
        origin: SocketAddr,
        slot: &Arc<Slot>,
    ) -> io::Result<Option<Box<dyn PeerStream>>> {
        let stopping = self.env.tasks.stopping();
        let nonce = Nonce(self.env.random.u128());
        let service = service_fn(|request| {
            let server = Arc::clone(self);
            let slot = Arc::clone(slot);
            async move { Ok::<_, Infallible>(server.handle(request, origin.ip(), &slot, nonce).await) }
        });
        let (stream, mut other_protocol) = Http2Stream::new(stream);
        let stream = watched(stream, self.options.silence_max());
        let mut connection = pin!(self.builder().serve_connection(TokioIo::new(stream), service));

        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = stopping.cancelled() => {
                connection.as_mut().graceful_shutdown();
                tokio::time::timeout(self.options.drain_max, connection).await.unwrap_or(Ok(()))
            }
        };

        match other_protocol.try_recv() {
            Ok((checksummed::MARK, stream)) => return Ok(Some(stream)),
            Ok((_, stream)) => {
                let link = self.serve_link(stream, origin.ip(), slot, nonce);
                return self.env.tasks.until_stopped(link).await.transpose().map(|_| None);
            }
            Err(_) => {}
        }

        // A joining node accepts any responder. A member hangs up when a node without an ID responds to its greeting.
        if slot.has_only_greeted() && self.identification.this.is_joining() {
            self.peers.record_foreign_call(origin.ip());
        }
        ended.map(|()| None).map_err(io::Error::other)
    }

    fn builder(&self) -> Builder<TokioExecutor> {
        let options = &self.options;
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .max_header_list_size(options.header_bytes_max)
            .max_concurrent_streams(options.streams_max)
            // After a pause of this node, every open stream may arrive together with its reset. The limits still stop
            // a rapid-reset attack (CVE-2023-44487).
            .max_pending_accept_reset_streams(options.streams_max as usize)
            .max_local_error_reset_streams(options.streams_max as usize)
            .initial_stream_window_size(options.stream_window_bytes)
            .initial_connection_window_size(options.connection_window_bytes)
            .max_frame_size(FRAME_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .keep_alive_interval(options.ping_every)
            .keep_alive_timeout(options.transfer_max)
            .auto_date_header(false);
        builder
    }
}
