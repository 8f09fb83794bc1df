//! One direction between two nodes, and its faults.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How fast bytes pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Pace {
    /// The latency of each byte.
    pub delay: Duration,
    /// The maximum random extra latency. Bytes are never reordered.
    pub jitter: Duration,
    /// The bandwidth that the link's connections share. `None` is unlimited.
    pub bytes_per_second: Option<NonZeroU64>,
}

/// Why a link is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Held {
    /// Held bytes are delivered when it is healed.
    Stalled,
    /// Connections are reset when it is healed, as if they had timed out.
    Cut,
}

#[derive(Debug, Clone, Copy, Default)]
struct State {
    pace: Pace,
    held: Option<Held>,
    /// How often connections were reset.
    resets: u64,
}

/// One direction between two nodes. Connections check it before each chunk.
#[derive(Debug, Default)]
pub struct Link {
    state: watch::Sender<State>,
    /// When the bandwidth is free for the next chunk.
    free_at: Mutex<Option<Instant>>,
    connections: AtomicU64,
    bytes: AtomicU64,
}

impl Link {
    /// Sets the pace of later bytes.
    pub fn set(&self, pace: Pace) {
        self.state.send_modify(|state| state.pace = pace);
    }

    /// Holds bytes until [`Link::heal`]. Does not downgrade a cut.
    pub fn stall(&self) {
        self.state.send_modify(|state| state.held = state.held.or(Some(Held::Stalled)));
    }

    /// Holds bytes permanently. [`Link::heal`] resets the connections.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.held = Some(Held::Cut));
    }

    /// Resets the existing connections.
    pub fn reset(&self) {
        self.state.send_modify(|state| state.resets += 1);
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.state.send_modify(|state| {
            let was_cut = state.held == Some(Held::Cut);
            *state = State { resets: state.resets + u64::from(was_cut), ..State::default() };
        });
    }

    pub(crate) fn pace(&self) -> Pace {
        self.state.borrow().pace
    }

    /// Reserves the bandwidth for a chunk, and returns when its last byte leaves.
    pub(crate) fn departure(&self, now: Instant, bytes: usize) -> Instant {
        let Some(rate) = self.pace().bytes_per_second else { return now };
        let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
        let start = free_at.map_or(now, |at| at.max(now));
        *free_at.insert(start + Duration::from_nanos(bytes as u64 * 1_000_000_000 / rate))
    }

    /// Waits until the link is not blocked. Cancel-safe.
    pub(crate) async fn open(&self) {
        // This cannot fail, because the link owns the sender.
        let _ = self.state.subscribe().wait_for(|state| state.held.is_none()).await;
    }

    /// The number of resets so far. A new connection ignores them.
    pub(crate) fn resets(&self) -> u64 {
        self.state.borrow().resets
    }

    /// Waits until there have been more than `known` resets.
    pub(crate) async fn reset_after(&self, known: u64) {
        let _ = self.state.subscribe().wait_for(|state| state.resets > known).await;
    }

    pub(crate) fn note_connection(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the number of connections started and of bytes delivered.
    pub fn carried(&self) -> (u64, u64) {
        (self.connections.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }
}
