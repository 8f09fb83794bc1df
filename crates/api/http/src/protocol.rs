//! The interface for a non-AWS protocol on the same port (D13), such as gRPC.
//!
//! The server owns the connection, TLS and the drain. The protocol reads and authenticates its requests.

use crate::backend::{self, Backend};
use crate::connection::ConnectionState;
use anabranch_memory::{MemoryBudget, Outflow};
use anabranch_runtime::TaskGroup;
use anabranch_service::{ApiError, Origin, Principal};
use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The body of a protocol's response. It may last as long as its connection.
pub type ProtocolBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// The future that [`Http2Protocol::serve`] returns.
pub type ProtocolFuture<'a> = Pin<Box<dyn Future<Output = Response<ProtocolBody>> + Send + 'a>>;

/// A protocol on top of HTTP/2 that handles its requests unbuffered.
pub trait Http2Protocol: Send + Sync + 'static {
    /// Whether a request belongs to this protocol. The server has not checked anything yet.
    fn matches(&self, head: &Parts) -> bool;

    /// Serves a request. Dropping the future or the response body cancels the call.
    fn serve(&self, request: Request<Incoming>, connection: ConnectionContext) -> ProtocolFuture<'_>;
}

/// The connection that a request arrived on, and the server's shared resources.
pub struct ConnectionContext {
    /// The name in the client's verified certificate.
    pub client_name: Option<Arc<str>>,
    /// The client's address, and whether it uses TLS.
    pub origin: Origin,
    /// The server's budget for requests and responses (D16), for this connection's client before it has authenticated.
    pub memory: MemoryBudget,
    /// The separate budget for calls that need no credentials.
    pub unauthenticated_memory: MemoryBudget,
    /// A request needs one of these to wait for memory with an unread body.
    pub waits: Arc<Semaphore>,
    /// That of this request.
    pub outflow: Outflow,
    /// For work that outlives the response head. When this group is stopping, the node is draining and
    /// the connection closes after its open calls.
    pub tasks: TaskGroup,
    pub(crate) state: ConnectionState,
}

impl ConnectionContext {
    /// Returns the implementation behind `backend`, if this connection may call it.
    ///
    /// # Errors
    /// ServiceUnavailable if the node is starting, or was draining when the connection opened.
    pub fn resolve<T: ?Sized>(&self, backend: &Backend<T>) -> Result<Arc<T>, ApiError> {
        if self.state.opened_during_drain { Err(backend::draining()) } else { backend.get().cloned() }
    }

    /// Records that `caller` has authenticated. The connection counts against its first caller.
    pub fn authenticate(&self, caller: &Principal) {
        self.state.authenticate(caller);
    }
}
