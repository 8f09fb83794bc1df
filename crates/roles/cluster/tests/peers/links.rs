//! Raft traffic uses one link for appends and one for messages, and gRPC towards a node without links.

use crate::fakes::{Echo, Script, Stuck, echoed, peer, serving, storing};
use crate::net::{Book, Node, TIMEOUT, identity, pair_with, soon};
use crate::put_streams::put;
use anabranch_cluster::{Attempt, PeerOptions, PeerServices, Peers, SharedSecret, StorageNode};
use anabranch_consensus::{AppendMessage, AppendResponses, MessageKind, Replica, Transport, TransportError};
use anabranch_types::{GroupId, Incarnation, NodeId};
use bytes::Bytes;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::future::join_all;
use futures::{StreamExt, stream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

/// A TCP proxy in front of node 2.
#[derive(Default)]
struct Proxy {
    /// Closes every connection that is not HTTP/2, as an older node does.
    is_old: AtomicBool,
    /// Drops all bytes.
    is_cut: AtomicBool,
    /// Drops the bytes towards the caller.
    drops_responses: AtomicBool,
    restarts: watch::Sender<()>,
    links: AtomicUsize,
    /// The bytes that the caller has sent on links, and over HTTP/2.
    link_bytes: AtomicUsize,
    grpc_bytes: AtomicUsize,
}

impl Proxy {
    /// Closes all connections.
    fn restart(&self, is_old: bool) {
        self.is_old.store(is_old, SeqCst);
        self.restarts.send_replace(());
    }

    async fn forward(self: Arc<Self>, mut caller: TcpStream, upstream: String) -> std::io::Result<()> {
        let (mut restarts, mut first) = (self.restarts.subscribe(), [0]);
        caller.peek(&mut first).await?;
        let is_link = first != *b"P";
        // Checksums would hide which protocol a connection carries.
        if first == *b"C" || (is_link && self.is_old.load(SeqCst)) {
            return Ok(());
        }
        self.links.fetch_add(usize::from(is_link), SeqCst);
        let mut callee = TcpStream::connect(upstream).await?;
        caller.set_nodelay(true).and(callee.set_nodelay(true))?;
        let (mut requests, mut responses) = (vec![0; 64 << 10], vec![0; 64 << 10]);
        loop {
            let (bytes, to) = tokio::select! {
                _ = restarts.changed() => return Ok(()),
                read = caller.read(&mut requests) => {
                    let read = read?;
                    if is_link { &self.link_bytes } else { &self.grpc_bytes }.fetch_add(read, SeqCst);
                    (&requests[..read], &mut callee)
                }
                read = callee.read(&mut responses) => match read? {
                    1.. if self.drops_responses.load(SeqCst) => continue,
                    read => (&responses[..read], &mut caller),
                },
            };
            match (bytes, self.is_cut.load(SeqCst)) {
                ([], false) => return Ok(()),
                ([], true) => std::future::pending().await,
                (_, false) => to.write_all(bytes).await?,
                (_, true) => {}
            }
        }
    }
}

struct Pair {
    caller: Node,
    callee: Node,
    book: Arc<Book>,
    proxy: Arc<Proxy>,
}

const LARGE_BYTES: usize = 50_000;

fn message(bytes: usize) -> AppendMessage {
    AppendMessage::new(Bytes::from_static(b"h"), vec![Bytes::from(vec![7; bytes - 1])])
}

impl Pair {
    async fn start(replicas: impl IntoIterator<Item = Arc<dyn Replica>>, ping_timeout: Duration) -> Pair {
        Pair::serving(serving(replicas), ping_timeout).await
    }

    async fn serving(services: PeerServices, ping_timeout: Duration) -> Pair {
        let secret = Some(SharedSecret::new(b"the secret of the cluster").unwrap());
        let ping_every = Duration::from_millis(100);
        let options = PeerOptions { secret, ping_every, ping_timeout, connect_max: TIMEOUT, ..PeerOptions::default() };
        let (caller, callee, book) = pair_with(services, [options.clone(), options]).await;
        let (listener, upstream) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), book.peer(NodeId(2)).unwrap());
        book.write(2, listener.local_addr().unwrap().to_string(), identity(2).incarnation);
        let pair = Pair { caller, callee, book, proxy: Arc::default() };
        let proxy = Arc::clone(&pair.proxy);
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&proxy).forward(caller, upstream.address.clone()));
            }
        });
        pair
    }

    async fn beat(&self, group: u32) -> Result<Bytes, TransportError> {
        self.caller.links.request(peer(group), MessageKind::Heartbeat, message(LARGE_BYTES).into_bytes(), TIMEOUT).await
    }

    /// Runs `exchange`, which sends one large message. Returns whether a link carried it, or `None` if it failed.
    async fn uses_link(&self, exchange: impl Future<Output = Option<Result<Bytes, TransportError>>>) -> Option<bool> {
        let before = self.proxy.link_bytes.load(SeqCst);
        assert_eq!(exchange.await?.ok()?, echoed(&message(LARGE_BYTES).into_bytes()));
        Some(self.proxy.link_bytes.load(SeqCst) - before >= LARGE_BYTES)
    }

    /// Sends heartbeats until one succeeds on a link, or over gRPC.
    async fn beat_until(&self, on_link: bool) {
        let beats = async {
            while self.uses_link(async { Some(self.beat(7).await) }).await != Some(on_link) {
                tokio::task::yield_now().await;
            }
        };
        soon("a heartbeat on the expected path", beats).await;
    }

    async fn open(&self, group: u32) -> Appends {
        let (messages, sent) = unbounded();
        Appends { messages, responses: self.caller.links.append(peer(group), sent.boxed(), TIMEOUT).await.unwrap() }
    }

    async fn stop(self) {
        self.caller.stop().await;
        self.callee.stop().await;
    }
}

struct Appends {
    messages: UnboundedSender<AppendMessage>,
    responses: AppendResponses,
}

impl Appends {
    async fn exchange(&mut self) -> Option<Result<Bytes, TransportError>> {
        drop(self.messages.unbounded_send(message(LARGE_BYTES)));
        soon("a response", self.responses.next()).await
    }
}

fn echoes(groups: impl Iterator<Item = u32>) -> impl Iterator<Item = Arc<dyn Replica>> {
    groups.map(|group| Arc::new(Echo(group)) as _)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_groups_share_two_links() {
    let pair = Pair::start(echoes(1..9), TIMEOUT).await;
    pair.beat_until(true).await;
    let before = pair.proxy.grpc_bytes.load(SeqCst);
    let groups = (1..9).map(async |group| {
        let sizes = [1, 300_000, 90, (5 << 20) + group as usize, 2_049];
        let responses = pair.caller.links.append(peer(group), stream::iter(sizes.map(message)).boxed(), TIMEOUT).await;
        let expected = sizes.map(|size| Ok(echoed(&message(size).into_bytes())));
        assert_eq!(responses.unwrap().collect::<Vec<_>>().await, expected);
        pair.beat(group).await.unwrap();
    });
    soon("all groups", join_all(groups)).await;
    assert_eq!(pair.proxy.links.load(SeqCst), 2);
    assert!(pair.proxy.grpc_bytes.load(SeqCst) - before < LARGE_BYTES, "HTTP/2 carried only its pings");
    for missing in [Some(pair.beat(9).await), pair.open(9).await.exchange().await] {
        let is_named = |reason: &str| reason.contains("no replica 2 of group 9");
        assert!(matches!(&missing, Some(Err(TransportError::Rejected { reason, .. })) if is_named(reason)));
    }
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_group_gets_one_window_and_blocks_no_other() {
    let (dropped, mut drops) = mpsc::channel(1);
    let pair = Pair::start(echoes(7..8).chain([Arc::new(Stuck { group: 6, dropped }) as _]), TIMEOUT).await;
    pair.beat_until(true).await;
    let stuck_beat = tokio::spawn(pair.caller.links.request(peer(6), MessageKind::Heartbeat, Bytes::new(), TIMEOUT));
    let taken = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&taken);
    let endless = stream::repeat(message(1 << 20)).inspect(move |_| _ = counter.fetch_add(1, SeqCst));
    let stalled = pair.caller.links.append(peer(6), endless.boxed(), TIMEOUT).await.unwrap();
    let mut other = pair.open(7).await;
    for _ in 0..100 {
        assert_eq!(pair.uses_link(other.exchange()).await, Some(true));
        pair.beat(7).await.unwrap();
    }
    assert_eq!(taken.load(SeqCst), 4, "the window is 4 MiB");
    drop(stalled);
    soon("the receiver to drop the stream", drops.recv()).await.unwrap();
    assert!(!stuck_beat.is_finished());
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traffic_follows_a_node_through_an_upgrade_and_a_downgrade() {
    let pair = Pair::start(echoes(7..8), TIMEOUT).await;
    pair.proxy.restart(true);
    for (is_old, will_be_old) in [(true, false), (false, true), (true, true)] {
        pair.beat_until(!is_old).await;
        let opened = async {
            loop {
                // The connection for appends may still be backing off.
                let (messages, sent) = unbounded();
                match pair.caller.links.append(peer(7), sent.boxed(), TIMEOUT).await {
                    Ok(responses) => return Appends { messages, responses },
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        };
        let mut appends = soon("an append stream", opened).await;
        assert_eq!(pair.uses_link(appends.exchange()).await, Some(!is_old));
        pair.proxy.restart(will_be_old);
        let ended = soon("the end of the stream", appends.responses.next()).await;
        assert!(matches!(ended, Some(Err(TransportError::NotConnected { .. }))), "{ended:?}");
    }
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_stream_leaves_grpc_once_a_link_opens() {
    let pair = Pair::start(echoes(7..8), TIMEOUT).await;
    pair.proxy.restart(true);
    let mut appends = pair.open(7).await;
    assert_eq!(pair.uses_link(appends.exchange()).await, Some(false));
    pair.proxy.is_old.store(false, SeqCst);
    let ended = soon("the end of the stream", appends.responses.next()).await;
    assert!(matches!(ended, Some(Err(TransportError::Timeout { .. }))), "{ended:?}");
    assert_eq!(pair.uses_link(pair.open(7).await.exchange()).await, Some(true));
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_ends_close_a_link_that_has_fallen_silent() {
    let (dropped, mut drops) = mpsc::channel(1);
    let replicas = echoes(7..8).chain([Arc::new(Stuck { group: 6, dropped }) as _]);
    let pair = Pair::start(replicas, Duration::from_secs(3)).await;
    let mut idle = pair.open(6).await;
    assert_eq!(pair.uses_link(pair.open(7).await.exchange()).await, Some(true));
    pair.proxy.is_cut.store(true, SeqCst);
    let error = soon("the caller's timeout", idle.responses.next()).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("nothing arrived"), "{error}");
    soon("the receiver's timeout", drops.recv()).await.unwrap();
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_link_serves_no_node_that_the_catalog_has_replaced() {
    for replaced in [1, 2] {
        let pair = Pair::start(echoes(7..8), TIMEOUT).await;
        pair.beat_until(true).await;
        assert_eq!(pair.uses_link(pair.open(7).await.exchange()).await, Some(true));
        pair.book.write(replaced, pair.book.peer(NodeId(replaced)).unwrap().address, Incarnation(1));
        pair.beat(7).await.unwrap_err();
        let error = pair.beat(7).await.unwrap_err();
        assert!(error.to_string().contains("rejected (incarnation)"), "{error}");
        let messages = stream::iter([message(5)]).boxed();
        if let Ok(mut responses) = pair.caller.links.append(peer(7), messages, TIMEOUT).await {
            soon("the end of the stream", responses.next()).await.unwrap().unwrap_err();
        }
        pair.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_without_the_secret_is_rejected_and_closed() {
    let pair = Pair::start(echoes(7..8), TIMEOUT).await;
    let mut link = TcpStream::connect(pair.book.peer(NodeId(2)).unwrap().address).await.unwrap();
    // The mark, and no headers for the greeting and for the call.
    link.write_all(b"L\0\0\0\0").await.unwrap();
    let mut received = Vec::new();
    soon("the end of the connection", link.read_to_end(&mut received)).await.unwrap();
    let received = String::from_utf8_lossy(&received);
    assert!(received.matches("grpc-status:16").count() == 2 && !received.contains("anabranch-answerer"), "{received}");
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_group_gets_the_same_window_over_grpc() {
    let (dropped, _drops) = mpsc::channel(1);
    let pair = Pair::start(echoes(7..8).chain([Arc::new(Stuck { group: 6, dropped }) as _]), TIMEOUT).await;
    pair.proxy.restart(true);
    let taken = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&taken);
    let endless = stream::repeat(message(1 << 20)).inspect(move |_| _ = counter.fetch_add(1, SeqCst));
    let stalled = pair.caller.links.append(peer(6), endless.boxed(), TIMEOUT).await.unwrap();
    let mut other = pair.open(7).await;
    // More than a window, so that responses must reopen it.
    for _ in 0..100 {
        assert_eq!(pair.uses_link(other.exchange()).await, Some(false));
    }
    assert!(taken.load(SeqCst) <= 4, "{taken:?}");
    drop((stalled, other));
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_of_ten_mebibytes_arrives_without_a_byte_in_return() {
    let pair = Pair::serving(storing(Arc::new(Script::default())), TIMEOUT).await;
    let remote = pair.caller.links.storage(NodeId(2));
    remote.put(put(GroupId(1), 100_000), Attempt::First).await.unwrap();
    pair.proxy.drops_responses.store(true, SeqCst);
    let sent = async {
        while pair.proxy.grpc_bytes.load(SeqCst) < 10 << 20 {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        reply = remote.put(put(GroupId(1), 10 << 20), Attempt::First) => panic!("the call ended: {reply:?}"),
        () = soon("the whole call", sent) => {}
    }
    pair.proxy.restart(false);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_measures_its_round_trip() {
    let pair = Pair::start(echoes(7..8), TIMEOUT).await;
    assert_eq!(pair.caller.links.round_trip(NodeId(2)), Duration::ZERO);
    pair.beat_until(true).await;
    assert_ne!(pair.caller.links.round_trip(NodeId(2)), Duration::ZERO);
    pair.stop().await;
}
