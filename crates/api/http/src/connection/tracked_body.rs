//! A response body that counts in its connection's [`Activity`](super::activity::Activity) until its last byte is written.
//!
//! The HTTP/2 library takes a whole frame, drops the body, and only then waits for the client's window. Each frame
//! therefore counts by itself.

use super::activity::OpenRequest;
use crate::protocol::ProtocolBody;
use crate::response::BufferedBody;
use bytes::{Buf, Bytes};
use http_body_util::Either;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio_util::task::task_tracker::TaskTrackerToken;

pub(super) struct TrackedBody {
    body: Either<BufferedBody, ProtocolBody>,
    unsent: TaskTrackerToken,
    _open: Option<OpenRequest>,
}

pub(super) struct TrackedBytes {
    bytes: Bytes,
    _unsent: TaskTrackerToken,
}

impl TrackedBody {
    /// A streaming response keeps `open`, so a client may pause reading for longer than the idle timeout.
    pub(super) fn new(body: Either<BufferedBody, ProtocolBody>, open: OpenRequest) -> Self {
        if matches!(body, Either::Right(_)) {
            open.mark_streaming();
        }
        let is_streaming = matches!(body, Either::Right(_));
        TrackedBody { body, unsent: open.unsent.clone(), _open: is_streaming.then_some(open) }
    }
}

impl Body for TrackedBody {
    type Data = TrackedBytes;
    type Error = <ProtocolBody as Body>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<TrackedBytes>, Self::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        polled.map_ok(|frame| frame.map_data(|bytes| TrackedBytes { bytes, _unsent: self.unsent.clone() }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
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
    }
}
