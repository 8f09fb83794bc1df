//! The interface between the server and an AWS service.

use crate::response::{StreamingBody, buffered};
use anabranch_memory::MemoryBudget;
use anabranch_runtime::Env;
use anabranch_service::{ApiError, ErrorCode, RequestContext};
use anabranch_types::{RequestId, Timestamp};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use http_body_util::Either;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The milliseconds that an AWS SDK waits before its next attempt, unless its own backoff is longer.
pub(crate) const RETRY_AFTER: HeaderName = HeaderName::from_static("x-amz-retry-after");

/// The future that [`Service::call`] returns.
pub type ReplyFuture<'a> = Pin<Box<dyn Future<Output = Reply> + Send + 'a>>;

/// An AWS service, such as Kinesis.
///
/// The server reads the body within its limits, verifies the signature and enforces the deadline. It
/// also adds the request id, `Date` and CORS headers, and records the request metrics. The service
/// parses requests and renders all responses, errors included, in its own protocol.
pub trait Service: Send + Sync + 'static {
    /// The service name in a signature's credential scope, such as `kinesis`.
    fn signing_name(&self) -> &'static str;

    /// Whether the head alone shows that a request is meant for this service.
    ///
    /// The server calls this only if the signature is missing or names no registered service. The
    /// result selects the service for [`Service::call_unsigned`] and for the authentication error.
    fn recognizes(&self, _head: &Parts) -> bool {
        false
    }

    /// Whether the service accepts calls yet. Until then the server rejects them without buffering their bodies.
    fn is_ready(&self) -> bool {
        true
    }

    /// The service's own limit on a body. The server stops decompressing at this limit or at its own.
    fn body_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// The operation that the head names, or [`OperationInfo::UNKNOWN`].
    ///
    /// A protocol that names it in the body reports it with [`Reply::with_operation`].
    fn operation(&self, head: &Parts) -> OperationInfo;

    /// Serves an authenticated request. The server may drop the future at any point.
    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a>;

    /// Serves a request without a signature, if its body carries its own credentials. The caller in the context is
    /// anonymous. The request stays on the budgets of unauthenticated clients, so the work must be small.
    fn call_unsigned(&self, _body: &[u8], _context: &RequestContext, _now: Timestamp) -> Option<Reply> {
        None
    }

    /// Renders an error that the server has detected.
    fn reject(&self, head: &Parts, request_id: RequestId, rejection: Rejection) -> Reply;
}

/// How long `operation` may run past its deadline while its records move between nodes. The cluster ends a transfer that
/// stalls, so this only has to cover the longest call between nodes.
pub fn transfer_grace(operation: &str) -> Duration {
    match operation {
        "PutRecord"
        | "PutRecords"
        | "GetRecords"
        | "ReceiveQueueRecords"
        | "ReceiveDeadLetterQueueRecords"
        | "Console.ReadRecords" => Duration::from_secs(120),
        _ => Duration::ZERO,
    }
}

/// What the server needs to know about an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OperationInfo {
    /// The `operation` label in metrics and logs.
    pub name: &'static str,
    /// Whether the operation changes nothing. Only then may the server replace its result with a
    /// retryable error, after a timeout or for lack of memory.
    pub is_read: bool,
}

impl OperationInfo {
    /// For a request that names no known operation.
    pub const UNKNOWN: OperationInfo = OperationInfo { name: "unknown", is_read: false };
}

/// An authenticated `POST` request.
pub struct Call<'a> {
    /// The method, URI and headers.
    pub head: &'a Parts,
    /// The whole body. The server has decompressed gzip, and ignores any other `Content-Encoding`.
    pub body: Bytes,
    /// The SHA-256 of the body as it was sent, if the server verifies signatures.
    pub body_hash: Option<&'a [u8; 32]>,
    /// The caller, request id and deadline.
    pub context: RequestContext,
    /// The clock and randomness. Its task group starts stopping when the node drains.
    pub env: &'a Env,
    /// The caller's memory budget. The server charges `body` and a buffered reply. The service charges
    /// anything larger that it allocates, and the messages of a streaming reply.
    pub memory: &'a MemoryBudget,
    /// Ends the call when cancelled. Pass it to `Charge::hold_for_client`.
    pub evict: &'a CancellationToken,
}

/// An error that the server has detected. Most services only render its status, code and message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// The path and headers exceed their limit.
    HeadTooLarge,
    NotPost,
    BodyTooSlow,
    /// The signature is missing or invalid.
    Unauthenticated {
        error: ApiError,
        /// The body, for a protocol in which a malformed body takes precedence.
        body: Bytes,
    },
    /// Any other error, such as a body that is too large or a node that is draining.
    Other(ApiError),
}

impl Rejection {
    /// The HTTP status that Kinesis uses for this error.
    pub fn status(&self) -> StatusCode {
        match self {
            Rejection::HeadTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Rejection::NotPost => StatusCode::FORBIDDEN,
            Rejection::BodyTooSlow => StatusCode::REQUEST_TIMEOUT,
            Rejection::Unauthenticated { error, .. } | Rejection::Other(error) => {
                StatusCode::from_u16(error.code.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
            }
        }
    }

    /// The error code that Kinesis uses for this error.
    pub fn code(&self) -> &'static str {
        match self {
            Rejection::HeadTooLarge => "RequestHeaderFieldsTooLargeException",
            Rejection::NotPost => ErrorCode::AccessDenied.name(),
            Rejection::BodyTooSlow => "RequestTimeoutException",
            Rejection::Unauthenticated { error, .. } | Rejection::Other(error) => error.code.name(),
        }
    }

    /// The error message. It can be empty or contain client text, so the service must escape it.
    pub fn message(&self) -> &str {
        match self {
            Rejection::HeadTooLarge => "The path and headers of the request are too large.",
            Rejection::NotPost => "Unable to determine service/operation name to be authorized",
            Rejection::BodyTooSlow => "The request body arrived too slowly.",
            Rejection::Unauthenticated { error, .. } | Rejection::Other(error) => &error.message,
        }
    }
}

/// A service's response, with its labels for metrics and logs.
pub struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Either<Bytes, StreamingBody>,
    /// `ok` or the error code.
    pub(crate) code: &'static str,
    pub(crate) operation: Option<OperationInfo>,
    pub(crate) is_charged: bool,
}

impl Reply {
    pub fn ok(content_type: &'static str, body: Bytes) -> Self {
        Reply::buffered(StatusCode::OK, "ok", content_type, body)
    }

    /// An error response. `code` becomes the `code` label in metrics and logs.
    pub fn error(status: StatusCode, code: &'static str, content_type: &'static str, body: Bytes) -> Self {
        Reply::buffered(status, code, content_type, body)
    }

    /// A successful response of unknown length. Its connection counts as busy until the body ends.
    pub fn streaming(content_type: &'static str, body: StreamingBody) -> Self {
        let headers = HeaderMap::from_iter([
            (CONTENT_TYPE, HeaderValue::from_static(content_type)),
            // Otherwise nginx holds events back until its buffer is full.
            (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no")),
        ]);
        Reply {
            status: StatusCode::OK,
            headers,
            body: Either::Right(body),
            code: "ok",
            operation: None,
            is_charged: false,
        }
    }

    pub fn status(&self) -> StatusCode {
        self.status
    }

    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Sets the time after which a retry can succeed. The server adds a default to every 503 response without one.
    #[must_use]
    pub fn with_retry_after(self, wait: Duration) -> Self {
        let millis = u64::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        self.with_header(RETRY_AFTER, millis.into())
    }

    /// Overrides the result of [`Service::operation`].
    #[must_use]
    pub fn with_operation(self, operation: OperationInfo) -> Self {
        Reply { operation: Some(operation), ..self }
    }

    /// Marks a buffered body that holds its own memory, so that it is not charged to the caller.
    #[must_use]
    pub fn charged(self) -> Self {
        Reply { is_charged: true, ..self }
    }

    fn buffered(status: StatusCode, code: &'static str, content_type: &'static str, body: Bytes) -> Self {
        let (head, body) = buffered(status, content_type, body).into_parts();
        Reply { status, headers: head.headers, body: Either::Left(body), code, operation: None, is_charged: false }
    }
}
