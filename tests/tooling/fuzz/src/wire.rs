//! A raw gRPC client over an in-memory connection. It does not validate what it sends.
#![allow(clippy::disallowed_methods, reason = "both ends of a connection are tasks of their target")]

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::DuplexStream;

/// The buffer size in each direction.
pub const PIPE_BYTES: usize = 64 << 10;

/// The client's end of a connection.
#[derive(Clone)]
pub struct Client {
    sender: SendRequest<Full<Bytes>>,
}

/// The response to a call.
#[derive(Debug)]
pub struct GrpcResponse {
    /// `grpc-status`, from the headers or the trailers.
    pub status: u16,
    /// The whole body.
    pub body: Bytes,
}

impl Client {
    /// Performs the HTTP/2 handshake over `io`.
    ///
    /// # Panics
    /// If the other end does not speak HTTP/2.
    pub async fn over(io: DuplexStream) -> Self {
        let (sender, connection) =
            Builder::new(TokioExecutor::new()).handshake(TokioIo::new(io)).await.expect("HTTP/2");
        tokio::spawn(connection);
        Client { sender }
    }

    /// Calls `path`. Returns `None` if a header value is not valid HTTP.
    ///
    /// # Panics
    /// If the response is not valid gRPC. The server must return a status for any input.
    pub async fn call(&mut self, path: &str, headers: &[(&str, &[u8])], body: Bytes) -> Option<GrpcResponse> {
        let mut builder = Request::post(format!("http://node{path}"));
        for (name, value) in [("content-type", &b"application/grpc"[..]), ("te", b"trailers")].iter().chain(headers) {
            builder = builder.header(*name, *value);
        }
        let request = builder.body(Full::new(body)).ok()?;
        let response = self.sender.send_request(request).await.expect("a call gets a response");
        assert_eq!(response.status(), 200, "{path}");
        let (parts, body) = response.into_parts();
        let collected = body.collect().await.expect("a response is complete");
        let status = |headers: &HeaderMap| headers.get("grpc-status")?.to_str().ok()?.parse().ok();
        let status: Option<u16> = status(&parts.headers).or_else(|| collected.trailers().and_then(status));
        let status = status.filter(|status| *status <= 16).expect("a response has a gRPC status");
        Some(GrpcResponse { status, body: collected.to_bytes() })
    }
}

/// Frames a message for gRPC: the compression flag, the length and the bytes.
#[must_use]
pub fn framed(message: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(5 + message.len());
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).expect("an input is short"));
    frame.put_slice(message);
    frame.freeze()
}

/// The messages of a whole body.
///
/// # Panics
/// If the framing is invalid or a message is compressed.
#[must_use]
pub fn messages(mut body: &[u8]) -> Vec<&[u8]> {
    let mut messages = Vec::new();
    while let Some((head, rest)) = body.split_first_chunk::<5>() {
        assert_eq!(head[0], 0, "compression was not requested");
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        let (message, rest) = rest.split_at_checked(length).expect("a frame is whole");
        messages.push(message);
        body = rest;
    }
    assert!(body.is_empty(), "bytes are left over: {body:?}");
    messages
}
