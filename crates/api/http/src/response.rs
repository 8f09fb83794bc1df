//! Response bodies and the headers that describe them.

use crate::pieces::Pieces;
use bytes::Bytes;
use futures::stream::BoxStream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::Frame;
use std::convert::Infallible;

/// Responses up to this size fit a connection's own buffers and are not charged to a budget.
pub(crate) const SMALL_RESPONSE_BYTES: usize = 4 << 10;
/// The error message for an exhausted memory budget.
pub(crate) const NO_MEMORY: &str = "Too many bytes of requests and responses are in flight on this node; retry.";

/// A response body of unknown length.
pub type StreamingBody = StreamBody<BoxStream<'static, Result<Frame<Bytes>, Infallible>>>;

/// A response body of known length.
pub type BufferedBody = Either<Full<Bytes>, Pieces>;

/// A response body, buffered or streaming.
pub type ResponseBody = Either<BufferedBody, StreamingBody>;

/// Builds a response with `Content-Type` and `Content-Length`.
pub(crate) fn buffered(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let length = HeaderValue::from(body.len());
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CONTENT_LENGTH, length);
    response
}

pub(crate) fn full_body(bytes: Bytes) -> ResponseBody {
    Either::Left(Either::Left(Full::new(bytes)))
}
