//! Shows whether a client is reading its response. The kernel holds few unsent bytes, so the socket's writes show that.

use anabranch_runtime::{
    BUFFER_DRAIN_MAX, STALLED_AFTER, TRANSFER_BYTES_PER_SECOND_MIN, UNSENT_BYTES_MAX, transfer_time,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The way from one call to its client. Clones share it.
#[derive(Debug, Clone)]
pub struct Outflow(Arc<Call>);

#[derive(Debug)]
struct Call {
    socket: Arc<Mutex<Socket>>,
    wrote_at: Mutex<Instant>,
    excused_until: Mutex<Instant>,
    evict: CancellationToken,
}

#[derive(Debug)]
struct Socket {
    /// Until then, it has kept the minimum rate.
    moves_until: Instant,
    is_full: bool,
}

impl Default for Outflow {
    fn default() -> Self {
        Outflow::of_connection(CancellationToken::new())
    }
}

impl Outflow {
    /// That of a connection, and of its calls if it has one at a time. An eviction cancels `close`.
    pub fn of_connection(close: CancellationToken) -> Self {
        Outflow::new(Arc::new(Mutex::new(Socket { moves_until: Instant::now(), is_full: false })), close)
    }

    /// That of a call which shares this connection with others, and is evicted alone.
    #[must_use]
    pub fn for_call(&self) -> Self {
        Outflow::new(Arc::clone(&self.0.socket), CancellationToken::new())
    }

    fn new(socket: Arc<Mutex<Socket>>, evict: CancellationToken) -> Self {
        let now = Instant::now();
        Outflow(Arc::new(Call { socket, wrote_at: now.into(), excused_until: now.into(), evict }))
    }

    /// Cancelled when others need the memory of the call.
    pub fn evict(&self) -> &CancellationToken {
        &self.0.evict
    }

    /// Reports that the socket has accepted `bytes`. They earn the time that they take at the minimum rate.
    pub fn connection_wrote(&self, bytes: usize) {
        let now = Instant::now();
        let earned = Duration::from_secs(bytes as u64) / TRANSFER_BYTES_PER_SECOND_MIN;
        let next_write_by = now + transfer_time(UNSENT_BYTES_MAX);
        let mut socket = self.0.socket.lock();
        *socket = Socket { moves_until: (now.max(socket.moves_until) + earned).min(next_write_by), is_full: false };
        *self.0.wrote_at.lock() = now;
    }

    /// Reports that the socket has refused a write.
    pub fn connection_is_full(&self) {
        self.0.socket.lock().is_full = true;
    }

    /// Reports that the connection has taken bytes of this call.
    pub fn call_wrote(&self) {
        *self.0.wrote_at.lock() = Instant::now();
    }

    /// Lets the call count as moving for some seconds, because its client has shown that it is alive and at work.
    pub fn excuse(&self) {
        *self.0.excused_until.lock() = Instant::now() + STALLED_AFTER;
    }

    /// Whether the socket accepts nothing, and will have stopped moving `within` that time.
    pub fn is_stuck(&self, within: Duration) -> bool {
        let socket = self.0.socket.lock();
        socket.is_full && socket.moves_until <= Instant::now() + within
    }

    /// Whether a response that has been ready `since` then is moving. It may wait behind the other calls of a moving
    /// connection, but not for ever.
    pub(super) fn is_moving(&self, since: Instant, now: Instant) -> bool {
        let is_in_line = now < since.max(*self.0.wrote_at.lock()) + BUFFER_DRAIN_MAX;
        (is_in_line && now < self.0.socket.lock().moves_until) || now < *self.0.excused_until.lock()
    }
}
