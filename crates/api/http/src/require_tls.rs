//! Enforces [`HttpOptions::require_tls`](crate::HttpOptions::require_tls).

use crate::connection::ConnectionState;
use crate::endpoints::{METRICS_PATH, Visibility};
use crate::request::random_ids;
use crate::response::{ResponseBody, buffered, full_body};
use crate::server::{HttpServer, reads_own_path};
use anabranch_service::{ApiError, ErrorCode};
use anabranch_types::{Reason, RequestId};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode};
use hyper::body::Body;

const USE_TLS: &str = "This port serves only health probes and metrics, because require_tls is set. Use the TLS port.";
/// Source: gRPC status codes.
const PERMISSION_DENIED: HeaderValue = HeaderValue::from_static("7");

impl HttpServer {
    /// Whether a gRPC call may use this connection.
    pub(crate) fn admits_protocol(&self, head: &Parts, connection: &ConnectionState) -> bool {
        !self.options.require_tls || connection.origin.is_tls || head.uri.path().starts_with("/grpc.health.v1.Health/")
    }

    /// Responds to a request that the setting affects. Returns `None` if the usual routes apply.
    pub(crate) async fn enforce_tls<B: Body<Data = Bytes> + Unpin>(
        &self,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
    ) -> Option<Response<ResponseBody>> {
        let path = head.uri.path();
        let is_open = path == METRICS_PATH || path.starts_with("/health/");
        let is_endpoint = || reads_own_path(head) && self.options.endpoints.find(path, Visibility::Full).is_some();
        if connection.origin.is_tls || (is_open && is_endpoint()) {
            return None;
        }
        // A client that is still sending would see a reset instead of the error.
        if head.version < http::Version::HTTP_2 && !body.is_end_stream() {
            self.discard(head, body, connection).await;
        }
        let error = ApiError::new(ErrorCode::AccessDenied, USE_TLS).about(Reason::TlsRequired);
        self.audit_denial(head, connection, "http:plaintext", &error);
        Some(self.forbid(head, connection, &error).await)
    }

    pub(crate) fn audit_denial(&self, head: &Parts, connection: &ConnectionState, action: &str, error: &ApiError) {
        // `anabranch status` signs only after an unsigned attempt.
        if error.code != ErrorCode::MissingAuthenticationToken {
            let id = RequestId(random_ids(&self.env).0.as_u128());
            self.verifier.audit_rejection(head, id, connection.origin, action, error.code.name());
        }
    }

    /// A rejection that AWS SDKs, gRPC clients and the admin commands all understand.
    pub(crate) async fn forbid(
        &self,
        head: &Parts,
        connection: &ConnectionState,
        error: &ApiError,
    ) -> Response<ResponseBody> {
        let code = error.code.name();
        if !connection.origin.is_tls && self.protocol.as_ref().is_some_and(|protocol| protocol.matches(head)) {
            let mut response = buffered(StatusCode::OK, "application/grpc", Bytes::new());
            response.headers_mut().insert("grpc-status", PERMISSION_DENIED);
            response.headers_mut().insert("grpc-message", HeaderValue::from_static(USE_TLS));
            response.headers_mut().insert(Reason::HEADER, HeaderValue::from_static(Reason::TlsRequired.name()));
            return response.map(full_body);
        }
        let body = serde_json::json!({ "__type": code, "error": code, "message": error.message }).to_string();
        let (parts, body) = buffered(StatusCode::FORBIDDEN, "application/json", body.into()).into_parts();
        Response::from_parts(parts, self.hold_if_unauthenticated(body, head, connection).await)
    }
}
