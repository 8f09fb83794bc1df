//! Tracks a connection's activity, to detect idle connections and slow request heads.
//!
//! hyper's own head timeout cannot be used, because it also closes connections that are waiting for their next
//! request.

use super::MalformedHeads;
use super::slots::Slot;
use crate::options::HttpTimeouts;
use anabranch_memory::Outflow;
use anabranch_runtime::TRANSFER_BYTES_PER_SECOND_MIN;
use anabranch_types::limits::SUBSCRIPTION_DURATION;
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// An HTTP/2 write up to this size holds only control frames: a few pings (17 bytes) or window updates (13 bytes).
/// Source: RFC 9113, section 6.
const CONTROL_BYTES_MAX: usize = 100;
/// How long a connection must be quiet to count as unused. A stopping node thus waits for a request that was sent before
/// its client received GOAWAY.
const UNUSED_AFTER: Duration = Duration::from_secs(1);
/// How long it waits for written bytes to be read. It cannot tell a slow client from one that has read everything, and
/// the slow one can repeat its call.
const READ_TIME_MAX: Duration = Duration::from_secs(4);

/// A connection's activity. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Activity {
    state: Arc<Mutex<State>>,
    /// Each request has a token in it until the last byte of its response is written.
    unsent: TaskTracker,
}

#[derive(Debug)]
struct State {
    /// Requests without a complete response.
    open_requests: usize,
    /// Whether a response has been a stream, such as a subscription.
    has_streamed: bool,
    /// When the first bytes of an incomplete head arrived. HTTP/2 receives control frames at any time, so there this
    /// is tracked only before the first request.
    head_since: Option<Instant>,
    /// Whether the connection uses HTTP/2. `None` before the first request.
    multiplexed: Option<bool>,
    /// The last time that a request began or ended, or bytes were written.
    active_at: Instant,
    /// When a client that reads at the minimum rate has all written bytes. They may be in sockets and proxies until then.
    read_by: Instant,
    /// Whether the last write, flush or shutdown waits for the client.
    is_blocked: bool,
    /// See [`Activity::linger`].
    lingers: bool,
}

/// The result of checking a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    /// It is healthy.
    CheckAgainAt(Instant),
    /// It has reached the idle timeout. Shut it down gracefully.
    Idle,
    /// A request head has timed out. Drop the connection.
    HeadOverdue,
    /// An HTTP/1.1 client has read nothing until well after the end of its subscription. Drop the connection.
    Unread,
}

/// Counts as an open request until it is dropped.
#[derive(Debug)]
pub(super) struct OpenRequest {
    state: Arc<Mutex<State>>,
    pub(super) unsent: TaskTrackerToken,
}

impl Activity {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        let state = State {
            open_requests: 0,
            has_streamed: false,
            head_since: Some(now),
            multiplexed: None,
            active_at: now,
            read_by: now,
            is_blocked: false,
            lingers: false,
        };
        // A closed tracker still issues tokens, and its `wait` ends whenever it has none.
        let unsent = TaskTracker::new();
        unsent.close();
        Activity { state: Arc::new(Mutex::new(state)), unsent }
    }

    /// Records that a request head is complete.
    pub(super) fn begin_request(&self, multiplexed: bool) -> OpenRequest {
        let mut state = self.state.lock();
        state.open_requests += 1;
        state.head_since = None;
        state.multiplexed = Some(multiplexed);
        state.active_at = Instant::now();
        OpenRequest { state: Arc::clone(&self.state), unsent: self.unsent.token() }
    }

    pub(super) fn open_requests(&self) -> usize {
        self.state.lock().open_requests
    }

    /// Completes when every request has had its whole response written.
    pub(super) async fn responses_written(&self) {
        self.unsent.wait().await;
    }

    /// Completes after `stop`, once the connection is unused and its client has had the time to read everything.
    ///
    /// A graceful HTTP/2 shutdown waits for the reply to a ping. Clients such as curl send it only during a call, and httpx
    /// not at all. A subscriber replies when it reaches its last event, so its connection is left to that shutdown.
    pub(super) async fn stays_unused_after(&self, stop: impl Future<Output = ()>) {
        stop.await;
        if !self.unsent.is_empty() && self.state.lock().has_streamed {
            return std::future::pending().await;
        }
        self.unused().await;
    }

    /// Completes once the connection has been unused for a moment from now on, and its client has had the time to read
    /// everything. At that moment it has no open request and nothing to write. Cancel-safe.
    pub(super) async fn unused(&self) {
        let begun = Instant::now();
        loop {
            self.responses_written().await;
            let used_until = {
                let state = self.state.lock();
                if state.is_blocked { Instant::now() } else { state.read_by.max(state.active_at) }
            };
            let unused_at = used_until.max(begun) + UNUSED_AFTER;
            if unused_at <= Instant::now() && self.unsent.is_empty() {
                return;
            }
            sleep_until(unused_at).await;
        }
    }

    /// Lets the client close first, within the idle timeout. If its window update reached a closed socket, the kernel
    /// would reset the connection and discard the end of the last response.
    pub(super) fn linger(&self) {
        self.state.lock().lingers = true;
    }

    pub(super) fn status(&self, now: Instant, timeouts: &HttpTimeouts) -> Status {
        let HttpTimeouts { header_read: head_read, idle, drain, .. } = *timeouts;
        let state = self.state.lock();
        if state.open_requests > 0 {
            // HTTP/2 detects such a client by its pings.
            let is_stalled = state.is_blocked && state.multiplexed == Some(false);
            let is_unread = is_stalled && state.active_at + SUBSCRIPTION_DURATION + drain <= now;
            return if is_unread { Status::Unread } else { Status::CheckAgainAt(now + head_read) };
        }
        if let Some(since) = state.head_since {
            let due = since + head_read;
            return if due <= now { Status::HeadOverdue } else { Status::CheckAgainAt(due) };
        }
        let due = state.active_at + idle;
        if due <= now { Status::Idle } else { Status::CheckAgainAt(due.min(now + head_read)) }
    }

    fn bytes_read(&self) {
        let mut state = self.state.lock();
        if state.open_requests == 0 && state.head_since.is_none() && state.multiplexed != Some(true) {
            state.head_since = Some(Instant::now());
        }
    }

    /// HTTP/2 control frames do not count as activity. They would keep an unused connection open forever.
    fn bytes_written(&self, bytes: usize) {
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.multiplexed != Some(true) || bytes > CONTROL_BYTES_MAX {
            state.active_at = now;
        }
        let read_time = Duration::from_secs(bytes as u64) / TRANSFER_BYTES_PER_SECOND_MIN;
        state.read_by = (state.read_by.max(now) + read_time).min(now + READ_TIME_MAX);
    }
}

impl OpenRequest {
    pub(super) fn mark_streaming(&self) {
        self.state.lock().has_streamed = true;
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.open_requests -= 1;
        state.active_at = Instant::now();
    }
}

/// A byte stream that reports its reads and writes to an [`Activity`], its reads to a [`Slot`] and its writes to an [`Outflow`].
pub(super) struct TrackedIo<T> {
    pub(super) io: T,
    pub(super) activity: Activity,
    pub(super) slot: Slot,
    pub(super) outflow: Outflow,
    pub(super) malformed: MalformedHeads,
}

impl<T> TrackedIo<T> {
    /// Records the result of a write that began with `first`.
    fn wrote(&self, first: &[u8], result: &Poll<std::io::Result<usize>>) {
        let multiplexed = {
            let mut state = self.activity.state.lock();
            state.is_blocked = result.is_pending();
            state.multiplexed
        };
        let Poll::Ready(Ok(bytes)) = *result else { return self.outflow.connection_is_full() };
        self.activity.bytes_written(bytes);
        self.outflow.connection_wrote(bytes);
        if multiplexed.is_none() {
            self.malformed.inspect(&first[..bytes.min(first.len())]);
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for TrackedIo<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.io).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.activity.bytes_read();
            self.slot.received(buffer.filled().len() - before);
        }
        result
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TrackedIo<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.wrote(bytes, &result);
        result
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write_vectored(cx, pieces);
        self.wrote(pieces.first().map_or(&[], |piece| piece), &result);
        result
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let result = Pin::new(&mut self.io).poll_flush(cx);
        self.activity.state.lock().is_blocked = result.is_pending();
        result
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let mut is_reading = self.activity.state.lock().lingers;
        while is_reading {
            let mut bytes = [0; 1024];
            let mut discarded = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut discarded))?;
            is_reading = !discarded.filled().is_empty();
        }
        let result = Pin::new(&mut self.io).poll_shutdown(cx);
        // A connection that is closing must never count as unused, or it would read another request.
        self.activity.state.lock().is_blocked = result.is_pending();
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: Duration = Duration::from_secs(10);

    async fn after(activity: &Activity, seconds: u64) -> Status {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        activity.status(Instant::now(), &HttpTimeouts::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_without_a_request_is_overdue() {
        let activity = Activity::new();
        assert_eq!(after(&activity, 9).await, Status::CheckAgainAt(Instant::now() + Duration::from_secs(1)));
        activity.bytes_read();
        assert_eq!(after(&activity, 1).await, Status::HeadOverdue);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_may_take_long_and_then_the_connection_may_idle() {
        let activity = Activity::new();
        let request = activity.begin_request(false);
        assert_eq!(after(&activity, 1000).await, Status::CheckAgainAt(Instant::now() + HEAD));
        drop(request);
        assert_eq!(after(&activity, 89).await, Status::CheckAgainAt(Instant::now() + Duration::from_secs(1)));
        assert_eq!(after(&activity, 1).await, Status::Idle);
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_head_is_timed_from_its_first_byte() {
        let activity = Activity::new();
        drop(activity.begin_request(false));
        assert_eq!(after(&activity, 60).await, Status::CheckAgainAt(Instant::now() + HEAD));
        activity.bytes_read();
        after(&activity, 9).await;
        activity.bytes_read();
        assert_eq!(after(&activity, 1).await, Status::HeadOverdue);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_is_still_being_sent_keeps_its_connection() {
        for multiplexed in [false, true] {
            let activity = Activity::new();
            drop(activity.begin_request(multiplexed));
            for _ in 0..20 {
                activity.bytes_written(4096);
                assert_eq!(after(&activity, 60).await, Status::CheckAgainAt(Instant::now() + HEAD), "{multiplexed}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pings_count_neither_as_heads_nor_as_activity() {
        let activity = Activity::new();
        drop(activity.begin_request(true));
        for _ in 0..8 {
            activity.bytes_read();
            activity.bytes_written(17);
            assert_eq!(after(&activity, 10).await, Status::CheckAgainAt(Instant::now() + HEAD));
        }
        assert_eq!(after(&activity, 10).await, Status::Idle);
    }
}
