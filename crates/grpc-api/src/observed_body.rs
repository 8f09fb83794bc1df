//! An answer's body that is charged until its client has taken it, and tells, at its end, how the call
//! went: the status is in its trailers.

use crate::charged_body::{CallMemory, no_memory};
use crate::metrics::{self, OpenCallGuard};
use anabranch_runtime::{BudgetExhausted, Charge, Clock};
use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Body, Frame, SizeHint};
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Code, Status};

/// A call that has not ended.
pub(crate) struct Observation {
    method: &'static str,
    clock: Arc<dyn Clock>,
    started: Duration,
    code: Option<Code>,
    /// What the call occupies until its end.
    pub permit: Option<OwnedSemaphorePermit>,
    _open: OpenCallGuard,
}

impl Observation {
    /// A call of `method` begins.
    pub fn begin(method: &'static str, clock: Arc<dyn Clock>) -> Self {
        let started = clock.monotonic();
        Observation { method, clock, started, code: None, permit: None, _open: OpenCallGuard::call() }
    }

    /// The call has ended in the head of its answer, if that carries a status.
    pub fn head(&mut self, headers: &http::HeaderMap) {
        self.code = Status::from_header_map(headers).map(|status| status.code());
    }
}

impl Drop for Observation {
    /// A call without a status was broken off by its client.
    fn drop(&mut self) {
        let elapsed = self.clock.monotonic().saturating_sub(self.started);
        metrics::call_ended(self.method, self.code.unwrap_or(Code::Cancelled), elapsed);
    }
}

/// The body of an answer, observed to its end.
pub(crate) struct ObservedBody {
    pub body: tonic::body::Body,
    pub bytes: CallMemory,
    /// What the request was charged, where the answer is to take it over.
    pub request_charge: Option<Charge>,
    /// It says what was written: it is sent however little memory is left, or its client would write it again.
    pub reports_writes: bool,
    /// The call has ended, for there was no memory for the rest of its answer.
    pub is_out_of_memory: bool,
    pub observation: Observation,
}

impl Body for ObservedBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.is_out_of_memory {
            return Poll::Ready(None);
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
        {
            self.observation.head(trailers);
        }
        let Some(frame) = frame else { return Poll::Ready(None) };
        Poll::Ready(Some(match frame?.into_data() {
            Ok(data) if self.reports_writes => {
                let request_charge = self.request_charge.take();
                Ok(Frame::data(self.bytes.outgoing_unconditionally(data, request_charge)))
            }
            Ok(data) => match self.bytes.outgoing(data) {
                Ok(data) => Ok(Frame::data(data)),
                Err(BudgetExhausted) => {
                    // The call's end, as its client reads it; an error of the body would break it off.
                    self.is_out_of_memory = true;
                    let mut trailers = HeaderMap::new();
                    no_memory().add_header(&mut trailers)?;
                    self.observation.head(&trailers);
                    Ok(Frame::trailers(trailers))
                }
            },
            Err(frame) => Ok(frame),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
