//! A response body that counts in its connection's [`Activity`](super::activity::Activity) until its last byte is written.
//!
//! The HTTP/2 library takes a whole frame, drops the body, and only then waits for the client's window. Each frame
//! therefore counts by itself.

use super::activity::OpenRequest;
use super::calls::{Sending, UnwrittenFrame};
use crate::protocol::ProtocolBody;
use crate::response::BufferedBody;
use anabranch_memory::UNCHARGED_BYTES_MAX;
use bytes::{Buf, Bytes};
use http::HeaderMap;
use http_body_util::Either;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio_util::task::task_tracker::TaskTrackerToken;

pub(super) struct TrackedBody {
    body: Either<BufferedBody, ProtocolBody>,
    unsent: TaskTrackerToken,
    _open: Option<OpenRequest>,
    sending: Option<Arc<Sending>>,
    /// Whether `body` is over. The end waits for the charged frames, because an ended stream cannot be reset.
    is_over: bool,
    trailers: Option<HeaderMap>,
}

pub(super) struct TrackedBytes {
    bytes: Bytes,
    _unsent: TaskTrackerToken,
    unwritten: Option<UnwrittenFrame>,
}

impl TrackedBody {
    /// A streaming response keeps `open`, so a client may pause reading for longer than the idle timeout.
    pub(super) fn new(
        body: Either<BufferedBody, ProtocolBody>,
        open: OpenRequest,
        sending: Option<Arc<Sending>>,
    ) -> Self {
        if matches!(body, Either::Right(_)) {
            open.mark_streaming();
        }
        let is_streaming = matches!(body, Either::Right(_));
        let unsent = open.unsent.clone();
        TrackedBody { body, unsent, _open: is_streaming.then_some(open), sending, is_over: false, trailers: None }
    }

    fn track(&self, bytes: Bytes) -> TrackedBytes {
        let unwritten = self.sending.as_ref().filter(|_| bytes.len() > UNCHARGED_BYTES_MAX).map(Sending::add_frame);
        TrackedBytes { bytes, _unsent: self.unsent.clone(), unwritten }
    }
}

impl Body for TrackedBody {
    type Data = TrackedBytes;
    type Error = <ProtocolBody as Body>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<TrackedBytes>, Self::Error>>> {
        if !self.is_over {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(bytes)) => return Poll::Ready(Some(Ok(Frame::data(self.track(bytes))))),
                Some(Err(frame)) => self.trailers = frame.into_trailers().ok(),
                None => {}
            }
            self.is_over = true;
        }
        if let Some(sending) = &self.sending {
            ready!(sending.poll_written(cx));
        }
        Poll::Ready(self.trailers.take().map(Frame::trailers).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        let is_written = self.sending.as_ref().is_none_or(|sending| sending.is_written());
        self.body.is_end_stream() && self.trailers.is_none() && is_written
    }

    /// A buffered response sets `Content-Length` itself, or omits it on purpose.
    fn size_hint(&self) -> SizeHint {
        if matches!(self.body, Either::Left(_)) { SizeHint::default() } else { self.body.size_hint() }
    }
}

impl Buf for TrackedBytes {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        self.unwritten.iter().for_each(|frame| frame.0.outflow.call_wrote());
    }
}
