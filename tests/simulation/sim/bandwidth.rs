//! Limits the bandwidth between nodes, and counts their bytes. turmoil has only latency.
//!
//! A node has one rate in each direction, and its connections take turns packet by packet.

use anabranch_cluster::PeerStream;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use turmoil::net::TcpStream;

/// A write waits while its connection holds this many unsent bytes.
const SEND_BUFFER_BYTES: usize = 128 << 10;
/// A full packet must take longer than the timers' resolution of 1 ms, or the link would idle between two.
const PACKET_BYTES: usize = 4 << 10;

/// The links of all nodes. Clones share them.
#[derive(Debug, Clone)]
pub struct Bandwidth {
    pub bytes_per_second: u64,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// When each link has carried its reserved packets, from the start of the run.
    free_at: BTreeMap<Link, Duration>,
    sent_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    From(IpAddr),
    To(IpAddr),
}

impl Bandwidth {
    pub fn new(bytes_per_second: u64) -> Self {
        Bandwidth { bytes_per_second, state: Arc::default() }
    }

    /// The bytes that all nodes have sent to each other.
    pub fn sent_bytes(&self) -> u64 {
        self.state.lock().sent_bytes
    }

    /// How long one link takes to carry `bytes`.
    pub fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes * 1_000_000 / self.bytes_per_second)
    }

    /// Limits the writes to `stream`. As with a socket, its buffer is still sent after a close, but not after a crash.
    pub fn limit(&self, stream: TcpStream) -> io::Result<Box<dyn PeerStream>> {
        let path = [Link::From(stream.local_addr()?.ip()), Link::To(stream.peer_addr()?.ip())];
        let (reader, wire) = stream.into_split();
        let (writer, buffer) = tokio::io::duplex(SEND_BUFFER_BYTES);
        // An error drops the buffer, which fails the next write.
        drop(tokio::spawn(self.clone().transmit(buffer, wire, path)));
        Ok(Box::new(tokio::io::join(reader, writer)))
    }

    async fn transmit(
        self,
        mut buffer: DuplexStream,
        mut wire: impl AsyncWrite + Unpin,
        path: [Link; 2],
    ) -> io::Result<()> {
        let mut packet = vec![0; PACKET_BYTES];
        loop {
            let bytes = buffer.read(&mut packet).await?;
            if bytes == 0 {
                return wire.shutdown().await;
            }
            let wait = self.reserve(path, bytes as u64);
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            wire.write_all(&packet[..bytes]).await?;
        }
    }

    /// Reserves a packet's time on both links, and returns how long it must wait for its turn.
    fn reserve(&self, path: [Link; 2], bytes: u64) -> Duration {
        let now = turmoil::sim_elapsed().expect("a host is running");
        let mut state = self.state.lock();
        state.sent_bytes += bytes;
        let mut turn = now;
        for link in path {
            let free_at = state.free_at.entry(link).or_default();
            turn = turn.max(*free_at);
            *free_at = now.max(*free_at) + self.time_for(bytes);
        }
        turn - now
    }
}
