//! Ends an HTTP/2 connection that has become silent.
//!
//! hyper's own keep-alive waits for the response to a ping. On a slow link that ping queues behind the data, and a
//! healthy connection would be closed in the middle of a transfer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// A stream that fails once the other end has neither sent bytes nor freed space for too long.
pub(super) struct Watched<S> {
    stream: S,
    silence_max: Duration,
    alive_at: Instant,
    timer: Pin<Box<Sleep>>,
    is_blocked: bool,
    received: Arc<AtomicU64>,
}

impl<S> Watched<S> {
    pub fn new(stream: S, silence_max: Duration) -> Self {
        let timer = Box::pin(sleep_until(Instant::now() + silence_max));
        Watched { stream, silence_max, alive_at: Instant::now(), timer, is_blocked: false, received: Arc::default() }
    }

    /// The running total of the bytes that have arrived.
    pub fn received(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.received)
    }

    /// Only a write that had to wait proves something, because a socket accepts the others without the peer.
    fn record_write<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if std::mem::replace(&mut self.is_blocked, written.is_pending()) && written.is_ready() {
            self.alive_at = Instant::now();
        }
        if written.is_ready() { written } else { self.poll_silence(cx) }
    }

    fn poll_silence<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        while self.timer.as_mut().poll(cx).is_ready() {
            let dead_at = self.alive_at + self.silence_max;
            if dead_at <= self.timer.deadline() {
                let reason = format!("nothing arrived for {:?}", self.silence_max);
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)));
            }
            self.timer.as_mut().reset(dead_at);
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, buf) {
            self.alive_at = Instant::now();
            self.received.fetch_add((buf.filled().len() - before) as u64, Ordering::Relaxed);
            return Poll::Ready(read);
        }
        self.poll_silence(cx)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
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
        self.record_write(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.record_write(cx, closed)
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "time is paused, so a sleep only advances it")]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::sleep;

    const SILENCE_MAX: Duration = Duration::from_secs(4);

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_continues_until_the_other_end_stops_reading() {
        let (near, mut far) = duplex(1);
        let mut near = Watched::new(near, SILENCE_MAX);
        let begun = Instant::now();
        let reading = async {
            for _ in 0..10 {
                sleep(Duration::from_secs(3)).await;
                far.read_u8().await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(near.write_all(&[0; 100]), reading);
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(begun.elapsed().as_secs(), 34);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_into_a_free_buffer_is_no_sign_of_life() {
        let (near, _far) = duplex(100);
        let mut near = Watched::new(near, SILENCE_MAX);
        let begun = Instant::now();
        sleep(Duration::from_secs(3)).await;
        near.write_u8(0).await.unwrap();
        assert_eq!(near.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(begun.elapsed().as_secs(), 4);
    }
}
