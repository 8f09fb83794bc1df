//! Keeps a call that crosses the final GOAWAY from failing the other calls of its HTTP/2 connection.
//!
//! The HTTP/2 library ignores the headers of such a stream, as RFC 9113, 6.8 permits. It then takes the stream's
//! WINDOW_UPDATE for one of an idle stream, and ends the connection. gRPC's C core sends that frame with each call.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

// Source: RFC 9113, 4.1 and 6.
const HEADER_BYTES: usize = 9;
const TYPE_AT: usize = 3;
const HEADERS: u8 = 1;
const WINDOW_UPDATE: u8 = 8;
/// A receiver must ignore a frame of an unknown type.
const UNKNOWN: u8 = 0xff;
const PING_REPLY_HEADER: [u8; HEADER_BYTES] = [0, 0, 8, 6, 1, 0, 0, 0, 0];
/// The library sends this ping after its first GOAWAY, and accepts no stream after the reply.
const SHUTDOWN_PING: [u8; 8] = [0x0b, 0x7b, 0xa2, 0xf0, 0x8b, 0x9b, 0xfe, 0x54];
const PING_BYTES: usize = HEADER_BYTES + SHUTDOWN_PING.len();

/// A client's bytes, in which the window updates of late streams have an unknown frame type.
pub(super) struct LateStreamFilter<T> {
    io: T,
    frames: Frames,
    /// A head that a read has cut off.
    partial_head: Vec<u8>,
    /// That head, once it is complete and inspected.
    undelivered: Vec<u8>,
}

struct Frames {
    bytes_until_next: usize,
    last_accepted_stream: u32,
    accepts_streams: bool,
}

/// The size of the *head* of a frame that begins with `start`: its header, and the payload of a ping's reply.
fn head_bytes(start: &[u8]) -> usize {
    if start.starts_with(&PING_REPLY_HEADER) { PING_BYTES } else { HEADER_BYTES }
}

impl Frames {
    /// Returns the size of the partial head at the end of `bytes`. The next call must begin with that head.
    fn filter(&mut self, mut bytes: &mut [u8]) -> usize {
        loop {
            let passed = self.bytes_until_next.min(bytes.len());
            self.bytes_until_next -= passed;
            bytes = &mut bytes[passed..];
            let size = head_bytes(bytes);
            let Some(head) = bytes.get_mut(..size) else { return bytes.len() };
            self.inspect(head);
        }
    }

    fn inspect(&mut self, head: &mut [u8]) {
        self.bytes_until_next = HEADER_BYTES + u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let stream = u32::from_be_bytes([head[5] & 0x7f, head[6], head[7], head[8]]);
        let is_new = stream > self.last_accepted_stream;
        match head[TYPE_AT] {
            HEADERS if is_new && self.accepts_streams => self.last_accepted_stream = stream,
            WINDOW_UPDATE if is_new && !self.accepts_streams => head[TYPE_AT] = UNKNOWN,
            _ if head[HEADER_BYTES..] == SHUTDOWN_PING => self.accepts_streams = false,
            _ => {}
        }
    }
}

impl<T> LateStreamFilter<T> {
    pub(super) fn new(io: T, preface_bytes: usize) -> Self {
        let frames = Frames { bytes_until_next: preface_bytes, last_accepted_stream: 0, accepts_streams: true };
        LateStreamFilter { io, frames, partial_head: Vec::new(), undelivered: Vec::new() }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for LateStreamFilter<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let LateStreamFilter { io, frames, partial_head, undelivered } = self.get_mut();
        if partial_head.is_empty() && undelivered.is_empty() {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut *io).poll_read(cx, buffer))?;
            let end = buffer.filled().len() - frames.filter(&mut buffer.filled_mut()[start..]);
            partial_head.extend_from_slice(&buffer.filled()[end..]);
            buffer.set_filled(end);
            if end > start {
                return Poll::Ready(Ok(()));
            }
        }

        while !partial_head.is_empty() {
            let mut bytes = [0; PING_BYTES];
            let mut rest = ReadBuf::new(&mut bytes[partial_head.len()..head_bytes(partial_head)]);
            ready!(Pin::new(&mut *io).poll_read(cx, &mut rest))?;
            partial_head.extend_from_slice(rest.filled());
            if rest.filled().is_empty() || frames.filter(partial_head) == 0 {
                undelivered.append(partial_head);
            }
        }
        let count = undelivered.len().min(buffer.remaining());
        buffer.put_slice(undelivered.drain(..count).as_slice());
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn frame(kind: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, 0], &stream.to_be_bytes(), payload].concat()
    }

    fn conversation(late_update: u8) -> Vec<u8> {
        let reply = |payload: [u8; 8]| [&PING_REPLY_HEADER[..], &payload].concat();
        let update = |kind, stream| frame(kind, stream, &[0, 0, 0, 5]);
        let frames = [
            b"preface".to_vec(),
            frame(HEADERS, 1, b"first"),
            frame(0, 1, &reply(SHUTDOWN_PING)),
            reply([7; 8]),
            frame(HEADERS, 3, b""),
            update(WINDOW_UPDATE, 9),
            reply(SHUTDOWN_PING),
            frame(HEADERS, 5, b"late"),
            update(late_update, 5),
            frame(0, 3, &update(WINDOW_UPDATE, 5)),
            update(WINDOW_UPDATE, 3),
            update(WINDOW_UPDATE, 0),
            vec![0, 0, 4],
        ];
        frames.concat()
    }

    #[tokio::test]
    async fn only_a_late_window_update_changes_for_all_sizes_of_writes_and_reads() {
        let sent = conversation(WINDOW_UPDATE);
        let sizes = || (1..=40).chain([sent.len()]);
        for (write_bytes, read_bytes) in sizes().flat_map(|write| sizes().map(move |read| (write, read))) {
            let (mut client, server) = tokio::io::duplex(write_bytes);
            let mut filter = LateStreamFilter::new(server, "preface".len());
            let mut received = Vec::new();
            let write = async {
                client.write_all(&sent).await.expect("written");
                client.shutdown().await.expect("closed");
            };
            let read = async {
                let mut buffer = vec![0; read_bytes];
                while let count @ 1.. = filter.read(&mut buffer).await.expect("read") {
                    received.extend_from_slice(&buffer[..count]);
                }
            };
            tokio::join!(write, read);
            assert_eq!(received, conversation(UNKNOWN), "writes of {write_bytes}, reads of {read_bytes}");
        }
    }
}
