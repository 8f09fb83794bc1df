//! Reads the frames of a link.
//!
//! Each frame gets a buffer of exactly its size, because the log's cache and the store keep entries for a long time.
//! Large frames are read straight into that buffer.

use super::frame::{Frame, HEAD_BYTES, Kind, TARGET_BYTES};
use super::invalid;
use crate::wire::config::PeerOptions;
use bytes::{Buf, BufMut, BytesMut};
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The size of the buffer for heads and small frames.
const BUFFER_BYTES: usize = 16 << 10;

pub(super) struct Reader {
    buffer: BytesMut,
    /// The fragment that is arriving.
    fragment: Option<Fragment>,
    /// By call, the messages that wait for their next fragment, and how many bytes they lack.
    unfinished: BTreeMap<u64, (Vec<u8>, usize)>,
    unfinished_max: usize,
    message_bytes_max: usize,
    other_bytes_max: usize,
}

struct Fragment {
    kind: Kind,
    call: u64,
    /// The frame's body so far.
    body: Vec<u8>,
    /// The bytes of this fragment that have not arrived.
    missing: usize,
    /// The bytes of later fragments.
    later: usize,
}

impl Reader {
    pub fn new(options: &PeerOptions) -> Self {
        Reader {
            buffer: BytesMut::new(),
            fragment: None,
            unfinished: BTreeMap::new(),
            unfinished_max: options.streams_max as usize,
            message_bytes_max: options.append_bytes_max,
            other_bytes_max: TARGET_BYTES + 1 + options.message_bytes_max,
        }
    }

    /// The caller's reader. A listener sends no messages, so nothing may make the caller buffer one.
    pub fn of_responses(options: &PeerOptions) -> Self {
        Reader { message_bytes_max: 0, ..Reader::new(options) }
    }

    /// Reads once. Call it only after [`Reader::next_frame`] has returned `None`.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, stream: &mut (impl AsyncRead + Unpin)) -> Poll<io::Result<()>> {
        let read = match &mut self.fragment {
            Some(Fragment { body, missing, .. }) if *missing >= BUFFER_BYTES => {
                let mut space = body.limit(*missing);
                let read = ready!(pin!(stream.read_buf(&mut space)).poll(cx))?;
                *missing -= read;
                read
            }
            _ => {
                self.buffer.reserve(BUFFER_BYTES - self.buffer.len());
                ready!(pin!(stream.read_buf(&mut self.buffer)).poll(cx))?
            }
        };
        Poll::Ready(if read > 0 { Ok(()) } else { Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it was closed")) })
    }

    /// The next frame that has arrived whole.
    pub fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        loop {
            let mut fragment = match self.fragment.take() {
                Some(fragment) => fragment,
                None if self.buffer.len() >= HEAD_BYTES => self.take_head()?,
                None => return Ok(None),
            };
            let arrived = fragment.missing.min(self.buffer.len());
            fragment.body.extend_from_slice(&self.buffer[..arrived]);
            self.buffer.advance(arrived);
            fragment.missing -= arrived;
            if fragment.missing > 0 {
                self.fragment = Some(fragment);
                return Ok(None);
            }
            let Fragment { kind, call, body, later, .. } = fragment;
            if later == 0 {
                return Ok(Some(Frame { kind, call, body: body.into() }));
            }
            self.unfinished.insert(call, (body, later));
        }
    }

    fn take_head(&mut self) -> io::Result<Fragment> {
        let code = self.buffer.get_u8();
        let call = self.buffer.get_u64_le();
        let missing = self.buffer.get_u32_le() as usize;
        let later = self.buffer.get_u32_le() as usize;

        let kind = *Kind::ALL.get(usize::from(code)).ok_or_else(|| invalid(format!("unknown frame kind {code}")))?;
        let bytes = missing.saturating_add(later);
        let bytes_max = if kind == Kind::Message { self.message_bytes_max } else { self.other_bytes_max };
        if bytes > bytes_max {
            return Err(invalid(format!("a frame of {bytes} bytes exceeds the limit of {bytes_max}")));
        }

        let begun = if matches!(kind, Kind::Message | Kind::Cancel) { self.unfinished.remove(&call) } else { None };
        if later > 0 && (kind != Kind::Message || self.unfinished.len() >= self.unfinished_max) {
            return Err(invalid("unexpected fragment"));
        }
        let body = match begun.filter(|_| kind == Kind::Message) {
            None => Vec::with_capacity(bytes),
            Some((body, lacking)) if lacking == bytes => body,
            Some(_) => return Err(invalid("the fragments of a message disagree on its size")),
        };
        Ok(Fragment { kind, call, body, missing, later })
    }
}
