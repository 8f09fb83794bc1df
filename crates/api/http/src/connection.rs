//! Serves one connection.
//!
//! A connection ends when the client closes it, when it is idle, old, failing or evicted, or when the node stops.

mod activity;
mod batching;
mod calls;
mod last_signer;
mod late_streams;
mod lifetime;
mod listener;
mod malformed;
mod slots;
mod state;
mod tracked_body;
mod versions;

pub use listener::Listener;
pub(crate) use malformed::MalformedHeads;
pub use slots::ConnectionMemory;
pub(crate) use slots::ConnectionSlots;
pub(crate) use state::ConnectionState;

use crate::protocol::{ConnectionContext, ProtocolBody};
use crate::response::BufferedBody;
use crate::server::HttpServer;
use activity::{Activity, Status, TrackedIo};
use anabranch_runtime::TaskGroup;
use anabranch_types::Holder;
use batching::BatchingIo;
use calls::Sending;
use futures::FutureExt;
use futures::future::OptionFuture;
use http::{Request, Response, Version};
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use lifetime::Lifetime;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;
use tracked_body::TrackedBody;

/// With fewer open streams, a connection rarely has frames of several at once.
const BATCHED_STREAMS_MIN: usize = 8;

type Io<T> = BatchingIo<TrackedIo<T>>;

/// What the requests of one connection share.
struct Requests {
    server: Arc<HttpServer>,
    state: ConnectionState,
    /// The name in the client's verified certificate.
    client_name: Option<Arc<str>>,
    activity: Activity,
    lifetime: Option<Arc<Lifetime>>,
}

impl Requests {
    /// An HTTP/2 request has `sending`.
    fn respond(
        &self,
        request: Request<Incoming>,
        sending: Option<Arc<Sending>>,
    ) -> impl Future<Output = Result<Response<TrackedBody>, Infallible>> + Send + use<> {
        let version = request.version();
        let open = self.activity.begin_request(version == Version::HTTP_2);
        self.state.slot.begin_request();
        let lifetime = self.lifetime.clone().inspect(|lifetime| lifetime.begin_request(&request));
        let server = Arc::clone(&self.server);
        let mut state = self.state.clone();
        if let Some(sending) = &sending {
            state.outflow = sending.outflow.clone();
        }
        let client_name = self.client_name.clone();
        async move {
            let started = server.env.clock.monotonic();
            let mut response = server.dispatch(request, state, client_name).await;
            if let Some(lifetime) = lifetime {
                lifetime.mark_response(version, &mut response, started, server.env.clock.monotonic());
            }
            Ok(response.map(|body| TrackedBody::new(body, open, sending)))
        }
    }

    /// Tells the connection's slot whenever it is idle.
    async fn report_idleness(&self) -> Infallible {
        loop {
            self.activity.unused().await;
            self.state.slot.idle_until_used().await;
        }
    }
}

impl HttpServer {
    /// Serves requests from `io` until it closes.
    ///
    /// Once [`HttpServer::api_tasks`] is stopping, open requests get the drain timeout to finish and no
    /// new ones are read.
    pub async fn serve_connection<T>(self: Arc<Self>, io: T)
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let state = ConnectionState::default();
        let io = self.tracked(io, &state);
        self.serve_http(io, state, None).await;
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

    /// Moves `io` to the heap. A TLS stream is large, and each future that took it would keep a copy's space.
    fn tracked<T: AsyncRead + AsyncWrite + Unpin>(&self, io: T, state: &ConnectionState) -> (Io<T>, Activity) {
        let activity = Activity::new();
        let malformed = self.malformed_heads.of_client(state.origin.address);
        let outflow = state.outflow.clone();
        let tracked = TrackedIo { io, activity: activity.clone(), slot: state.slot.clone(), outflow, malformed };
        (BatchingIo::new(tracked), activity)
    }

    /// `client_name` comes from the client's verified certificate.
    async fn serve_http<T>(
        self: Arc<Self>,
        (io, activity): (Io<T>, Activity),
        state: ConnectionState,
        client_name: Option<Arc<str>>,
    ) where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let timeouts = &self.options.timeouts;
        let lifetime = self.lifetime_of(&state).map(Arc::new);
        let requests = Requests { server: Arc::clone(&self), state, client_name, activity, lifetime };
        let Requests { state, activity, lifetime, .. } = &requests;
        let shutdown = CancellationToken::new();
        let mut connection = pin!(versions::serve(io.clone(), &requests, &shutdown));
        let mut idleness = pin!(requests.report_idleness());

        let stopping = self.tasks_of(state).stopping();
        let mut stays_unused = pin!(activity.stays_unused_after(stopping.cancelled()));
        let mut goaway_due = pin!(OptionFuture::from(lifetime.as_ref().map(|it| it.goaway_due(activity).fuse())));
        let mut check_at = Instant::now() + timeouts.header_read;
        // The deadline of a graceful shutdown, once one has begun.
        let mut close_at = None;
        loop {
            tokio::select! {
                // The stop comes first, so that its ping precedes the last event of a subscription that it ends.
                biased;
                () = &mut stays_unused => return debug!("connection closed: it is unused, and the node stops"),
                () = stopping.cancelled(), if close_at.is_none() => {
                    shutdown.cancel();
                    close_at = Some(Instant::now() + timeouts.drain);
                }
                result = io.drive(connection.as_mut(), || activity.open_requests() >= BATCHED_STREAMS_MIN) => {
                    if let Err(error) = result.flatten() {
                        debug!(%error, "connection failed");
                    }
                    return;
                }
                () = state.close.cancelled() => return debug!("connection closed: other clients need its memory or slot"),
                never = &mut idleness => match never {},
                // This sets no deadline, because a streaming call may stay open for as long as it needs.
                Some(()) = &mut goaway_due => {
                    activity.linger();
                    shutdown.cancel();
                }
                () = sleep_until(close_at.unwrap_or(check_at)) => {
                    if close_at.is_some() {
                        return debug!("connection closed: its graceful shutdown timed out");
                    }
                    match activity.status(Instant::now(), timeouts) {
                        Status::CheckAgainAt(instant) => check_at = instant,
                        Status::HeadOverdue => return debug!("connection closed: the request head timed out"),
                        Status::Unread => return debug!("connection closed: its subscription has expired unread"),
                        Status::Idle => {
                            shutdown.cancel();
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
    ) -> Response<Either<BufferedBody, ProtocolBody>> {
        let (head, body) = request.into_parts();
        let protocol = self.protocol.as_ref().filter(|it| head.version == Version::HTTP_2 && it.matches(&head));
        let protocol = protocol.filter(|_| self.admits_protocol(&head, &state));
        let request = Request::from_parts(head, body);
        let Some(protocol) = protocol else {
            return self.handle_on(request, &state).await.map(|body| match body {
                Either::Left(buffered) => Either::Left(buffered),
                Either::Right(stream) => Either::Right(stream.map_err(Into::into).boxed_unsync()),
            });
        };
        let context = ConnectionContext {
            client_name,
            origin: state.origin,
            memory: state.memory_of(&self.options.memory, Holder::Anonymous),
            unauthenticated_memory: self.unauthenticated_reader.memory.clone(),
            waits: Arc::clone(&self.reader.waits),
            outflow: state.outflow.clone(),
            tasks: self.api_tasks(),
            state,
        };
        protocol.serve(request, context).await.map(Either::Right)
    }
}
