use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::cell::Cell;
use std::pin::pin;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};
use tokio::sync::mpsc;

const FRAMES_MAX: usize = 20;

/// Reports the length of each write, or fails it once the receiver is gone.
struct Writes(mpsc::Sender<usize>);

impl AsyncWrite for Writes {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.try_send(bytes.len()).map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Flushes each frame, as the HTTP/2 library does.
async fn send(io: &mut (impl AsyncWrite + Unpin), frame: &[u8]) {
    io.write_all(frame).await.expect("written");
    io.flush().await.expect("flushed");
}

/// The writes that reach the socket while the connection stays open.
async fn writes_of(frames: &[usize], batches: bool) -> Vec<usize> {
    let (writes, mut written) = mpsc::channel(FRAMES_MAX);
    let io = BatchingIo::new(Writes(writes));
    let connection = pin!(async {
        for bytes in frames {
            send(&mut io.clone(), &vec![0; *bytes]).await;
        }
        std::future::pending::<()>().await;
    });
    assert!(futures::poll!(pin!(io.drive(connection, || batches))).is_pending());
    std::iter::from_fn(|| written.try_recv().ok()).collect()
}

#[tokio::test]
async fn the_frames_of_one_poll_share_a_write() {
    assert_eq!(writes_of(&[100, 200, 300], true).await, [600]);
    assert_eq!(writes_of(&[100, 200, 300], false).await, [100, 200, 300]);
}

#[tokio::test]
async fn a_batch_is_bounded_and_a_large_frame_is_not_copied() {
    assert_eq!(writes_of(&[30_000; 5], true).await, [60_000, 60_000, 30_000]);
    assert_eq!(writes_of(&[100, 40_000, 200], true).await, [100, 40_000, 200]);
}

#[tokio::test]
async fn a_postponed_write_that_fails_ends_the_connection() {
    let io = BatchingIo::new(Writes(mpsc::channel(FRAMES_MAX).0));
    let connection = pin!(async {
        send(&mut io.clone(), b"frame").await;
        std::future::pending::<()>().await;
    });
    let ended = io.drive(connection, || true).await;
    assert_eq!(ended.expect_err("the socket is closed").kind(), io::ErrorKind::BrokenPipe);
}

/// Each frame has its length, and whether the client reads all bytes so far before the next one.
async fn exchange(frames: Vec<(usize, bool)>, socket_bytes: usize, batches: Vec<bool>) {
    let (near, mut far) = duplex(socket_bytes);
    // Like TLS, it holds bytes back until a flush.
    let io = BatchingIo::new(BufWriter::new(near));
    let (acknowledge, mut acknowledged) = mpsc::channel(FRAMES_MAX);
    let frames: Vec<(Vec<u8>, bool)> =
        (1..).zip(frames).map(|(byte, (length, waits))| (vec![byte; length], waits)).collect();

    let connection = pin!(async {
        for (frame, waits) in &frames {
            send(&mut io.clone(), frame).await;
            if *waits {
                acknowledged.recv().await;
            }
        }
        io.clone().shutdown().await.expect("shut down");
    });
    let client = async {
        for (frame, waits) in &frames {
            let mut received = vec![0; frame.len()];
            far.read_exact(&mut received).await.expect("no byte is lost");
            assert!(received == *frame, "the bytes keep their order");
            if *waits {
                acknowledge.try_send(()).expect("the connection waits");
            }
        }
        assert_eq!(far.read(&mut [0]).await.expect("the end"), 0);
    };
    let calls = Cell::new(0);
    let driven = io.drive(connection, || batches[calls.replace(calls.get() + 1) % batches.len()]);
    // Time is paused, so this ends as soon as both sides wait for each other.
    let both = tokio::time::timeout(std::time::Duration::from_secs(1), async { tokio::join!(driven, client) });
    both.await.expect("no flush is forgotten").0.expect("no write fails");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_flushed_byte_arrives_in_order_on_a_socket_of_any_size(
        frames in vec((prop_oneof![1..300_usize, 10_000..50_000_usize], prop::bool::weighted(0.2)), 1..FRAMES_MAX),
        socket_bytes in 500..100_000_usize,
        batches in vec(prop::bool::weighted(0.8), 1..8),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
        runtime.block_on(exchange(frames, socket_bytes, batches));
    }
}
