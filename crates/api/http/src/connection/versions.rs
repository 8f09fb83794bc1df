//! Runs HTTP/1.1 or HTTP/2 with prior knowledge on a connection, as its first bytes select.
//!
//! hyper keeps the buffers of a connection at the largest size that they have had. An unused HTTP/1.1 connection has no
//! other state, so it leaves hyper until its next request begins.

use super::Requests;
use super::calls::Calls;
use super::late_streams::LateStreamFilter;
use super::slots::Buffers;
use crate::options::HttpOptions;
use bytes::Bytes;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::future::poll_fn;
use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio_util::sync::CancellationToken;

/// The first bytes of an HTTP/2 client. Source: RFC 9113, 3.4.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The read buffer of an HTTP/1.1 connection, which bounds a request head and a body chunk. It is also
/// the maximum HTTP/2 frame size.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// The response bytes buffered for one HTTP/2 stream before its handler waits. A larger chunk is still accepted whole,
/// and the handler prepares the next one meanwhile. A larger buffer would undo the small batches of a reader with many
/// shards: while the socket is full, each stream would collect batches until it had filled its buffer.
const SEND_BUFFER_BYTES: usize = 16 << 10;
/// For each stream that a client may open, how many it may reset before the server has accepted them (CVE-2023-44487).
/// While the node is paused, a client's calls time out, and so do their retries.
const PENDING_RESETS_PER_STREAM: usize = 4;
/// For each stream that a client may open, how many the server resets for errors before it closes the connection. This
/// count never decreases, and it includes late frames for streams that the server has already rejected.
const ERROR_RESETS_PER_STREAM: usize = 16;

/// A byte stream whose clones share it.
pub(super) trait SharedIo: AsyncRead + AsyncWrite + Clone + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Clone + Unpin + Send + 'static> SharedIo for T {}

/// Serves `requests` until the connection ends. Cancelling `shutdown` lets the open requests finish, and reads no more.
///
/// # Errors
/// The connection has failed, or the client has violated the protocol.
pub(super) async fn serve(mut io: impl SharedIo, requests: &Requests, shutdown: &CancellationToken) -> io::Result<()> {
    let mut unread = Vec::new();
    while PREFACE.starts_with(&unread) && unread.len() < PREFACE.len() {
        if !read_more(&mut io, &mut unread, shutdown).await? {
            return Ok(());
        }
    }
    // The futures are boxed, so that a connection has only the one that it needs.
    if unread.starts_with(PREFACE) {
        return Box::pin(serve_http2(io, unread, requests, shutdown)).await.map_err(io::Error::other);
    }
    loop {
        let served = Box::pin(serve_http1(io.clone(), unread, requests, shutdown)).await;
        let Some(rest) = served.map_err(io::Error::other)? else { return Ok(()) };
        unread = rest;
        requests.state.slot.set_buffers(Buffers::None);
        if unread.is_empty() && !read_more(&mut io, &mut unread, shutdown).await? {
            return Ok(());
        }
    }
}

/// Waits without a buffer until a few bytes arrive. Returns false if the connection has ended instead.
async fn read_more(io: &mut impl SharedIo, unread: &mut Vec<u8>, shutdown: &CancellationToken) -> io::Result<bool> {
    let read = poll_fn(|cx| {
        let mut bytes = [0; PREFACE.len()];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut *io).poll_read(cx, &mut buffer))?;
        unread.extend_from_slice(buffer.filled());
        Poll::Ready(io::Result::Ok(!buffer.filled().is_empty()))
    });
    let has_read = shutdown.run_until_cancelled(read).await.transpose()?.unwrap_or(false);
    if !has_read {
        io.shutdown().await?;
    }
    Ok(has_read)
}

/// `io`, with the bytes that were already read from it in front.
fn rewound(io: impl SharedIo, unread: Vec<u8>) -> impl AsyncRead + Unpin + Send + 'static {
    AsyncReadExt::chain(Cursor::new(Bytes::from(unread)), io)
}

/// Returns `None` when the connection has ended. Once it is unused, returns what has arrived of the next request.
async fn serve_http1(
    io: impl SharedIo,
    unread: Vec<u8>,
    requests: &Requests,
    shutdown: &CancellationToken,
) -> hyper::Result<Option<Vec<u8>>> {
    requests.state.slot.set_buffers(Buffers::Http1);
    let io = TokioIo::new(tokio::io::join(rewound(io.clone(), unread), io));
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(READ_BUFFER_BYTES)
        .auto_date_header(false)
        .serve_connection(io, service_fn(|request| requests.respond(request, None)));
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        result = &mut connection => return result.map(|()| None),
        () = requests.activity.unused() => return Ok(Some(connection.into_parts().read_buf.to_vec())),
    }
    Pin::new(&mut connection).graceful_shutdown();
    (&mut connection).await.map(|()| None)
}

async fn serve_http2(
    io: impl SharedIo,
    unread: Vec<u8>,
    requests: &Requests,
    shutdown: &CancellationToken,
) -> hyper::Result<()> {
    requests.state.slot.set_buffers(Buffers::Http2);
    let calls = Calls::new(requests.state.outflow.clone());
    let service = service_fn(|request| requests.respond(request, Some(calls.begin())));
    let io = TokioIo::new(tokio::io::join(LateStreamFilter::new(rewound(io.clone(), unread), PREFACE.len()), io));
    let mut connection = http2_builder(&requests.server.options, calls.clone()).serve_connection(io, service);
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        result = &mut connection => return result,
    }
    Pin::new(&mut connection).graceful_shutdown();
    (&mut connection).await
}

fn http2_builder(options: &HttpOptions, calls: Calls) -> http2::Builder<Calls> {
    let HttpOptions { limits, timeouts, .. } = options;
    let streams_max = limits.concurrent_streams_max as usize;
    let mut builder = http2::Builder::new(calls);
    builder
        .timer(TokioTimer::new())
        .max_header_list_size(limits.header_bytes_max)
        .max_frame_size(READ_BUFFER_BYTES as u32)
        .max_concurrent_streams(limits.concurrent_streams_max)
        .max_pending_accept_reset_streams(streams_max * PENDING_RESETS_PER_STREAM)
        .max_local_error_reset_streams(streams_max * ERROR_RESETS_PER_STREAM)
        .initial_stream_window_size(limits.stream_window_bytes)
        .initial_connection_window_size(limits.connection_window_bytes)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .keep_alive_interval(timeouts.ping_interval)
        .keep_alive_timeout(timeouts.ping_timeout)
        .auto_date_header(false);
    builder
}
