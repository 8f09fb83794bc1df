//! The endpoints for health, status and metrics, and who may read them. The server crate supplies their content.
//!
//! ```text
//! without credentials   plain port   TLS port
//! /health/*             served       served
//! /metrics              served       rejected
//! /status               redacted     redacted     (rejected with `require_tls`)
//! ```
//! A user who may not call ListStreams gets the same, except that `require_tls` does not reject its `/status`. A node
//! that accepts any credentials serves everything.

use crate::connection::ConnectionState;
use crate::missing_service::is_for_s3;
use crate::response::{NO_MEMORY, ResponseBody, buffered, full_body};
use crate::server::{HttpServer, reads_own_path};
use crate::unauthenticated::is_charged;
use anabranch_memory::BudgetExhausted;
use anabranch_service::{ApiError, ErrorCode};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

const STATUS_PATH: &str = "/status";
pub(crate) const METRICS_PATH: &str = "/metrics";
const NEEDS_LIST_STREAMS: &str = "The metrics name all streams, so they need the right kinesis:ListStreams.";

/// How much of an endpoint's content the caller may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    Full,
    /// Without the names of streams, their readers and users.
    Redacted,
}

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

/// Maps a path to an endpoint. Only `/status` is ever requested as [`Visibility::Redacted`].
#[derive(Clone)]
pub struct EndpointRoutes(Arc<Find>);

type Find = dyn Fn(&str, Visibility) -> Option<EndpointFuture> + Send + Sync;

impl EndpointRoutes {
    /// Uses `find` to look up a path.
    pub fn new(find: impl Fn(&str, Visibility) -> Option<EndpointFuture> + Send + Sync + 'static) -> Self {
        EndpointRoutes(Arc::new(find))
    }

    /// Matches no path.
    pub fn none() -> Self {
        EndpointRoutes::new(|_, _| None)
    }

    pub(crate) fn find(&self, path: &str, visibility: Visibility) -> Option<EndpointFuture> {
        (self.0)(path, visibility)
    }
}

impl fmt::Debug for EndpointRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EndpointRoutes")
    }
}

impl HttpServer {
    /// Returns `None` if the request is not for an endpoint.
    pub(crate) async fn handle_endpoint(
        &self,
        head: &Parts,
        connection: &ConnectionState,
    ) -> Option<Response<ResponseBody>> {
        let path = head.uri.path();
        let is_read = reads_own_path(head);
        let has_credentials = !self.verifier.accepts_anyone();
        // The client library can sign only a POST.
        let is_signed_status =
            has_credentials && head.method == Method::POST && path == STATUS_PATH && !is_for_s3(head);
        if !is_read && !is_signed_status {
            return None;
        }

        let mut endpoint = self.options.endpoints.find(path, Visibility::Full)?;
        let has_names = path == STATUS_PATH || (path == METRICS_PATH && connection.origin.is_tls);
        if has_names && has_credentials {
            // Redacted metrics would silence the alerts on streams, whereas a failed scrape raises one.
            let has_redacted_form = path == STATUS_PATH;
            let verdict = match self.verifier.may_list_streams(head, connection.origin, self.env.clock.wall()) {
                Ok(false) if !has_redacted_form => Err(ApiError::new(ErrorCode::AccessDenied, NEEDS_LIST_STREAMS)),
                verdict => verdict,
            };
            if let Err(error) = &verdict {
                self.audit_denial(head, connection, &format!("http:{path}"), error);
                if !has_redacted_form || is_signed_status || self.options.require_tls {
                    return Some(self.forbid(head, connection, error).await);
                }
            }
            if !verdict.unwrap_or(false) {
                endpoint = self.options.endpoints.find(path, Visibility::Redacted)?;
            }
        }
        Some(self.send_endpoint(endpoint, head, connection).await)
    }

    /// A small response is sent even if the public budget is exhausted, so that health probes always succeed.
    async fn send_endpoint(
        &self,
        endpoint: EndpointFuture,
        head: &Parts,
        connection: &ConnectionState,
    ) -> Response<ResponseBody> {
        let response = endpoint.await;
        let is_small = response.body.len() <= anabranch_memory::UNCHARGED_BYTES_MAX;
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
