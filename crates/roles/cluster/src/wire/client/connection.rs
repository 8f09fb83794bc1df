//! One HTTP/2 connection to another node, as tonic's clients use it.

use super::Common;
use super::lane::Lane;
use super::put_stream::PutStream;
use super::read_stream::ReadStream;
use super::route::Route;
use super::status_details::{Checked, drop_broken_details};
use crate::wire::charged::{Charged, MessageCharge};
use crate::wire::checksummed;
use crate::wire::link::handshake::{self, read_headers, write_headers};
use crate::wire::network::{ChannelBinding, PeerStream, Protection, Secured};
use crate::wire::peers::PeerAddress;
use crate::wire::rejection::{RejectedField, Rejection};
use crate::wire::secret::Nonce;
use crate::wire::watched::watched;
use anabranch_memory::response_cost;
use anabranch_types::{Incarnation, Monotonic, NodeId};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri};
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

/// Maximum frame size. Large frames are cheaper for bulk data.
const FRAME_BYTES: u32 = 256 << 10;
/// Send buffer size per stream.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// A connection to one node. Clones share it, and it closes with the last.
#[derive(Clone)]
pub(super) struct Connection {
    sender: SendRequest<Body>,
    /// The node's incarnation according to the catalog.
    incarnation: Incarnation,
    greeted: Arc<Session>,
}

/// The state established when the connection was opened.
struct Session {
    common: Arc<Common>,
    node: NodeId,
    address: String,
    /// Where `address` led.
    route: Route,
    protection: Protection,
    origin: Uri,
    caller: (HeaderName, HeaderValue),
    /// Set when the greeting is no longer valid, because an HTTP/2 proxy has switched to another upstream connection.
    is_outdated: AtomicBool,
    received: Arc<AtomicU64>,
    puts: PutStream,
    reads: ReadStream,
    link_failed_at: Mutex<Option<Monotonic>>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error("not sent: {0}")]
    NotSent(hyper::Error),
    /// It may have been received.
    #[error("the connection broke: {0}")]
    Sent(hyper::Error),
    /// The response is not from the node that was called.
    #[error("response from the wrong node: {0}")]
    WrongResponder(Rejection),
}

/// The body of a reply. It is charged if the request has a [`MessageCharge`] extension.
pub(super) type ReplyBody = Checked<Either<Incoming, Charged<Incoming>>>;

/// Ends when the connection does.
pub(super) type Driver = BoxFuture<'static, Result<(), hyper::Error>>;

/// An attempt to open a connection failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    /// The listener was not reached, or the connection broke.
    #[error("{0}")]
    Unreached(String),
    /// One side rejected the other's greeting.
    #[error("the greeting failed: {0}")]
    Rejected(Rejection),
}

fn failed(error: &dyn std::fmt::Display) -> OpenError {
    OpenError::Unreached(error.to_string())
}

fn origin_of(address: &str) -> Result<Uri, OpenError> {
    let authority: Authority = address.parse().map_err(|error| failed(&error))?;
    Uri::builder().scheme("http").authority(authority).path_and_query("/").build().map_err(|error| failed(&error))
}

/// Connects to `to` and authenticates the listener as the lane's node, which advertises `address`.
pub(super) async fn open(lane: &Lane, address: &str, to: Route) -> Result<(Connection, Driver), OpenError> {
    let common = &lane.common;
    let origin = origin_of(address)?;
    let (Secured { stream, binding }, protection) = connect(common, address, &to).await?;
    let options = &common.options;
    let stream = watched(stream, options.silence_max());
    let received = Arc::clone(&stream.policy().received);

    let (mut sender, driver) = Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes)
        .max_frame_size(FRAME_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(options.header_bytes_max)
        // Every open call may time out during a pause of the other node. Remember their streams for as long as the
        // connection can survive a pause, so that the late responses are not counted as protocol errors.
        .max_concurrent_reset_streams(options.streams_max as usize)
        .reset_stream_duration(options.silence_max())
        .max_local_error_reset_streams(options.streams_max as usize)
        .keep_alive_interval(options.ping_every)
        .keep_alive_timeout(options.transfer_max)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| failed(&error))?;

    let mut driver: Driver = driver.boxed();
    let nonce = tokio::select! {
        biased;
        greeted = greet(common, lane.node, &origin, binding, &mut sender) => greeted?,
        ended = &mut driver => return Err(ended.map_or_else(|error| failed(&error), |()| failed(&"it was closed"))),
    };

    let session = Session {
        common: Arc::clone(common),
        node: lane.node,
        address: address.to_owned(),
        route: to,
        protection,
        origin,
        caller: common.identification.caller_header(lane.node, nonce),
        is_outdated: AtomicBool::new(false),
        received,
        puts: PutStream::default(),
        reads: ReadStream::default(),
        link_failed_at: Mutex::default(),
    };
    Ok((Connection { sender, incarnation: Incarnation(0), greeted: Arc::new(session) }, driver))
}

/// Opens a stream with the first protection that the listener accepts.
async fn connect(common: &Common, address: &str, to: &Route) -> Result<(Secured, Protection), OpenError> {
    let network = &common.options.network;
    let mut failure = None;
    for &protection in network.protections() {
        let stream = open_stream(common, to).await?;
        let protected = async {
            let mut secured = network.secure(stream, protection, address, to.socket).await?;
            if protection == Protection::Checksums {
                secured.stream = checksummed::request(secured.stream, to.socket).await?;
            }
            Ok::<_, std::io::Error>(secured)
        };
        match protected.await {
            Ok(secured) => return Ok((secured, protection)),
            Err(error) => {
                tracing::debug!(to = %to.socket, ?protection, %error, "the listener has rejected a protection");
                failure = Some(failed(&error));
            }
        }
    }
    Err(failure.expect("a network has a protection"))
}

async fn open_stream(common: &Common, to: &Route) -> Result<Box<dyn PeerStream>, OpenError> {
    common.identification.check_origin(to.socket.ip()).map_err(|rejection| failed(&rejection))?;
    match &to.detour {
        None => common.options.network.connect(to.socket).await.map_err(|error| failed(&error)),
        Some(detour) => detour.tunnel(common, to.socket).await,
    }
}

/// Connects to `node` and completes the handshake of a link, with `headers` added to the caller's. Also returns the
/// headers of the response.
pub(super) async fn open_framed(
    common: &Common,
    node: NodeId,
    peer: &PeerAddress,
    route: &Route,
    mut headers: HeaderMap,
) -> Result<(Box<dyn PeerStream>, HeaderMap), OpenError> {
    let identification = &common.identification;
    let client_nonce = Nonce(common.env.random.u128());
    let (Secured { mut stream, binding }, _) = connect(common, &peer.address, route).await?;
    handshake::start(&mut stream).await.map_err(|error| failed(&error))?;

    let greeting = identification.greet(&origin_of(&peer.address)?, client_nonce, binding).into_parts().0.headers;
    let greeted = exchange(common, &mut stream, greeting).await?;
    let nonce = identification.check_greeting(&greeted, node, client_nonce, binding).map_err(OpenError::Rejected)?;

    headers.extend([identification.caller_header(node, nonce)]);
    route.mark(&mut headers);
    let response = exchange(common, &mut stream, headers).await?;
    identification.check_responder(&response, node, peer.incarnation).map_err(OpenError::Rejected)?;
    Ok((stream, response))
}

/// Sends `headers` in the handshake of a link, and returns those of the response.
async fn exchange(
    common: &Common,
    stream: &mut Box<dyn PeerStream>,
    headers: HeaderMap,
) -> Result<HeaderMap, OpenError> {
    write_headers(stream, &headers).await.map_err(|error| failed(&error))?;
    let mut response = read_headers(stream, common.options.header_bytes_max).await.map_err(|error| failed(&error))?;
    rejection_in(&mut response).map_or(Ok(response), |rejection| Err(OpenError::Rejected(rejection)))
}

/// Authenticates `node` and returns its nonce for this connection. Does nothing without a secret.
async fn greet(
    common: &Common,
    node: NodeId,
    origin: &Uri,
    binding: Option<ChannelBinding>,
    sender: &mut SendRequest<Body>,
) -> Result<Nonce, OpenError> {
    if common.identification.secret.is_none() {
        return Ok(Nonce::default());
    }
    let client_nonce = Nonce(common.env.random.u128());
    let greeting = common.identification.greet(origin, client_nonce, binding);
    let mut reply = sender.send_request(greeting).await.map_err(|error| failed(&ConnectionError::Sent(error)))?;
    let greeted = match rejection_in(reply.headers_mut()) {
        Some(rejection) => Err(rejection),
        None => common.identification.check_greeting(reply.headers(), node, client_nonce, binding),
    };
    greeted.map_err(OpenError::Rejected)
}

/// The rejection in the response `headers`, if any.
fn rejection_in(headers: &mut HeaderMap) -> Option<Rejection> {
    drop_broken_details(headers);
    Rejection::of_status(&Status::from_header_map(headers)?)
}

impl Connection {
    /// Whether calls on it still reach `address`.
    pub fn leads_to(&self, address: &str) -> bool {
        let is_outdated = self.greeted.is_outdated.load(Ordering::Relaxed) || self.route().has_ended();
        self.greeted.address == address && !self.sender.is_closed() && !is_outdated
    }

    /// Accepts responses only from a node with this incarnation.
    pub fn to(self, incarnation: Incarnation) -> Self {
        Connection { incarnation, ..self }
    }

    /// The running total, over all calls.
    pub fn received_bytes(&self) -> u64 {
        self.greeted.received.load(Ordering::Relaxed)
    }

    /// The stream for small puts.
    pub fn puts(&self) -> &PutStream {
        &self.greeted.puts
    }

    /// The stream for reads.
    pub fn reads(&self) -> &ReadStream {
        &self.greeted.reads
    }

    /// Opens another connection to the same listener, and completes the handshake of a link on it.
    pub async fn open_link(&self) -> Result<Box<dyn PeerStream>, OpenError> {
        let Session { common, node, address, route, .. } = &*self.greeted;
        let peer = PeerAddress { address: address.clone(), incarnation: self.incarnation };
        Ok(open_framed(common, *node, &peer, route, HeaderMap::new()).await?.0)
    }

    pub fn is_encrypted(&self) -> bool {
        self.greeted.protection == Protection::Tls
    }

    pub fn route(&self) -> &Route {
        &self.greeted.route
    }

    /// When a link to this connection's listener last failed to open.
    pub fn link_failed_at(&self) -> &Mutex<Option<Monotonic>> {
        &self.greeted.link_failed_at
    }

    /// The base URI for tonic's clients.
    pub fn origin(&self) -> Uri {
        self.greeted.origin.clone()
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<ReplyBody>;
    type Error = ConnectionError;
    type Future = BoxFuture<'static, Result<Response<ReplyBody>, ConnectionError>>;

    /// Always ready. A closed connection fails in `call`, where tonic's clients preserve the error.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let (name, value) = self.greeted.caller.clone();
        request.headers_mut().insert(name, value);
        self.route().mark(request.headers_mut());
        let charge = request.extensions().get::<MessageCharge>().cloned();
        let sent = self.sender.try_send_request(request);
        let greeted = Arc::clone(&self.greeted);
        let incarnation = self.incarnation;

        async move {
            let common = &greeted.common;
            let mut response = sent.await.map_err(|mut broke| match broke.take_message() {
                Some(_) => ConnectionError::NotSent(broke.into_error()),
                None => ConnectionError::Sent(broke.into_error()),
            })?;

            if let Some(rejection) = rejection_in(response.headers_mut()) {
                // No identity check is needed: whichever node rejected the call did not execute it.
                let is_greeted = common.identification.secret.is_some();
                greeted.is_outdated.fetch_or(is_greeted && rejection.field == RejectedField::Secret, Ordering::Relaxed);
                if matches!(rejection.field, RejectedField::Removed | RejectedField::Incarnation) {
                    // These rejections are permanent.
                    drop(common.options.removed.set(rejection));
                }
                return Ok(response.map(|body| Checked(Either::Left(body))));
            }

            let checked = common.identification.check_responder(response.headers(), greeted.node, incarnation);
            checked.map_err(ConnectionError::WrongResponder)?;
            Ok(response.map(|body| match charge {
                Some(charge) => Checked(Either::Right(Charged::arriving(body, charge, response_cost))),
                None => Checked(Either::Left(body)),
            }))
        }
        .boxed()
    }
}
