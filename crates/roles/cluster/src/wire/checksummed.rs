//! Protects all bytes of a connection without TLS. The layout is in docs/internals/formats/replication.md#links.
//!
//! TCP's checksum is weak, and a proxy or a network card computes it again over bytes that it has corrupted. A bad
//! block ends the connection before any of its bytes is used, and the layers above send them again.

use crate::wire::link::handshake::skip_settings;
use crate::wire::link::invalid;
use crate::wire::network::PeerStream;
use bytes::{Buf, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

/// The first byte of a connection with checksums.
pub(super) const MARK: u8 = PREFACE[0];
/// As long as HTTP/2's preface, so that an older node or a proxy rejects it without waiting for more.
const PREFACE: &[u8; 24] = b"CRC-32C blocks follow.\r\n";
const HEAD_BYTES: usize = 8;
/// The receiver sees nothing of a block until all of it has arrived, so a larger one would look like silence.
const BLOCK_BYTES_MAX: usize = u16::MAX as usize;
/// The blocks of one system call.
const BLOCKS_MAX: usize = 4;
/// The buffer of a connection that carries only small blocks.
const BUFFER_BYTES_MIN: usize = 4 << 10;

type Stream = Box<dyn PeerStream>;

/// Requests checksums on a new connection to `peer`.
///
/// # Errors
/// If the listener does not know them. The connection is then useless.
pub(super) async fn request(mut stream: Stream, peer: SocketAddr) -> io::Result<Stream> {
    stream.write_all(PREFACE).await?;
    stream.flush().await?;
    skip_settings(&mut stream).await?;
    if stream.read_u8().await? != MARK {
        return Err(invalid("the listener does not know checksums"));
    }
    Ok(Box::new(Checksummed::new(stream, peer)))
}

/// Accepts the request of `peer`, whose [`MARK`] has been read.
pub(super) async fn accept(mut stream: Stream, peer: SocketAddr) -> io::Result<Stream> {
    let mut rest = [0; PREFACE.len() - 1];
    stream.read_exact(&mut rest).await?;
    if rest != PREFACE[1..] {
        return Err(invalid("the caller is not a node"));
    }
    stream.write_all(&[MARK]).await?;
    Ok(Box::new(Checksummed::new(stream, peer)))
}

struct Checksummed<S> {
    stream: S,
    /// For logs.
    peer: SocketAddr,
    arrived: BytesMut,
    /// How many bytes at the start of `arrived` have passed their check.
    verified: usize,
    /// The rest of a block that the stream accepted only in part.
    unwritten: BytesMut,
}

/// The parts of one outgoing block, borrowed from the writer.
#[derive(Default)]
struct Block<'a> {
    head: [u8; HEAD_BYTES],
    parts: Vec<&'a [u8]>,
    bytes: usize,
}

impl<'a> Block<'a> {
    /// The blocks for the start of `bufs`.
    fn split(bufs: &'a [IoSlice<'_>]) -> Vec<Block<'a>> {
        let mut blocks = Vec::new();
        let mut bufs = bufs.iter().map(|buf| &**buf).filter(|buf| !buf.is_empty()).peekable();
        while blocks.len() < BLOCKS_MAX && bufs.peek().is_some() {
            let mut block = Block::default();
            while let Some(buf) = bufs.peek_mut().filter(|_| block.bytes < BLOCK_BYTES_MAX) {
                let (part, rest) = buf.split_at(buf.len().min(BLOCK_BYTES_MAX - block.bytes));
                block.parts.push(part);
                block.bytes += part.len();
                *buf = rest;
                bufs.next_if(|rest| rest.is_empty());
            }

            let size = block.bytes as u16;
            block.head[..2].copy_from_slice(&size.to_le_bytes());
            block.head[2..4].copy_from_slice(&(!size).to_le_bytes());
            block.head[4..].copy_from_slice(&checksum(&block.parts).to_le_bytes());
            blocks.push(block);
        }
        blocks
    }

    fn encoded(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.head[..]).chain(self.parts.iter().copied())
    }
}

fn checksum(parts: &[&[u8]]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    parts.iter().for_each(|part| digest.update(part));
    digest.finalize() as u32
}

impl<S> Checksummed<S> {
    fn new(stream: S, peer: SocketAddr) -> Self {
        Checksummed { stream, peer, arrived: BytesMut::new(), verified: 0, unwritten: BytesMut::new() }
    }

    /// Verifies the next block if it has arrived whole. Otherwise returns how many bytes it lacks at least.
    fn verify_block(&mut self) -> io::Result<usize> {
        let Some(mut head) = self.arrived.get(..HEAD_BYTES) else { return Ok(HEAD_BYTES - self.arrived.len()) };
        let size = head.get_u16_le();
        if head.get_u16_le() != !size {
            return Err(self.corrupt());
        }
        let end = HEAD_BYTES + usize::from(size);
        let Some(body) = self.arrived.get(HEAD_BYTES..end) else { return Ok(end - self.arrived.len()) };
        if head.get_u32_le() != checksum(&[body]) {
            return Err(self.corrupt());
        }
        self.arrived.advance(HEAD_BYTES);
        self.verified = usize::from(size);
        Ok(0)
    }

    fn corrupt(&self) -> io::Error {
        crate::metrics::checksum_failures().increment(1);
        tracing::warn!(
            peer = %self.peer,
            "corrupt bytes arrived from a peer and were discarded; if this repeats, check the network hardware"
        );
        invalid("corrupt bytes arrived")
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Checksummed<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.verified == 0 {
            let missing = this.verify_block()?;
            if missing == 0 {
                continue;
            }
            this.arrived.reserve(missing + BUFFER_BYTES_MIN);
            if ready!(pin!(this.stream.read_buf(&mut this.arrived)).poll(cx))? == 0 {
                let is_clean = this.arrived.is_empty();
                return Poll::Ready(if is_clean { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) });
            }
        }
        let bytes = this.verified.min(buf.remaining());
        buf.put_slice(&this.arrived[..bytes]);
        this.arrived.advance(bytes);
        this.verified -= bytes;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Checksummed<S> {
    fn poll_finish_block(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            if ready!(pin!(self.stream.write_buf(&mut self.unwritten)).poll(cx))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Checksummed<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_finish_block(cx))?;
        let blocks = Block::split(bufs);
        let slices: Vec<_> = blocks.iter().flat_map(Block::encoded).map(IoSlice::new).collect();
        let mut written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, &slices))?;
        let mut accepted = 0;
        for block in &blocks {
            if written == 0 {
                break;
            }
            accepted += block.bytes;
            for part in block.encoded() {
                let sent = written.min(part.len());
                self.unwritten.extend_from_slice(&part[sent..]);
                written -= sent;
            }
        }
        Poll::Ready(Ok(accepted))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_finish_block(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_finish_block(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn checksummed<S>(stream: S) -> Checksummed<S> {
        Checksummed::new(stream, SocketAddr::from(([127, 0, 0, 1], 1)))
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(8), ..ProptestConfig::default() })]

        #[test]
        fn bytes_arrive_unchanged_however_the_writes_are_split(
            sizes in vec(prop_oneof![0..20_usize, 65_530..65_540_usize, 0..300_000_usize], 0..6),
            capacity in prop_oneof![100..1_000_usize, 65_540..65_555_usize, 1_000..400_000_usize],
        ) {
            let parts: Vec<Vec<u8>> = sizes.iter().map(|size| (0..*size).map(|at| (at % 251) as u8).collect()).collect();
            let (near, far) = tokio::io::duplex(capacity);
            let writing = async {
                let mut near = checksummed(near);
                let mut slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
                let mut left = &mut slices[..];
                while !left.is_empty() {
                    let written = near.write_vectored(left).await.unwrap();
                    IoSlice::advance_slices(&mut left, written);
                }
                near.shutdown().await.unwrap();
            };
            let mut arrived = Vec::new();
            let reading = async { checksummed(far).read_to_end(&mut arrived).await.unwrap() };
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(futures::future::join(writing, reading));
            prop_assert!(arrived == parts.concat());
        }
    }

    #[test]
    fn every_flipped_bit_ends_the_stream_before_its_block() {
        let mut writer = checksummed(Vec::new());
        for block in [&b"first"[..], b"second"] {
            writer.write_all(block).now_or_never().unwrap().unwrap();
        }
        for bit in 0..8 * writer.stream.len() {
            let mut bytes = writer.stream.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let mut arrived = Vec::new();
            let error = checksummed(&bytes[..]).read_to_end(&mut arrived).now_or_never().unwrap().unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert_eq!(arrived, if bit / 8 < HEAD_BYTES + 5 { &b""[..] } else { b"first" });
        }
    }
}
