//! Writes the frames of a link. Entry bodies go to the socket from the log's own buffers.

use super::frame::Kind;
use anabranch_consensus::{AppendMessage, InTransit};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;

/// The largest fragment. The groups take turns, so a large message delays the others by this much at a time.
pub(super) const FRAGMENT_BYTES: usize = 256 << 10;
/// Parts up to this size are copied, which is cheaper than a slice of their own.
const COPIED_BYTES_MAX: usize = 2 << 10;
/// The slices of one system call.
const SLICES_MAX: usize = 64;

#[derive(Default)]
pub(in crate::wire) struct Writer {
    queue: VecDeque<Bytes>,
    /// The bytes that follow `queue`.
    tail: BytesMut,
    queue_bytes: usize,
    /// Set it if other groups are about to add frames, which should share the write.
    pub expects_more: bool,
}

/// The part of a message that is not in the writer yet.
pub(in crate::wire) struct Unsent {
    parts: VecDeque<Bytes>,
    bytes: usize,
    pub transit: Option<InTransit>,
}

impl Unsent {
    pub fn new(message: &AppendMessage) -> Self {
        Unsent {
            parts: message.parts().cloned().collect(),
            bytes: message.bytes(),
            transit: Some(message.in_transit()),
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Writer {
    /// Whether the calls must wait for the socket.
    pub fn is_full(&self) -> bool {
        self.queue_bytes + self.tail.len() >= FRAGMENT_BYTES
    }

    /// Adds a small frame, whose body consists of `parts`.
    pub fn push(&mut self, kind: Kind, call: u64, parts: &[&[u8]]) {
        self.put_head(kind, call, parts.iter().map(|part| part.len()).sum(), 0);
        parts.iter().for_each(|part| self.tail.put_slice(part));
    }

    /// Adds the next fragment of `message`, and returns the rest.
    pub fn push_fragment(&mut self, call: u64, mut message: Unsent, bytes_max: usize) -> Option<Unsent> {
        let mut left = message.bytes.min(bytes_max);
        message.bytes -= left;
        self.put_head(Kind::Message, call, left, message.bytes);
        while left > 0 {
            let mut part = message.parts.pop_front().expect("the parts add up to the message's size");
            if part.len() > left {
                message.parts.push_front(part.split_off(left));
            }
            left -= part.len();
            if part.len() <= COPIED_BYTES_MAX {
                self.tail.put_slice(&part);
            } else {
                self.queue_tail();
                self.queue_bytes += part.len();
                self.queue.push_back(part);
            }
        }
        (message.bytes > 0).then_some(message)
    }

    fn put_head(&mut self, kind: Kind, call: u64, bytes: usize, later: usize) {
        self.tail.put_u8(kind as u8);
        self.tail.put_u64_le(call);
        for size in [bytes, later] {
            self.tail.put_u32_le(u32::try_from(size).expect("a frame is smaller than 4 GiB"));
        }
    }

    fn queue_tail(&mut self) {
        if !self.tail.is_empty() {
            self.queue_bytes += self.tail.len();
            self.queue.push_back(self.tail.split().freeze());
        }
    }

    /// Writes all frames and flushes the stream.
    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        self.queue_tail();
        while !self.queue.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = slices.iter_mut().zip(&self.queue).map(|(slice, part)| *slice = IoSlice::new(part)).count();
            let mut written = ready!(Pin::new(&mut *stream).poll_write_vectored(cx, &slices[..count]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }

            self.queue_bytes -= written;
            while let Some(part) = self.queue.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            if let Some(part) = self.queue.front_mut() {
                part.advance(written);
            }
        }

        debug_assert_eq!(self.queue_bytes, 0, "an empty queue has no bytes");
        Pin::new(stream).poll_flush(cx)
    }
}
