//! Prepares each request message for tonic's decoder: charges it, decompresses it and counts its elements.
//!
//! tonic would decompress and decode outside the memory budget. It gets one whole, uncompressed message at a time,
//! and decodes that before it polls for the next. Our own servers get the message through an [`Inbox`], without a copy.

use crate::admission::Admission;
use crate::backpressure::Backpressure;
use crate::charged_body::{COST_PER_BYTE, CallMemory, RequestBody, no_memory};
use crate::element_count::RequestType;
use crate::framing::{Framed, Framing, PREFIX_BYTES, framed};
use crate::produce::{PENDING_RECORD_BYTES, count_packed};
use anabranch_http::{GzipError, gunzip};
use anabranch_proto::Inbox;
use anabranch_runtime::Progress;
use bytes::Bytes;
use http::request::Parts;
use hyper::body::{Body, Frame};
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tonic::{Code, Status};

type BoxError = Box<dyn Error + Send + Sync>;

/// A request body of checked messages. It fails with a [`Status`], or with the error of the connection.
pub(crate) struct RequestMessages {
    body: RequestBody,
    memory: CallMemory,
    request_type: Option<RequestType>,
    is_gzip: bool,
    bytes_max: usize,
    framing: Framing,
    /// The unprocessed rest of the last frame.
    chunk: Bytes,
    is_chunk_charged: bool,
    /// A whole message that lacked the memory to be prepared, and the bytes that it is charged for.
    unprepared: Option<(Framed, usize)>,
    /// Set if the call waits for memory instead of failing.
    pub backpressure: Option<Backpressure>,
    pub admission: Option<Admission>,
    /// `None` for reflection, whose server has tonic's codec.
    inbox: Option<Inbox>,
    /// The call's timeout and its grace, until the first message has arrived.
    timeout: Option<(Progress, Duration)>,
}

impl RequestMessages {
    /// `bytes_max` limits a message both before and after decompression.
    pub fn new(head: &Parts, body: RequestBody, memory: CallMemory, bytes_max: usize) -> Self {
        RequestMessages {
            body,
            framing: Framing::new(bytes_max, memory.budget()),
            memory,
            request_type: RequestType::of(head.uri.path()),
            is_gzip: head.headers.get("grpc-encoding").is_some_and(|name| name == "gzip"),
            bytes_max,
            chunk: Bytes::new(),
            is_chunk_charged: true,
            unprepared: None,
            backpressure: None,
            admission: None,
            inbox: None,
            timeout: None,
        }
    }

    /// Delivers the messages to the returned inbox. The server must run in its [`Inbox::scope`].
    pub fn open_inbox(&mut self) -> Inbox {
        self.inbox.insert(Inbox::default()).clone()
    }

    /// Returns a timeout that follows the upload of the first message. It then allows `span` and `grace` for the call.
    pub fn start_timeout(&mut self, span: Duration, grace: Duration) -> Progress {
        let progress = Progress::new(span);
        self.timeout = Some((progress.clone(), grace));
        progress
    }

    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BoxError>> {
        let lacks_memory = |error: &BoxError| error.downcast_ref().map(Status::code) == Some(Code::Unavailable);
        loop {
            if let Some(backpressure) = &mut self.backpressure {
                ready!(backpressure.poll_pause(cx));
            }
            let message = ready!(self.poll_charged(cx));
            if !message.as_ref().is_err_and(lacks_memory)
                || !self.backpressure.as_mut().is_some_and(Backpressure::pause)
            {
                return Poll::Ready(message);
            }
        }
    }

    /// A reflection call keeps its charge until its client has read the responses, so that must stay evictable.
    fn complete(&self) {
        if self.inbox.is_some() {
            self.memory.complete();
        }
    }

    /// Can be called again after it has failed for lack of memory.
    fn poll_charged(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BoxError>> {
        loop {
            if !self.is_chunk_charged {
                self.memory.arrived(self.chunk.len()).map_err(|_| no_memory())?;
                self.is_chunk_charged = true;
                self.backpressure.iter_mut().for_each(Backpressure::resume);
                if self.body.is_end_stream() {
                    self.complete();
                }
            }
            if self.unprepared.is_none()
                && let Some(message) = self.framing.next(&mut self.chunk)?
            {
                let charged = message.payload.len();
                self.unprepared = Some((message, charged));
            }
            if let Some((message, mut charged)) = self.unprepared.take() {
                let prepared = self.prepare(&message, &mut charged);
                self.unprepared = prepared.is_err().then_some((message, charged));
                let payload = prepared?;
                if let Some(backpressure) = &mut self.backpressure {
                    backpressure.resume();
                    backpressure.end_turn();
                }
                return Poll::Ready(Ok(Some(payload)));
            }
            // Even an empty slice keeps the connection's read buffer allocated.
            self.chunk = Bytes::new();
            if let Some(backpressure) = &mut self.backpressure {
                ready!(backpressure.poll_turn(cx, self.framing.declared()));
            }
            if let Some(admission) = &mut self.admission {
                ready!(admission.poll(cx, self.framing.declared()))?;
            }
            let Some(frame) = ready!(self.body.poll_frame(cx)).transpose()? else {
                self.complete();
                // Nothing polls it from now on, so it would keep its share.
                self.backpressure = None;
                if self.framing.is_partial() {
                    return Poll::Ready(Err(Status::internal("The request ends in the middle of a message.").into()));
                }
                return Poll::Ready(Ok(None));
            };
            // Trailers are ignored.
            self.chunk = frame.into_data().unwrap_or_default();
            self.is_chunk_charged = false;
            if let Some((progress, _)) = &self.timeout {
                progress.received(self.chunk.len());
            }
        }
    }

    fn prepare(&self, Framed { is_compressed, payload }: &Framed, charged: &mut usize) -> Result<Bytes, Status> {
        let payload = if *is_compressed { self.decompress(payload, charged)? } else { payload.clone() };
        let elements = self.request_type.map_or(Ok(0), |request| request.count_elements(&payload))?;
        if self.backpressure.is_some() {
            // Produce keeps each record until its batch is finished, and four bytes on the wire can be one.
            let bytes = payload.len() + (elements + count_packed(&payload)) * PENDING_RECORD_BYTES / COST_PER_BYTE;
            self.memory.grow_by(bytes.saturating_sub(*charged)).map_err(|_| no_memory())?;
            *charged = bytes.max(*charged);
        }
        self.memory.decoding(PREFIX_BYTES + *charged, elements).map_err(|_| no_memory())?;
        Ok(payload)
    }

    /// Raises `charged` to the decompressed size. A byte is charged twice, which covers both forms of the message.
    fn decompress(&self, packed: &[u8], charged: &mut usize) -> Result<Bytes, Status> {
        if !self.is_gzip {
            return Err(Status::internal("The message is compressed, but the call's grpc-encoding is not gzip."));
        }
        let plain = gunzip(packed, self.bytes_max, |bytes| {
            self.memory.grow_by(bytes.saturating_sub(*charged))?;
            *charged = bytes.max(*charged);
            Ok(())
        });
        plain.map(Bytes::from).map_err(|error| match error {
            GzipError::TooLarge => Status::out_of_range(format!(
                "The message is larger than {} bytes after decompression.",
                self.bytes_max
            )),
            GzipError::NoMemory(_) => no_memory(),
            GzipError::Invalid(cause) => Status::internal(format!("The message is not valid gzip: {cause}.")),
        })
    }
}

impl Body for RequestMessages {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(message) = ready!(self.poll_message(cx))? else { return Poll::Ready(None) };
        if let Some((progress, grace)) = self.timeout.take() {
            progress.restart_after(grace);
        }
        let data = match &self.inbox {
            Some(inbox) => inbox.deliver(message),
            None => framed(&message),
        };
        Poll::Ready(Some(Ok(Frame::data(data))))
    }
}
