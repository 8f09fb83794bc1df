//! A response body that charges its chunks to the budget and records the call's final status.

use crate::charged_body::{CallMemory, no_memory};
use crate::metrics;
use anabranch_memory::{BudgetExhausted, Charge};
use anabranch_runtime::Clock;
use anabranch_telemetry::GaugeGuard;
use anabranch_telemetry::record_response;
use anabranch_types::Monotonic;
use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Body, Frame, SizeHint};
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Code, Status};
use tracing::Span;

/// An open call. Dropping it records the call's metrics.
pub(crate) struct Observation {
    method: &'static str,
    clock: Arc<dyn Clock>,
    started: Monotonic,
    code: Option<Code>,
    /// Held until the call ends.
    pub permit: Option<OwnedSemaphorePermit>,
    /// The call's span, which gets its status.
    pub span: Span,
    _open: GaugeGuard,
}

impl Observation {
    pub fn begin(method: &'static str, clock: Arc<dyn Clock>) -> Self {
        let started = clock.monotonic();
        Observation {
            method,
            clock,
            started,
            code: None,
            permit: None,
            span: Span::none(),
            _open: GaugeGuard::enter(metrics::calls_open()),
        }
    }

    /// Takes the call's status from its response headers or trailers, if they have one.
    pub fn head(&mut self, headers: &http::HeaderMap) {
        self.code = Status::from_header_map(headers).map(|status| status.code());
    }
}

impl Drop for Observation {
    /// A call without a status was cancelled by its client.
    fn drop(&mut self) {
        let elapsed = self.clock.monotonic().saturating_sub(self.started);
        let code = self.code.unwrap_or(Code::Cancelled);
        record_response(&self.span, metrics::code_name(code), is_server_error(code));
        metrics::call_ended(self.method, code, elapsed);
    }
}

/// Source: OpenTelemetry, semantic conventions for gRPC.
fn is_server_error(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(code, Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss)
}

pub(crate) struct ObservedBody {
    pub body: tonic::body::Body,
    pub bytes: CallMemory,
    /// The request's charge, if the response takes it over.
    pub request_charge: Option<Charge>,
    /// Such a response is sent even without memory. Otherwise the client would repeat the write.
    pub reports_writes: bool,
    /// Whether `body` charges its own chunks.
    pub is_charged: bool,
    /// Set once the call has been ended for lack of memory.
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
            Ok(data) if self.is_charged => Ok(Frame::data(data)),
            Ok(data) if self.reports_writes => {
                let request_charge = self.request_charge.take();
                Ok(Frame::data(self.bytes.outgoing_unconditionally(data, request_charge)))
            }
            Ok(data) => match self.bytes.outgoing(data) {
                Ok(data) => Ok(Frame::data(data)),
                Err(BudgetExhausted) => {
                    // End with trailers, so that the client gets a status. A body error would reset the stream.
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
