//! A socket that fails when its node is frozen or unreachable, but not when the link is slow.
//!
//! A node shows life by sending bytes, or by accepting bytes that had to wait. Pings cause traffic on a quiet connection.

use super::lookup::{Addresses, Lookup};
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_client::HealthClient;
use anabranch_runtime::{BUFFER_DRAIN_MAX, SilencePolicy, Watched};
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tower_service::Service;

pub(super) const PING_INTERVAL: Duration = Duration::from_secs(5);
/// The silence before a health check is sent. hyper omits its ping while the application reads buffered messages.
const PROBE_AFTER: Duration = Duration::from_secs(6);
/// The further silence after which the connection fails.
const PROBE_TIME: Duration = Duration::from_secs(4);
/// Replaces [`PROBE_TIME`] for a call that has outlived its `Connection`. No probe can be sent then, but a node pings
/// every 30 seconds.
const NODE_PING_TIME: Duration = Duration::from_secs(34);
/// A write that succeeds after waiting this long shows a slow link, whose buffers then get the time to drain.
const SLOW_WRITE: Duration = Duration::from_millis(500);

pub(super) struct Connector {
    pub probes: Weak<OnceLock<Channel>>,
    pub lookup: Lookup,
    /// For the first socket. A channel that reconnects by itself resolves the host again.
    pub resolved: Option<Addresses>,
    /// A channel that reconnects by itself has no other limit.
    pub connect_timeout: Duration,
    pub received_bytes: Arc<AtomicUsize>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Watched<TcpStream, NodeSilence>>;
    type Error = Box<dyn std::error::Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let probes = Weak::clone(&self.probes);
        let lookup = self.lookup.clone();
        let resolved = self.resolved.take();
        let connect_timeout = self.connect_timeout;
        let received_bytes = Arc::clone(&self.received_bytes);
        Box::pin(async move {
            let addresses = match resolved {
                Some(addresses) => addresses,
                None => lookup.addresses().await?,
            };
            let mut tcp = HttpConnector::new_with_resolver(addresses);
            tcp.enforce_http(false);
            tcp.set_nodelay(true);
            let connected = timeout(connect_timeout, tcp.call(uri)).await;
            let stream = connected.map_err(|_| format!("no response in {connect_timeout:?}"))??.into_inner();
            // Otherwise the kernel accepts megabytes at once, and hides their progress. Some sandboxes lack the option.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(32 << 10);
            Ok(TokioIo::new(watched(stream, probes, received_bytes)))
        })
    }
}

fn watched<S>(stream: S, probes: Weak<OnceLock<Channel>>, received_bytes: Arc<AtomicUsize>) -> Watched<S, NodeSilence> {
    let silence = NodeSilence { probes, received_bytes, silent_from: Instant::now(), is_probing: false };
    Watched::new(stream, silence, PROBE_AFTER)
}

pub(super) struct NodeSilence {
    probes: Weak<OnceLock<Channel>>,
    received_bytes: Arc<AtomicUsize>,
    /// In the future while the buffers of a slow link may be draining.
    silent_from: Instant,
    is_probing: bool,
}

impl NodeSilence {
    fn record_life(&mut self, drain: Duration) {
        self.silent_from = self.silent_from.max(Instant::now() + drain);
        self.is_probing = false;
    }

    fn probe(&mut self) {
        self.is_probing = true;
        if let Some(channel) = self.probes.upgrade().and_then(|probes| probes.get().cloned()) {
            let check = async move { HealthClient::new(channel).check(HealthCheckRequest::default()).await };
            tokio::spawn(timeout(PROBE_TIME, check));
        }
    }
}

impl SilencePolicy for NodeSilence {
    const WATCHES_FLUSH: bool = false;

    fn record_read(&mut self, bytes: usize) {
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.record_life(Duration::ZERO);
    }

    fn record_write(&mut self, waited: Duration) {
        self.record_life(if waited >= SLOW_WRITE { BUFFER_DRAIN_MAX } else { Duration::ZERO });
    }

    fn check(&mut self, _: Instant) -> Result<Instant, String> {
        let wait = if self.probes.strong_count() == 0 { NODE_PING_TIME } else { PROBE_TIME };
        if self.is_probing {
            return Err(format!("timed out after {:?} without a response", PROBE_AFTER + wait));
        }
        let probe_at = self.silent_from + PROBE_AFTER;
        if probe_at > Instant::now() {
            return Ok(probe_at);
        }
        self.probe();
        // Counted from now, because this process may have been paused.
        Ok(Instant::now() + wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn an_upload_fails_only_after_the_node_has_stopped_reading() {
        for (pause_ms, expected) in [(0, 10), (100, 10 + 10), (8_000, 800 + 64 + 10)] {
            let (near, mut far) = duplex(1);
            let probes = Arc::default();
            let mut socket = watched(near, Arc::downgrade(&probes), Arc::default());
            let begun = Instant::now();
            let node = async {
                for _ in 0..100 {
                    sleep(Duration::from_millis(pause_ms)).await;
                    far.read_u8().await.unwrap();
                }
            };
            let (written, ()) = tokio::join!(socket.write_all(&[0; 200]), node);
            assert_eq!((written.unwrap_err().kind(), begun.elapsed().as_secs()), (io::ErrorKind::TimedOut, expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_byte_from_the_node_is_a_sign_of_life_but_a_buffered_write_is_not() {
        let (near, mut far) = duplex(100);
        let probes = Arc::default();
        let mut socket = watched(near, Arc::downgrade(&probes), Arc::default());
        for _ in 0..10 {
            assert!(timeout(Duration::from_secs(9), socket.read_u8()).await.is_err());
            far.write_u8(0).await.unwrap();
            socket.read_u8().await.unwrap();
        }
        let heard = Instant::now();
        sleep(PING_INTERVAL).await;
        socket.write_u8(0).await.unwrap();
        assert!(socket.read_u8().await.is_err());
        assert_eq!(heard.elapsed().as_secs(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_socket_that_cannot_probe_waits_for_the_ping_of_the_node() {
        let (near, _far) = duplex(1);
        let begun = Instant::now();
        assert!(watched(near, Weak::new(), Arc::default()).read_u8().await.is_err());
        assert_eq!(begun.elapsed().as_secs(), 40);
    }
}
