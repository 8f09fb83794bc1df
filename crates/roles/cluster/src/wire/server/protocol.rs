//! Distinguishes a link, or a request for checksums, from HTTP/2 by its first byte.
//!
//! The server cannot wait for that byte, because a caller with TLS waits for the server's first bytes. HTTP/2 therefore
//! starts on every connection, and loses it at its first read if the caller wants something else.

use crate::wire::checksummed;
use crate::wire::link::handshake;
use crate::wire::network::PeerStream;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

type Stream = Box<dyn PeerStream>;

/// A connection as HTTP/2 sees it.
pub(super) struct Http2Stream {
    /// `None` once it has been passed on.
    stream: Option<Stream>,
    /// `None` after the first byte.
    link: Option<oneshot::Sender<(u8, Stream)>>,
}

impl Http2Stream {
    /// If the connection is not HTTP/2, the receiver gets its first byte and the rest, and HTTP/2 gets errors.
    pub fn new(stream: Stream) -> (Self, oneshot::Receiver<(u8, Stream)>) {
        let (link, linked) = oneshot::channel();
        (Http2Stream { stream: Some(stream), link: Some(link) }, linked)
    }

    fn stream(&mut self) -> io::Result<Pin<&mut Stream>> {
        self.stream.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl AsyncRead for Http2Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.link.is_none() || buf.remaining() == 0 {
            return self.stream()?.poll_read(cx, buf);
        }
        let mut byte = [0];
        let mut first = ReadBuf::new(&mut byte);
        ready!(self.stream()?.poll_read(cx, &mut first))?;
        if let (Some(link), [mark @ (handshake::MARK | checksummed::MARK)]) = (self.link.take(), first.filled()) {
            drop(self.stream.take().map(|stream| link.send((*mark, stream))));
        }
        buf.put_slice(first.filled());
        Poll::Ready(self.stream().map(drop))
    }
}

impl AsyncWrite for Http2Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.is_write_vectored())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_shutdown(cx)
    }
}
