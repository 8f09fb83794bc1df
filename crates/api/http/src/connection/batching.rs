//! Lets the streams of an HTTP/2 connection share TLS records and system calls.
//!
//! The HTTP/2 library flushes each data frame by itself, and the scheduler runs a connection as soon as one stream has a
//! frame. A put that wakes a hundred subscriptions would therefore cause a hundred small writes.

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// rustls buffers as much.
const BATCH_BYTES_MAX: usize = 64 << 10;
/// A larger write costs less than its copy.
const COPIED_BYTES_MAX: usize = 32 << 10;

/// A byte stream that can postpone its flushes until the end of [`BatchingIo::drive`]'s current poll. Clones share it.
pub(super) struct BatchingIo<T>(Arc<Mutex<Batch<T>>>);

struct Batch<T> {
    io: T,
    bytes: BytesMut,
    is_open: bool,
    /// Whether `io` may have bytes whose flush was postponed.
    owes_flush: bool,
}

impl<T> Clone for BatchingIo<T> {
    fn clone(&self) -> Self {
        BatchingIo(Arc::clone(&self.0))
    }
}

impl<T: AsyncWrite + Unpin> BatchingIo<T> {
    pub(super) fn new(io: T) -> Self {
        BatchingIo(Arc::new(Mutex::new(Batch { io, bytes: BytesMut::new(), is_open: false, owes_flush: false })))
    }

    /// Runs `connection`, which writes to a clone. While `batches` holds, each poll first lets the other ready tasks run,
    /// and its writes are sent together. An idle node has no such tasks, so it adds no delay. Cancel-safe.
    ///
    /// # Errors
    /// That of a postponed write.
    pub(super) async fn drive<F: Future + Unpin>(
        &self,
        mut connection: F,
        batches: impl Fn() -> bool,
    ) -> io::Result<F::Output> {
        loop {
            self.0.lock().is_open = batches();
            let polled = futures::poll!(&mut connection);
            self.0.lock().is_open = false;
            if let Poll::Ready(output) = polled {
                return Ok(output);
            }

            let flush = std::future::poll_fn(|cx| self.0.lock().poll_postponed(cx));
            if let Poll::Ready(Err(error)) = futures::poll!(flush) {
                return Err(error);
            }

            futures::pending!();
            if batches() {
                tokio::task::yield_now().await;
            }
        }
    }
}

impl<T: AsyncWrite + Unpin> Batch<T> {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.bytes.is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, &self.bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.bytes.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        // An idle connection keeps no buffer.
        self.bytes = BytesMut::new();
        ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        self.owes_flush = false;
        Poll::Ready(Ok(()))
    }

    fn poll_postponed(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.owes_flush { self.poll_flush(cx) } else { Poll::Ready(Ok(())) }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for BatchingIo<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for BatchingIo<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut batch = self.0.lock();
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        let is_copied = batch.is_open && bytes <= COPIED_BYTES_MAX;
        if !is_copied || batch.bytes.len() + bytes > BATCH_BYTES_MAX {
            ready!(batch.poll_send(cx))?;
        }
        if !is_copied {
            return Pin::new(&mut batch.io).poll_write_vectored(cx, pieces);
        }

        let space = BATCH_BYTES_MAX - batch.bytes.len();
        batch.bytes.reserve(space);
        pieces.iter().for_each(|piece| batch.bytes.extend_from_slice(piece));
        batch.owes_flush = true;
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut batch = self.0.lock();
        if batch.is_open && batch.owes_flush { Poll::Ready(Ok(())) } else { batch.poll_flush(cx) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut batch = self.0.lock();
        ready!(batch.poll_postponed(cx))?;
        Pin::new(&mut batch.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
