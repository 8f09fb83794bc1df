//! Fails a connection whose other end has become silent.
//!
//! hyper's own keep-alive waits for the response to a ping. On a slow link that ping queues behind the data, and a
//! healthy connection would be closed in the middle of a transfer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// Decides how long the other end of a [`Watched`] stream may be silent.
pub trait SilencePolicy: Unpin {
    /// Whether a flush or a shutdown counts as a write. A bare socket completes both without the other end.
    const WATCHES_FLUSH: bool;

    fn record_read(&mut self, bytes: usize);

    /// Only a write that had to wait is recorded, because a socket accepts the others without the other end.
    fn record_write(&mut self, waited: Duration);

    /// Runs the check that was `due`, and returns the time of the next one, or the reason to fail the stream.
    fn check(&mut self, due: Instant) -> Result<Instant, String>;
}

/// A stream that fails once the other end has neither sent bytes nor freed space for too long.
pub struct Watched<S, P> {
    stream: S,
    policy: P,
    timer: Pin<Box<Sleep>>,
    blocked_since: Option<Instant>,
}

impl<S, P: SilencePolicy> Watched<S, P> {
    pub fn new(stream: S, policy: P, first_check_after: Duration) -> Self {
        Watched { stream, policy, timer: Box::pin(sleep(first_check_after)), blocked_since: None }
    }

    pub fn policy(&self) -> &P {
        &self.policy
    }

    fn record_write<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_pending() {
            self.blocked_since.get_or_insert_with(Instant::now);
            return self.poll_silence(cx);
        }
        if let Some(since) = self.blocked_since.take() {
            self.policy.record_write(since.elapsed());
        }
        written
    }

    fn poll_silence<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        while self.timer.as_mut().poll(cx).is_ready() {
            match self.policy.check(self.timer.deadline()) {
                Ok(next) => self.timer.as_mut().reset(next),
                Err(reason) => return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason))),
            }
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin, P: SilencePolicy> AsyncRead for Watched<S, P> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, buf) {
            self.policy.record_read(buf.filled().len() - before);
            return Poll::Ready(read);
        }
        self.poll_silence(cx)
    }
}

impl<S: AsyncWrite + Unpin, P: SilencePolicy> AsyncWrite for Watched<S, P> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.record_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.record_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if P::WATCHES_FLUSH { self.record_write(cx, flushed) } else { flushed }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(cx);
        if P::WATCHES_FLUSH { self.record_write(cx, closed) } else { closed }
    }
}
