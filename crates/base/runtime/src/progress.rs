//! Limits a transfer by its progress instead of its size (docs/reference/timeouts.md).

use bytes::Bytes;
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A transfer from or to a client, a handler or an object store completes if it keeps this rate.
pub const TRANSFER_BYTES_PER_SECOND_MIN: u32 = 16 << 10;
/// What sockets and proxies may hold. A sender cannot see these bytes move.
const BUFFERED_BYTES_MAX: usize = 1 << 20;
/// How long those buffers take to drain at the minimum rate.
pub const BUFFER_DRAIN_MAX: Duration = transfer_time(BUFFERED_BYTES_MAX);
const PIECE_BYTES: usize = 128 << 10;

/// The whole seconds that `bytes` take at the minimum rate.
pub const fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / TRANSFER_BYTES_PER_SECOND_MIN as u64)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("timed out after {0:?} without progress")]
pub struct Stalled(pub Duration);

/// The deadline of one exchange, which moves while its bytes do. Clones share it.
#[derive(Debug, Clone)]
pub struct Progress {
    silence_max: Duration,
    silent_from: Arc<Mutex<Instant>>,
}

impl Progress {
    pub fn new(silence_max: Duration) -> Self {
        Progress { silence_max, silent_from: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Credits the time that `bytes` take at the minimum rate. A fast start saves no time for a later stall.
    pub fn received(&self, bytes: usize) {
        let earned = Duration::from_secs(bytes as u64) / TRANSFER_BYTES_PER_SECOND_MIN;
        let mut silent_from = self.silent_from.lock();
        *silent_from = Instant::now().min(*silent_from + earned);
    }

    /// Starts counting the silence again, after `delay`.
    pub fn restart_after(&self, delay: Duration) {
        *self.silent_from.lock() = Instant::now() + delay;
    }

    /// Splits a request body, without copying, into pieces that report progress when the connection drops them.
    pub fn upload(&self, body: &[Bytes]) -> Vec<Bytes> {
        let drain = transfer_time(BUFFERED_BYTES_MAX.min(body.iter().map(Bytes::len).sum()));
        self.restart_after(drain);
        let pieces = body.iter().flat_map(|part| part.chunks(PIECE_BYTES).map(|piece| part.slice_ref(piece)));
        pieces.map(|bytes| Bytes::from_owner(Piece { bytes, progress: self.clone(), drain })).collect()
    }

    /// Runs `exchange` for as long as it makes progress.
    ///
    /// # Errors
    /// [`Stalled`], after dropping `exchange`.
    pub async fn limit<T>(&self, exchange: impl Future<Output = T>) -> Result<T, Stalled> {
        let mut exchange = pin!(exchange);
        loop {
            // A restart can move a far deadline closer.
            let deadline = self.deadline().min(Instant::now() + self.silence_max);
            match timeout_at(deadline, exchange.as_mut()).await {
                Ok(output) => return Ok(output),
                Err(_) if self.deadline() <= deadline => return Err(Stalled(self.silence_max)),
                Err(_) => {}
            }
        }
    }

    fn deadline(&self) -> Instant {
        *self.silent_from.lock() + self.silence_max
    }
}

struct Piece {
    bytes: Bytes,
    progress: Progress,
    drain: Duration,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.progress.restart_after(self.drain);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    const SILENCE_MAX: Duration = Duration::from_secs(10);

    /// Runs `transfer` and then hangs. Returns the seconds until the timeout.
    async fn stalls_after(transfer: impl AsyncFnOnce(&Progress)) -> u64 {
        let progress = Progress::new(SILENCE_MAX);
        let begun = Instant::now();
        let hanging = async {
            transfer(&progress).await;
            std::future::pending::<()>().await;
        };
        assert_eq!(progress.limit(hanging).await, Err(Stalled(SILENCE_MAX)));
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_download_continues_at_the_minimum_rate_and_saves_no_time_above_it() {
        for (rate, expected) in [(16 << 10, 1010), (16 << 20, 1010), (4 << 10, 13)] {
            let download = async |progress: &Progress| {
                for _ in 0..1000 {
                    sleep(Duration::from_secs(1)).await;
                    progress.received(rate);
                }
            };
            assert_eq!(stalls_after(download).await, expected, "{rate}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_continues_at_the_minimum_rate_and_then_waits_only_for_the_buffers() {
        for (bytes, expected) in [(0, 10), (100, 10), (32 << 10, 2 + 2 + 10), (10 << 20, 640 + 64 + 10)] {
            let upload = async |progress: &Progress| {
                for piece in progress.upload(&[vec![0; bytes].into()]) {
                    sleep(transfer_time(piece.len())).await;
                }
            };
            assert_eq!(stalls_after(upload).await, expected, "{bytes}");
        }
    }

    #[test]
    fn the_pieces_of_an_upload_add_up_to_its_body() {
        let body = [Bytes::from("head"), Bytes::new(), (0..=250).cycle().take(300_000).collect()];
        assert!(Progress::new(SILENCE_MAX).upload(&body).concat() == body.concat());
    }
}
