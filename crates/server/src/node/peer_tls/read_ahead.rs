//! Reads a socket in large pieces for rustls, which would make a system call for every 4 KiB.

use anabranch_cluster::PeerStream;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The buffer of a connection that carries only small messages. A node has 20 connections for each peer.
const BUFFER_BYTES_MIN: usize = 4 << 10;
const BUFFER_BYTES_MAX: usize = 128 << 10;

pub(super) struct ReadAhead {
    stream: Box<dyn PeerStream>,
    /// The last read, of which the caller has `taken` bytes.
    buffer: Vec<u8>,
    taken: usize,
}

impl ReadAhead {
    pub fn new(stream: Box<dyn PeerStream>) -> Self {
        ReadAhead { stream, buffer: Vec::with_capacity(BUFFER_BYTES_MIN), taken: 0 }
    }

    /// Empties the buffer. It grows fast if the last read has filled it, and shrinks slowly after small ones.
    fn prepare_read(&mut self) {
        let capacity = self.buffer.capacity();
        let wanted = match self.buffer.len() {
            0 => capacity,
            read if read == capacity => capacity * 4,
            read if read < capacity / 32 => capacity / 2,
            _ => capacity,
        };
        let wanted = wanted.clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX);
        if wanted != capacity {
            self.buffer = Vec::with_capacity(wanted);
        }
        self.buffer.clear();
        self.taken = 0;
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.taken == this.buffer.len() {
            this.prepare_read();
            ready!(pin!(this.stream.read_buf(&mut this.buffer)).poll(cx))?;
        }
        let count = buf.remaining().min(this.buffer.len() - this.taken);
        buf.put_slice(&this.buffer[this.taken..][..count]);
        this.taken += count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn every_byte_arrives_once_and_the_buffer_shrinks_after_a_burst() {
        let random = SeededRandom::new(7);
        let (mut near, far) = tokio::io::duplex(1 << 20);
        let mut reader = ReadAhead::new(Box::new(far));
        let bursts = (0..40).map(|_| 1 + random.u64() as usize % (1 << (random.u64() % 19)));
        for size in bursts.chain([1 << 19]).chain([9; 8]) {
            let sent: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            near.write_all(&sent).await.expect("written");
            let mut received = vec![0; size];
            for piece in received.chunks_mut(4_096) {
                reader.read_exact(piece).await.expect("read");
            }
            assert_eq!(received, sent);
            assert!(size != 1 << 19 || reader.buffer.capacity() == BUFFER_BYTES_MAX);
        }
        assert_eq!(reader.buffer.capacity(), BUFFER_BYTES_MIN);
    }
}
