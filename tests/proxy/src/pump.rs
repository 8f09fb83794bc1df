//! Forwards one direction of one connection.

use crate::link::Link;
use crate::pacing::Pacing;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{Instant, sleep_until};

const CHUNK_BYTES: usize = 16 << 10;
/// On a limited link, a chunk takes at most a second divided by this, so that it delays other connections little.
const TURNS_PER_SECOND: u64 = 200;
/// How much of a limited link a connection may reserve in advance. It keeps the link full when a timer is late.
const READ_AHEAD: Duration = Duration::from_millis(20);
/// The maximum chunks and bytes in flight. Beyond either the sender blocks.
const CHUNKS_MAX: usize = 16 << 10;
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// The end that reset its connection.
#[derive(Debug)]
pub enum Broken {
    Source,
    Sink,
}

/// Forwards bytes from `source` to `sink` until EOF, subject to the faults of `link`.
///
/// # Errors
/// [`Broken`] if an end reset its connection. Chunks in flight are then lost, as in TCP.
pub async fn carry<R, W>(source: R, sink: W, link: &Link, seed: u64) -> Result<(), Broken>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let window = Semaphore::new(IN_FLIGHT_BYTES_MAX);
    let (chunks, in_flight) = mpsc::channel(CHUNKS_MAX);
    let receive = async { listen(source, chunks, &window, link, seed).await.map_err(|_| Broken::Source) };
    let send = async { deliver(sink, in_flight, link).await.map_err(|_| Broken::Sink) };
    tokio::try_join!(receive, send).map(|_| ())
}

/// A chunk with its arrival time and its part of the window.
type Chunk<'a> = (Instant, Vec<u8>, SemaphorePermit<'a>);

async fn listen<'a, R: AsyncRead + Unpin>(
    mut source: R,
    chunks: mpsc::Sender<Chunk<'a>>,
    window: &'a Semaphore,
    link: &Link,
    seed: u64,
) -> io::Result<()> {
    let mut pacing = Pacing::new(Instant::now(), seed);
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let bytes = source.read(&mut buffer).await?;
        if bytes == 0 {
            return Ok(());
        }
        let turn = link.pace().bytes_per_second.map_or(bytes, |rate| rate.get().div_ceil(TURNS_PER_SECOND) as usize);
        for chunk in buffer[..bytes].chunks(turn) {
            let space = window.acquire_many(chunk.len() as u32).await.map_err(io::Error::other)?;
            let now = Instant::now();
            let departure = link.departure(now, chunk.len());
            if chunks.send((pacing.arrival(departure, link.pace()), chunk.to_vec(), space)).await.is_err() {
                return Ok(());
            }
            // The backlog stays with the sender, as on a real link.
            if departure > now + READ_AHEAD {
                sleep_until(departure - READ_AHEAD).await;
            }
        }
    }
}

async fn deliver<W: AsyncWrite + Unpin>(
    mut sink: W,
    mut in_flight: mpsc::Receiver<Chunk<'_>>,
    link: &Link,
) -> io::Result<()> {
    while let Some((arrival, chunk, _space)) = in_flight.recv().await {
        sleep_until(arrival).await;
        link.open().await;
        sink.write_all(&chunk).await?;
        link.note_bytes(chunk.len());
    }
    // The FIN is subject to the same faults.
    link.open().await;
    sink.shutdown().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::Pace;
    use std::sync::Arc;
    use tokio::io::{DuplexStream, duplex};
    use tokio::task::JoinHandle;

    type Carrying = JoinHandle<Result<(), Broken>>;

    /// Returns the sender, the receiver, their link and the forwarding task.
    fn line() -> (DuplexStream, DuplexStream, Arc<Link>, Carrying) {
        line_over(Arc::default())
    }

    fn line_over(link: Arc<Link>) -> (DuplexStream, DuplexStream, Arc<Link>, Carrying) {
        let (near, source) = duplex(1 << 20);
        let (sink, far) = duplex(1 << 20);
        let carried = link.clone();
        let carrying = tokio::spawn(async move { carry(source, sink, &carried, 1).await });
        (near, far, link, carrying)
    }

    async fn received(far: &mut DuplexStream, bytes: usize) -> Vec<u8> {
        let mut received = vec![0; bytes];
        far.read_exact(&mut received).await.expect("as many bytes");
        received
    }

    /// Paused time advances only when all tasks are idle, so a timeout shows that the link is blocking.
    async fn assert_receives_nothing(far: &mut DuplexStream) {
        let waited = tokio::time::timeout(Duration::from_secs(3600), far.read_u8()).await;
        assert!(waited.is_err(), "{waited:?} passed");
    }

    #[tokio::test(start_paused = true)]
    async fn all_bytes_arrive_in_order_followed_by_eof() {
        let (mut near, mut far, link, carrying) = line();
        let sent: Vec<u8> = (0..300_000_u32).map(|nth| nth as u8).collect();
        near.write_all(&sent).await.expect("written");
        near.shutdown().await.expect("ended");
        let mut all = Vec::new();
        far.read_to_end(&mut all).await.expect("read");
        assert!(all == sent);
        carrying.await.expect("no panic").expect("no end broke");
        assert_eq!(link.carried(), (0, sent.len() as u64));
    }

    #[tokio::test(start_paused = true)]
    async fn a_delay_passes_before_anything_arrives() {
        let (mut near, mut far, link, _carrying) = line();
        link.set(Pace { delay: Duration::from_secs(5), ..Pace::default() });
        let began = Instant::now();
        near.write_all(b"late").await.expect("written");
        assert_eq!(received(&mut far, 4).await, b"late");
        assert_eq!(began.elapsed(), Duration::from_secs(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_rate_limit_slows_delivery() {
        let (mut near, mut far, link, _carrying) = line();
        link.set(Pace { bytes_per_second: std::num::NonZeroU64::new(1000), ..Pace::default() });
        let began = Instant::now();
        near.write_all(&[1; 60_000]).await.expect("written");
        received(&mut far, 60_000).await;
        assert_eq!(began.elapsed(), Duration::from_secs(60));
    }

    #[tokio::test(start_paused = true)]
    async fn connections_share_the_rate_in_turns_and_the_delay_counts_once() {
        let (mut bulk, mut bulk_end, link, _carrying) = line();
        let (mut small, mut small_end, link, _carrying) = line_over(link);
        let bytes_per_second = std::num::NonZeroU64::new(100_000);
        link.set(Pace { delay: Duration::from_secs(5), bytes_per_second, ..Pace::default() });
        let began = Instant::now();
        bulk.write_all(&vec![1; 900_000]).await.expect("written");
        small.write_all(&vec![2; 100_000]).await.expect("written");
        received(&mut small_end, 100_000).await;
        assert_eq!(began.elapsed().as_secs(), 5 + 2);
        received(&mut bulk_end, 900_000).await;
        assert_eq!(began.elapsed(), Duration::from_secs(5 + 10));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bytes_arrive_once_healed() {
        let (mut near, mut far, link, _carrying) = line();
        near.write_all(b"before").await.expect("written");
        assert_eq!(received(&mut far, 6).await, b"before");
        link.stall();
        near.write_all(b"held").await.expect("written");
        near.shutdown().await.expect("ended");
        assert_receives_nothing(&mut far).await;
        link.heal();
        let mut rest = Vec::new();
        far.read_to_end(&mut rest).await.expect("read");
        assert_eq!(rest, b"held");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_link_eventually_blocks_the_sender() {
        let (near, source) = duplex(1);
        let (sink, _far) = duplex(1);
        let link = Link::default();
        link.stall();
        let send = async {
            let mut near = near;
            let sent = CHUNKS_MAX + 10;
            for nth in 0..sent {
                let waited = tokio::time::timeout(Duration::from_secs(1), near.write_u8(0)).await;
                if waited.is_err() {
                    return nth;
                }
            }
            sent
        };
        let taken = tokio::select! {
            taken = send => taken,
            ended = carry(source, sink, &link, 1) => panic!("{ended:?}"),
        };
        assert!(taken <= CHUNKS_MAX + 4, "{taken} bytes were taken, a piece each");
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_receiver_breaks_the_connection() {
        let (mut near, far, _link, carrying) = line();
        drop(far);
        near.write_all(b"undelivered").await.expect("written");
        assert!(matches!(carrying.await.expect("no panic"), Err(Broken::Sink)));
    }
}
