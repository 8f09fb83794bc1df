//! Prepares each request message for tonic's decoder: charges it, decompresses it and counts its elements.
//!
//! tonic would decompress and decode outside the memory budget. It gets one whole, uncompressed message at a time,
//! and decodes that before it polls for the next.

use crate::charged_body::{CallMemory, RequestBody, no_memory};
use crate::element_count::RequestType;
use crate::framing::{Framed, Framing, PREFIX_BYTES, prefix_of};
use anabranch_http::{GzipError, gunzip};
use bytes::Bytes;
use http::request::Parts;
use hyper::body::{Body, Frame};
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::Status;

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
    /// The message whose prefix was yielded last.
    payload: Option<Bytes>,
}

impl RequestMessages {
    /// `bytes_max` limits a message both before and after decompression.
    pub fn new(head: &Parts, body: RequestBody, memory: CallMemory, bytes_max: usize) -> Self {
        RequestMessages {
            body,
            memory,
            request_type: RequestType::of(head.uri.path()),
            is_gzip: head.headers.get("grpc-encoding").is_some_and(|name| name == "gzip"),
            bytes_max,
            framing: Framing::new(bytes_max),
            chunk: Bytes::new(),
            payload: None,
        }
    }

    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BoxError>> {
        loop {
            if let Some(message) = self.framing.next(&mut self.chunk)? {
                return Poll::Ready(Ok(Some(self.prepare(message)?)));
            }
            // Even an empty slice keeps the connection's read buffer allocated.
            self.chunk = Bytes::new();
            let Some(frame) = ready!(self.body.poll_frame(cx)).transpose()? else {
                self.memory.complete();
                if self.framing.is_partial() {
                    return Poll::Ready(Err(Status::internal("The request ends in the middle of a message.").into()));
                }
                return Poll::Ready(Ok(None));
            };
            // Trailers are ignored.
            self.chunk = frame.into_data().unwrap_or_default();
            self.memory.arrived(self.chunk.len()).map_err(|_| no_memory())?;
            if self.body.is_end_stream() {
                self.memory.complete();
            }
        }
    }

    fn prepare(&self, Framed { is_compressed, payload }: Framed) -> Result<Bytes, Status> {
        let mut charged = payload.len();
        let payload = if is_compressed { self.decompress(&payload, &mut charged)? } else { payload };
        let elements = self.request_type.map_or(Ok(0), |request| request.count_elements(&payload))?;
        self.memory.decoding(PREFIX_BYTES + charged, elements).map_err(|_| no_memory())?;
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
        if let Some(payload) = self.payload.take() {
            return Poll::Ready(Some(Ok(Frame::data(payload))));
        }
        self.payload = ready!(self.poll_message(cx))?;
        Poll::Ready(self.payload.as_deref().map(|payload| Ok(Frame::data(prefix_of(payload)))))
    }
}
