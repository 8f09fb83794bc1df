//! Serves one connection. Its first bytes select HTTP/1.1 or HTTP/2 with prior knowledge.
//!
//! A connection ends when the client closes it, when it is idle, old or evicted, or when the node stops.

mod activity;
mod batching;
mod lifetime;
mod listener;
mod malformed;
mod slots;
mod state;
mod tracked_body;

pub use listener::Listener;
pub(crate) use malformed::MalformedHeads;
pub(crate) use slots::ConnectionSlots;
pub(crate) use state::ConnectionState;

use crate::options::{HttpLimits, HttpTimeouts};
use crate::protocol::ConnectionContext;
use crate::server::HttpServer;
use activity::{Activity, OpenRequest, Status, TrackedIo};
use anabranch_runtime::TaskGroup;
use batching::BatchingIo;
use futures::FutureExt;
use futures::future::OptionFuture;
use http::{Request, Response, Version};
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use lifetime::Lifetime;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep_until};
use tracing::debug;
use tracked_body::TrackedBody;

/// The read buffer of an HTTP/1.1 connection, which bounds a request head and a body chunk. It is also
/// the maximum HTTP/2 frame size.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// The response bytes buffered for one HTTP/2 stream before its handler waits.
const SEND_BUFFER_BYTES: usize = 256 << 10;
/// With fewer open streams, a connection rarely has frames of several at once.
const BATCHED_STREAMS_MIN: usize = 8;
/// For each stream that a client may open, how many it may reset before the server has accepted them (CVE-2023-44487).
/// While the node is paused, a client's calls time out, and so do their retries.
const PENDING_RESETS_PER_STREAM: usize = 4;
/// For each stream that a client may open, how many the server resets for errors before it closes the connection. This
/// count never decreases, and it includes late frames for streams that the server has already rejected.
const ERROR_RESETS_PER_STREAM: usize = 16;

impl HttpServer {
    /// Serves requests from `io` until it closes.
    ///
    /// Once [`HttpServer::api_tasks`] is stopping, open requests get the drain timeout to finish and no
    /// new ones are read.
    pub async fn serve_connection<T>(self: Arc<Self>, io: T)
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        self.serve_http(io, ConnectionState::default(), None).await;
    }

    /// The task group that a connection runs in and stops with.
    fn tasks_of(&self, state: &ConnectionState) -> &TaskGroup {
        if state.opened_during_drain { &self.env.tasks } else { &self.api_env.tasks }
    }

    fn lifetime_of(&self, state: &ConnectionState) -> Option<Lifetime> {
        if state.opened_during_drain {
            return Some(Lifetime::one_request());
        }
        self.options.timeouts.lifetime_max.map(|max| Lifetime::random(max, &*self.env.random))
    }

    /// `client_name` comes from the client's verified certificate.
    async fn serve_http<T>(self: Arc<Self>, io: T, state: ConnectionState, client_name: Option<Arc<str>>)
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let activity = Activity::new();
        let malformed = self.malformed_heads.of_client(state.origin.address);
        let io = BatchingIo::new(TrackedIo { io, activity: activity.clone(), malformed });
        let timeouts = &self.options.timeouts;
        let lifetime = self.lifetime_of(&state).map(Arc::new);
        let service = service_fn(|request: Request<Incoming>| {
            let version = request.version();
            let open = activity.begin_request(version == Version::HTTP_2);
            let lifetime = lifetime.clone().inspect(|lifetime| lifetime.begin_request(&request));
            let server = Arc::clone(&self);
            let state = state.clone();
            let client_name = client_name.clone();
            async move {
                let mut response = server.dispatch(request, state, client_name, open).await;
                if let Some(lifetime) = lifetime {
                    lifetime.mark_response(version, response.headers_mut());
                }
                Ok::<_, Infallible>(response)
            }
        });
        let builder = builder(&self.options.limits, timeouts);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(io.clone()), service));

        let stopping = self.tasks_of(&state).stopping();
        let mut stays_unused = pin!(activity.stays_unused_after(stopping.cancelled()));
        let mut goaway_due = pin!(OptionFuture::from(lifetime.as_ref().map(|it| it.goaway_due(&activity).fuse())));
        let mut check_at = Instant::now() + timeouts.header_read;
        // The deadline of a graceful shutdown, once one has begun.
        let mut close_at = None;
        loop {
            tokio::select! {
                // The stop comes first, so that its ping precedes the last event of a subscription that it ends.
                biased;
                () = &mut stays_unused => return debug!("connection closed: it is unused, and the node stops"),
                () = stopping.cancelled(), if close_at.is_none() => {
                    connection.as_mut().graceful_shutdown();
                    close_at = Some(Instant::now() + timeouts.drain);
                }
                result = io.drive(connection.as_mut(), || activity.open_requests() >= BATCHED_STREAMS_MIN) => {
                    if let Err(error) = result.unwrap_or_else(|error| Err(error.into())) {
                        debug!(%error, "connection failed");
                    }
                    return;
                }
                () = state.evicted() => return debug!("connection closed: other clients need its memory or slot"),
                // This sets no deadline, because a streaming call may stay open for as long as it needs.
                Some(()) = &mut goaway_due => {
                    activity.linger();
                    connection.as_mut().graceful_shutdown();
                }
                () = sleep_until(close_at.unwrap_or(check_at)) => {
                    if close_at.is_some() {
                        debug!("connection closed: its graceful shutdown timed out");
                        return;
                    }
                    match activity.status(Instant::now(), timeouts.header_read, timeouts.idle) {
                        Status::CheckAgainAt(instant) => check_at = instant,
                        Status::HeadOverdue => {
                            debug!("connection closed: the request head timed out");
                            return;
                        }
                        Status::Idle => {
                            connection.as_mut().graceful_shutdown();
                            close_at = Some(Instant::now() + timeouts.header_read);
                        }
                    }
                }
            }
        }
    }

    /// Passes a request to the HTTP/2 protocol if it matches, and otherwise to [`HttpServer::handle_on`].
    async fn dispatch(
        &self,
        request: Request<Incoming>,
        state: ConnectionState,
        client_name: Option<Arc<str>>,
        open: OpenRequest,
    ) -> Response<TrackedBody> {
        let (head, body) = request.into_parts();
        let protocol = self.protocol.as_ref().filter(|it| head.version == Version::HTTP_2 && it.matches(&head));
        let protocol = protocol.filter(|_| self.admits_protocol(&head, &state));
        let request = Request::from_parts(head, body);
        let Some(protocol) = protocol else {
            return self.handle_on(request, &state).await.map(|body| match body {
                Either::Left(buffered) => TrackedBody::new(Either::Left(buffered), open),
                Either::Right(stream) => {
                    TrackedBody::new(Either::Right(stream.map_err(Into::into).boxed_unsync()), open)
                }
            });
        };
        let context = ConnectionContext {
            client_name,
            origin: state.origin,
            memory: self.options.memory.clone(),
            unauthenticated_memory: self.unauthenticated_reader.memory.clone(),
            close: state.close.clone(),
            tasks: self.api_tasks(),
            state,
        };
        protocol.serve(request, context).await.map(|body| TrackedBody::new(Either::Right(body), open))
    }
}

/// Each HTTP/2 stream runs as its own task, so that one cannot block the others. These tasks end with
/// the connection, because closing it cancels their reads and writes.
fn builder(limits: &HttpLimits, timeouts: &HttpTimeouts) -> Builder<TokioExecutor> {
    let streams_max = limits.concurrent_streams_max as usize;
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(None)
        .max_buf_size(READ_BUFFER_BYTES)
        .auto_date_header(false);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(limits.header_bytes_max)
        .max_frame_size(READ_BUFFER_BYTES as u32)
        .max_concurrent_streams(limits.concurrent_streams_max)
        .max_pending_accept_reset_streams(streams_max * PENDING_RESETS_PER_STREAM)
        .max_local_error_reset_streams(streams_max * ERROR_RESETS_PER_STREAM)
        .initial_stream_window_size(limits.stream_window_bytes)
        .initial_connection_window_size(limits.connection_window_bytes)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .keep_alive_interval(timeouts.ping_interval)
        .keep_alive_timeout(timeouts.ping_timeout)
        .auto_date_header(false);
    builder
}
