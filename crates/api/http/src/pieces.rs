//! Sends an HTTP/2 response in copied pieces, so that its eviction frees the rest and fails only that response.
//!
//! The HTTP/2 library keeps a frame until the client's window admits it, and does not poll the body meanwhile. A task
//! therefore holds the body, and hands over one piece at a time.

use crate::protocol::ProtocolBody;
use anabranch_runtime::{OnFailure, TaskGroup};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// All that an evicted response keeps. It is the default size of an HTTP/2 frame.
const PIECE_BYTES: usize = 16 << 10;
/// The trailers and the end. A piece waits alone, so the task never waits for the queue.
const QUEUED_FRAMES_MAX: usize = 2;

type BoxError = Box<dyn Error + Send + Sync>;
type NextFrame = Option<Result<Frame<Bytes>, BoxError>>;

/// A response body that fails if it is evicted while it waits for its client.
pub struct Pieces(mpsc::Receiver<NextFrame>);

/// The response was not read in time.
#[derive(Debug, thiserror::Error)]
#[error("the response was evicted, because other clients need its memory")]
struct Evicted;

struct Piece {
    bytes: Vec<u8>,
    /// Dropped once the piece is written.
    _unwritten: oneshot::Sender<()>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Pieces {
    /// Sends `body` from a task of `tasks`. If `evict` is cancelled while a piece is unread, the task drops `body` and
    /// calls `on_eviction`.
    pub fn of(
        body: ProtocolBody,
        evict: CancellationToken,
        tasks: &TaskGroup,
        on_eviction: impl FnOnce() + Send + 'static,
    ) -> Self {
        let (frames, queued) = mpsc::channel(QUEUED_FRAMES_MAX);
        tasks.spawn("response_pieces", OnFailure::Log, async move {
            tokio::select! {
                () = frames.closed() => {}
                result = send(body, &frames, &evict) => result.unwrap_or_else(|Evicted| on_eviction()),
            }
        });
        Pieces(queued)
    }
}

/// The caller notices a closed queue, so errors of sending are ignored.
async fn send(
    mut body: ProtocolBody,
    frames: &mpsc::Sender<NextFrame>,
    evict: &CancellationToken,
) -> Result<(), Evicted> {
    loop {
        let data = match body.frame().await.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => data,
            Some(Ok(Err(trailers))) => {
                let _ = frames.send(Some(Ok(trailers))).await;
                break;
            }
            Some(Err(error)) => {
                let _ = frames.send(Some(Err(error))).await;
                break;
            }
            None => break,
        };
        for bytes in data.chunks(PIECE_BYTES) {
            let (unwritten, written) = oneshot::channel();
            let piece = Bytes::from_owner(Piece { bytes: bytes.to_vec(), _unwritten: unwritten });
            let _ = frames.send(Some(Ok(Frame::data(piece)))).await;
            let _ = evict.run_until_cancelled(written).await.ok_or(Evicted)?;
        }
    }
    let _ = frames.send(None).await;
    Ok(())
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        Poll::Ready(ready!(self.0.poll_recv(cx)).unwrap_or_else(|| Some(Err(Evicted.into()))))
    }
}
