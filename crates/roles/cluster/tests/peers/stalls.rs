//! Slow or oversized traffic does not affect other traffic.

use crate::fakes::{Echo, Stuck, echoed, peer, serving};
use crate::net::{Book, Node, TIMEOUT, identity, pair, pair_with, soon};
use anabranch_cluster::{PeerListener, PeerOptions, PeerServer, PeerServices, Peers};
use anabranch_consensus::{AppendMessage, MessageKind, Peer, Transport, TransportError};
use anabranch_runtime::Env;
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

fn message(bytes: usize) -> AppendMessage {
    AppendMessage::new(Bytes::from_static(b"head"), vec![Bytes::from(vec![7; bytes - 5]), Bytes::from_static(b"!")])
}

fn endless(bytes: usize) -> futures::stream::BoxStream<'static, AppendMessage> {
    futures::stream::repeat_with(move || message(bytes)).boxed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_of_24_mib_passes_whole() {
    let (caller, callee, _) = pair(serving([Arc::new(Echo(7)) as _])).await;
    let sizes = [24 << 20, 5, 1 << 20, 24 << 20];
    let messages = futures::stream::iter(sizes.map(message)).boxed();
    let replies = caller.links.append(peer(7), messages, TIMEOUT).await.unwrap();
    let replies: Vec<_> = soon("the replies", replies.collect()).await;
    let expected = sizes.map(|size| Ok(echoed(&message(size).into_bytes())));
    assert_eq!(replies, expected, "each gets a reply, in order, and the stream ends with them");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_above_the_limit_ends_its_stream_only() {
    let book = Arc::new(Book::default());
    let options = PeerOptions { append_bytes_max: 1 << 20, ..PeerOptions::default() };
    let caller = Node::start(1, &book, PeerServices::default(), options.clone()).await;
    let callee = Node::start(2, &book, serving([Arc::new(Echo(7)) as _, Arc::new(Echo(8)) as _]), options).await;
    let (more, waits) = mpsc::channel(1);
    let messages = futures::stream::unfold(waits, |mut waits| async { Some((waits.recv().await?, waits)) });
    let mut other = caller.links.append(peer(8), messages.boxed(), TIMEOUT).await.unwrap();
    let messages = futures::stream::iter([message(100), message(2 << 20)]).chain(endless(5)).boxed();
    match caller.links.append(peer(7), messages, TIMEOUT).await {
        Ok(replies) => {
            let replies: Vec<_> = soon("the stream to end", replies.collect()).await;
            assert!(replies.len() <= 2 && replies.last().is_some_and(Result::is_err), "{replies:?}");
        }
        // It can end before the other side has opened it.
        Err(unreached) => assert!(matches!(unreached, TransportError::NotConnected { .. }), "{unreached}"),
    }
    more.send(message(50)).await.unwrap();
    assert_eq!(soon("the other stream", other.next()).await, Some(Ok(echoed(&message(50).into_bytes()))));
    drop((more, other));
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_node_does_not_block_calls_to_others() {
    let (caller, callee, book) = pair(serving([Arc::new(Echo(7)) as _])).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    book.write(3, silent.local_addr().unwrap().to_string(), identity(3).incarnation);
    let to_silent = Peer { node: NodeId(3), ..peer(7) };
    let asks: Vec<_> = (0..100)
        .map(|_| caller.links.request(to_silent, MessageKind::Heartbeat, Bytes::from(vec![0; 60 << 10]), TIMEOUT))
        .map(tokio::spawn)
        .collect();
    let append = tokio::spawn(caller.links.append(to_silent, endless(1 << 20), TIMEOUT));
    for _ in 0..100 {
        let result = caller.links.request(peer(7), MessageKind::Heartbeat, Bytes::from_static(b"beat"), TIMEOUT).await;
        assert_eq!(result, Ok(echoed(b"beat")));
    }
    let messages = futures::stream::iter((0..50).map(|_| message(1 << 20))).boxed();
    let replies = caller.links.append(peer(7), messages, TIMEOUT).await.unwrap();
    assert_eq!(soon("the replies", replies.count()).await, 50);
    let within = Duration::from_millis(50);
    let late = caller.links.request(to_silent, MessageKind::Vote, Bytes::new(), within).await;
    assert!(matches!(late, Err(TransportError::NotConnected { .. })), "{late:?}");
    tracing::info!("the handshake times out");
    for ask in asks {
        let result = soon("an error", ask).await.unwrap();
        assert!(matches!(result, Err(TransportError::NotConnected { .. })), "{result:?}");
    }
    assert!(soon("an error", append).await.unwrap().is_err());
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_without_a_call_keep_no_node_out() {
    let callee = PeerOptions { connections_max: 2, ..PeerOptions::default() };
    let (caller, callee, book) = pair_with(serving([Arc::new(Echo(7)) as _]), [PeerOptions::default(), callee]).await;
    let address = book.peer(NodeId(2)).unwrap().address;
    let mut idle = Vec::new();
    for _ in 0..10 {
        idle.push(TcpStream::connect(&address).await.unwrap());
    }
    let beat = caller.links.request(peer(7), MessageKind::Heartbeat, Bytes::from_static(b"beat"), TIMEOUT).await;
    assert_eq!(beat, Ok(echoed(b"beat")));
    drop(idle);
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_replica_does_not_block_others_on_its_connection() {
    let (dropped, mut drops) = mpsc::channel(8);
    let stuck = Stuck { group: 6, dropped };
    let (caller, callee, _) = pair(serving([Arc::new(stuck) as _, Arc::new(Echo(7)) as _])).await;
    let mut first = caller.links.append(peer(6), endless(1 << 20), TIMEOUT).await.unwrap();
    let messages = futures::stream::iter((0..100).map(|_| message(1 << 20))).boxed();
    let replies = caller.links.append(peer(7), messages, TIMEOUT).await.unwrap();
    assert_eq!(soon("the replies", replies.count()).await, 100);
    let beat = caller.links.request(peer(7), MessageKind::Heartbeat, Bytes::from_static(b"beat"), TIMEOUT).await;
    assert_eq!(beat, Ok(echoed(b"beat")));
    tracing::info!("consensus gives up on it again and again");
    for _ in 0..5 {
        drop(first);
        first = caller.links.append(peer(6), endless(1 << 20), TIMEOUT).await.unwrap();
        soon("the previous stream to be dropped", drops.recv()).await.unwrap();
    }
    drop(first);
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_the_replies_ends_the_message_stream() {
    let (caller, callee, _) = pair(serving([Arc::new(Echo(7)) as _])).await;
    let (signal, mut signals) = mpsc::channel(1);
    let signal = crate::fakes::DropSignal(signal);
    let messages = futures::stream::once(async { message(5) }).chain(futures::stream::pending()).map(move |message| {
        let _held = &signal;
        message
    });
    let mut replies = caller.links.append(peer(7), messages.boxed(), TIMEOUT).await.unwrap();
    assert!(soon("a reply", replies.next()).await.unwrap().is_ok());
    drop(replies);
    soon("the messages to be dropped", signals.recv()).await.unwrap();
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_piece_arrives_whole_while_another_fetch_is_stuck() {
    let (dropped, _drops) = mpsc::channel(1);
    let replicas = [Arc::new(Echo(7)) as _, Arc::new(Stuck { group: 8, dropped }) as _];
    let (caller, callee, _) = pair(serving(replicas)).await;
    // A stuck fetch blocks neither other fetches nor votes.
    let stuck = tokio::spawn(caller.links.fetch(peer(8), Bytes::from_static(b"piece"), TIMEOUT));
    let largest = caller.links.fetch(peer(7), Bytes::from_static(&[5, 255]), TIMEOUT).await.unwrap();
    assert!(largest.len() == 255 << 12 && largest.iter().all(|byte| *byte == 5));
    let rejected = caller.links.fetch(peer(7), Bytes::from_static(&[5]), TIMEOUT).await.unwrap_err();
    assert!(matches!(&rejected, TransportError::Rejected { reason, .. } if reason.contains("two bytes")), "{rejected}");
    let elsewhere = Peer { replica: anabranch_types::ReplicaId(3), ..peer(7) };
    let rejected = caller.links.fetch(elsewhere, Bytes::from_static(&[5, 1]), TIMEOUT).await.unwrap_err();
    assert!(
        matches!(&rejected, TransportError::Rejected { reason, .. } if reason.contains("no replica 3")),
        "{rejected}"
    );
    let vote = caller.links.request(peer(7), MessageKind::Vote, Bytes::from_static(b"vote"), TIMEOUT).await.unwrap();
    assert_eq!(vote, echoed(b"vote"));
    stuck.abort();
    caller.stop().await;
    callee.stop().await;
}

/// A listener whose handshakes never finish.
struct EndlessHandshakes(TcpListener);

impl PeerListener for EndlessHandshakes {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        self.0.accept().await
    }

    fn secure(&self, stream: TcpStream, _: SocketAddr) -> BoxFuture<'static, io::Result<anabranch_cluster::Secured>> {
        Box::pin(async move {
            let _open = stream;
            std::future::pending().await
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handshakes_are_limited_in_number_and_in_time() {
    let by_number = PeerOptions { connections_max: 1, first_call_max: 2 * TIMEOUT, ..PeerOptions::default() };
    let by_time = PeerOptions { first_call_max: Duration::from_millis(10), ..PeerOptions::default() };
    for options in [by_number, by_time] {
        let (listener, env) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Env::system());
        let address = listener.local_addr().unwrap();
        let server =
            PeerServer::new(identity(1), PeerServices::default(), Arc::new(Book::default()), options, env.clone());
        tokio::spawn(Arc::new(server).serve(EndlessHandshakes(listener)));
        let mut oldest = TcpStream::connect(address).await.unwrap();
        let _newest = TcpStream::connect(address).await.unwrap();
        assert_eq!(soon("the end of the connection", oldest.read(&mut [0])).await.unwrap(), 0);
        env.tasks.shutdown(TIMEOUT).await.unwrap();
    }
}
