//! Response bodies and the headers that describe them.

use crate::pieces::Pieces;
use anabranch_memory::UNCHARGED_BYTES_MAX;
use bytes::Bytes;
use futures::stream::BoxStream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, Version};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::Frame;
use std::convert::Infallible;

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

/// Whether a response of `bytes` needs chunked encoding, so that its client notices if the connection ends before it.
///
/// botocore does not check a body against `Content-Length`. It returns a cut response as a success without fields, which
/// a reader takes for the end of its shard. A small response is written whole or not at all.
///
/// A proxy that calls with HTTP/2 passes on the length if there is one, and otherwise uses chunks. HTTP/1.0 has none.
pub(crate) fn needs_chunks(request: &Parts, bytes: usize) -> bool {
    let is_botocore = |agent: &str| agent.contains("Botocore/") || agent.starts_with("aws-cli/");
    let agent = || request.headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    bytes > UNCHARGED_BYTES_MAX && request.version >= Version::HTTP_11 && agent().is_some_and(is_botocore)
}
