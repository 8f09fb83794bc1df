//! Ends a connection between nodes after a fixed time of silence.

use anabranch_runtime::{SilencePolicy, Watched};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

pub(super) fn watched<S>(stream: S, silence_max: Duration) -> Watched<S, PeerSilence> {
    let policy = PeerSilence { silence_max, alive_at: Instant::now(), received: Arc::default() };
    Watched::new(stream, policy, silence_max)
}

pub(super) struct PeerSilence {
    silence_max: Duration,
    alive_at: Instant,
    /// The running total of the bytes that have arrived.
    pub received: Arc<AtomicU64>,
}

impl SilencePolicy for PeerSilence {
    const WATCHES_FLUSH: bool = true;

    fn record_read(&mut self, bytes: usize) {
        self.alive_at = Instant::now();
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn record_write(&mut self, _: Duration) {
        self.alive_at = Instant::now();
    }

    fn check(&mut self, due: Instant) -> Result<Instant, String> {
        let dead_at = self.alive_at + self.silence_max;
        if dead_at <= due { Err(format!("nothing arrived for {:?}", self.silence_max)) } else { Ok(dead_at) }
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "time is paused, so a sleep only advances it")]
mod tests {
    use super::*;
    use std::io;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::sleep;

    const SILENCE_MAX: Duration = Duration::from_secs(4);

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_continues_until_the_other_end_stops_reading() {
        let (near, mut far) = duplex(1);
        let mut near = watched(near, SILENCE_MAX);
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
        let mut near = watched(near, SILENCE_MAX);
        let begun = Instant::now();
        sleep(Duration::from_secs(3)).await;
        near.write_u8(0).await.unwrap();
        assert_eq!(near.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(begun.elapsed().as_secs(), 4);
    }
}
