//! Unauthenticated `GET` and `HEAD` endpoints for health, status and metrics. The server crate supplies their content.

use crate::connection::ConnectionState;
use crate::response::{NO_MEMORY, ResponseBody, SMALL_RESPONSE_BYTES, buffered, full_body};
use crate::server::HttpServer;
use crate::unauthenticated::is_charged;
use anabranch_runtime::BudgetExhausted;
use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

/// The response of an endpoint or an admin route.
#[derive(Debug, Clone)]
pub struct EndpointResponse {
    pub status: StatusCode,
    /// The media type, such as `text/plain; version=0.0.4`.
    pub content_type: &'static str,
    pub body: Bytes,
}

impl EndpointResponse {
    pub(crate) fn into_http(self) -> Response<ResponseBody> {
        buffered(self.status, self.content_type, self.body).map(full_body)
    }
}

/// Produces an [`EndpointResponse`]. It runs on the connection's worker, so it must move slow work elsewhere.
pub type EndpointFuture = Pin<Box<dyn Future<Output = EndpointResponse> + Send>>;

/// Maps the path of a `GET` or `HEAD` request to an endpoint. It needs no signature, unless TLS is required.
#[derive(Clone)]
pub struct EndpointRoutes(Arc<Find>);

type Find = dyn Fn(&str) -> Option<EndpointFuture> + Send + Sync;

impl EndpointRoutes {
    /// Uses `find` to look up a path.
    pub fn new(find: impl Fn(&str) -> Option<EndpointFuture> + Send + Sync + 'static) -> Self {
        EndpointRoutes(Arc::new(find))
    }

    /// Matches no path.
    pub fn none() -> Self {
        EndpointRoutes::new(|_| None)
    }

    pub(crate) fn find(&self, path: &str) -> Option<EndpointFuture> {
        (self.0)(path)
    }
}

impl fmt::Debug for EndpointRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EndpointRoutes")
    }
}

impl HttpServer {
    /// A small response is sent even if the public budget is exhausted, so that health probes always succeed.
    pub(crate) async fn handle_endpoint(
        &self,
        endpoint: EndpointFuture,
        head: &Parts,
        connection: &ConnectionState,
    ) -> Response<ResponseBody> {
        let response = endpoint.await;
        let is_small = response.body.len() <= SMALL_RESPONSE_BYTES;
        if is_small && !is_charged(head, connection) {
            return response.into_http();
        }
        match self.hold_until_read(response.body.clone(), head, connection).await {
            Ok(body) => response.into_http().map(|_| body),
            Err(BudgetExhausted) if is_small => response.into_http(),
            Err(BudgetExhausted) => {
                buffered(StatusCode::SERVICE_UNAVAILABLE, "text/plain", NO_MEMORY.into()).map(full_body)
            }
        }
    }
}
