//! Calls with a wrong identity are rejected with the reason (D14).

use crate::fakes::{Echo, Script, echoed, peer, serving, storing};
use crate::net::{Book, Node, TIMEOUT, identity, pair, pair_with};
use anabranch_cluster::{
    Attempt, NodeError, NodeIdentity, PeerLinks, PeerOptions, PeerServices, PutRequest, RejectedField, Role,
    SharedSecret, StorageNode,
};
use anabranch_consensus::{MessageKind, Peer, Transport, TransportError};
use anabranch_runtime::Env;
use anabranch_types::{ClusterId, GroupId, Incarnation, NodeId, ReplicaId, RequestId, Timestamp};
use bytes::Bytes;
use http::Request;
use http_body_util::Empty;
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::sync::Arc;
use tokio::net::TcpStream;

fn secret(text: &str) -> PeerOptions {
    PeerOptions { secret: Some(SharedSecret::new(text.as_bytes()).unwrap()), ..PeerOptions::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_with_the_wrong_incarnation_cannot_fetch_a_snapshot() {
    let (caller, callee, book) = pair(serving([Arc::new(Echo(7)) as _])).await;
    caller.links.fetch(peer(7), Bytes::from_static(&[1, 1]), TIMEOUT).await.expect("known");
    book.write(1, String::new(), Incarnation(5));
    let rejected = caller.links.fetch(peer(7), Bytes::from_static(&[1, 1]), TIMEOUT).await.expect_err("unknown");
    assert!(rejected.to_string().contains("incarnation") || rejected.to_string().contains("directory"), "{rejected}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_table_lets_no_later_replica_vote() {
    let served = PeerServices::default();
    served.replicas.close();
    served.replicas.insert(Arc::new(Echo(7)));
    let (caller, callee, _book) = pair(served).await;
    let reason = rejection(caller.links.request(peer(7), MessageKind::Vote, Bytes::new(), TIMEOUT).await);
    assert!(reason.contains("has left the cluster"), "{reason}");
    caller.stop().await;
    callee.stop().await;
}

/// Sends a vote request from `this` and returns the result.
async fn request_vote(
    this: NodeIdentity,
    book: &Arc<Book>,
    options: PeerOptions,
    to: Peer,
) -> Result<Bytes, TransportError> {
    let env = Env::system();
    let links = PeerLinks::new(this, book.clone(), options, env.clone());
    let result = links.request(to, MessageKind::Vote, Bytes::from_static(b"vote"), TIMEOUT).await;
    drop(links);
    env.tasks.shutdown(TIMEOUT).await.unwrap();
    result
}

/// The reason why nothing was sent.
fn unsent(result: Result<Bytes, TransportError>) -> String {
    match result.unwrap_err() {
        TransportError::NotConnected { reason, .. } => reason,
        other => panic!("it was sent: {other}"),
    }
}

fn rejection(result: Result<Bytes, TransportError>) -> String {
    match result.unwrap_err() {
        TransportError::Rejected { reason, .. } => reason,
        other => panic!("not rejected: {other}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_caller_is_rejected_with_the_field() {
    let book = Arc::new(Book::default());
    book.write(1, String::new(), identity(1).incarnation);
    let options = secret("the secret of the cluster");
    let node = Node::start(2, &book, serving([Arc::new(Echo(7)) as _]), options.clone()).await;
    let caller = identity(1);
    assert_eq!(request_vote(caller, &book, options.clone(), peer(7)).await.unwrap(), echoed(b"vote"));

    let other = NodeIdentity { cluster: ClusterId(9), ..caller };
    let reason = rejection(request_vote(other, &book, options.clone(), peer(7)).await);
    assert!(reason.starts_with("rejected (cluster): node 1 belongs to cluster 0000"), "{reason}");

    let other = NodeIdentity { incarnation: Incarnation(9), ..caller };
    let reason = rejection(request_vote(other, &book, options.clone(), peer(7)).await);
    assert!(reason.starts_with("rejected (incarnation): node 1 has data directory 0000"), "{reason}");

    let reason = unsent(request_vote(other, &book, options.clone(), peer(7)).await);
    assert_eq!(reason, "this node was removed from the cluster");

    // Ids increase, so node 5 may be new until node 6 is known.
    let options = secret("the secret of the cluster");
    let other = NodeIdentity { node: NodeId(5), ..caller };
    assert_eq!(request_vote(other, &book, options.clone(), peer(7)).await.unwrap(), echoed(b"vote"));
    book.write(6, String::new(), identity(6).incarnation);
    let reason = rejection(request_vote(other, &book, options.clone(), peer(7)).await);
    assert_eq!(reason, "rejected (removal): node 5 was removed from the cluster");
    let options = secret("the secret of the cluster");

    let reason = unsent(request_vote(caller, &book, secret("a secret of another cluster"), peer(7)).await);
    assert!(reason.ends_with("rejected (secret): the shared secrets do not match"), "{reason}");
    let reason = rejection(request_vote(caller, &book, PeerOptions::default(), peer(7)).await);
    assert!(reason.starts_with("rejected (secret)"), "{reason}");

    // Node 2 now has the address of node 3.
    let address = anabranch_cluster::Peers::peer(&*book, NodeId(2)).unwrap().address;
    book.write(3, address, identity(3).incarnation);
    let reason = unsent(request_vote(caller, &book, options.clone(), Peer { node: NodeId(3), ..peer(7) }).await);
    assert!(reason.ends_with("rejected (receiver node): called node 3, but node 2 responded"), "{reason}");

    let reason = rejection(request_vote(caller, &book, options, Peer { replica: ReplicaId(3), ..peer(7) }).await);
    assert_eq!(reason, "this node has no replica 3 of group 7");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_with_the_wrong_incarnation_is_not_accepted() {
    let (caller, callee, book) = pair(serving([Arc::new(Echo(7)) as _])).await;
    let address = anabranch_cluster::Peers::peer(&*book, NodeId(2)).unwrap().address;
    book.write(2, address, Incarnation(9));
    let result = caller.links.request(peer(7), MessageKind::Vote, Bytes::new(), TIMEOUT).await;
    let reason = result.unwrap_err().to_string();
    assert!(reason.contains("response from the wrong node: rejected (incarnation)"), "{reason}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_secret_no_other_machine_is_called() {
    let (caller, callee, book) = pair(PeerServices::default()).await;
    book.write(3, "192.0.2.1:4569".to_owned(), identity(3).incarnation);
    let to = Peer { node: NodeId(3), ..peer(7) };
    let reason = caller.links.request(to, MessageKind::Vote, Bytes::new(), TIMEOUT).await.unwrap_err().to_string();
    assert!(reason.contains("rejected (origin): 192.0.2.1 is another machine"), "{reason}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_put_is_reported_as_not_executed() {
    let (caller, callee, book) = pair(storing(Arc::new(Script::default()))).await;
    let put = PutRequest {
        group: GroupId(7),
        request_id: RequestId(1),
        issued: Timestamp::EPOCH,
        items: Vec::new(),
        routed_by: None,
    };
    let put = Arc::new(put);
    let env = Env::system();
    let of_another_cluster = NodeIdentity { cluster: ClusterId(9), ..identity(1) };
    let links = PeerLinks::new(of_another_cluster, book.clone(), PeerOptions::default(), env.clone());
    let rejected = links.storage(NodeId(2)).put(Arc::clone(&put), Attempt::First).await.unwrap_err();
    assert!(matches!(rejected, NodeError::NotLeader { leader: None, .. }), "another node may serve it: {rejected}");
    // Catalogs differ for a moment whenever a node joins.
    let unknown = NodeIdentity { node: NodeId(5), ..identity(1) };
    let links = PeerLinks::new(unknown, book, PeerOptions::default(), env.clone());
    let rejected = links.storage(NodeId(2)).put(put, Attempt::First).await.unwrap_err();
    assert!(matches!(rejected, NodeError::NotLeader { group: GroupId(7), leader: None }), "{rejected}");
    env.tasks.shutdown(TIMEOUT).await.unwrap();
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_learns_of_its_removal_and_a_new_node_does_not() {
    let (caller, callee, book) = pair(storing(Arc::new(Script::default()))).await;
    let (options, env) = (PeerOptions::default(), Env::system());
    let links = PeerLinks::new(identity(5), book.clone(), options.clone(), env.clone());
    links.storage(NodeId(2)).report().await.unwrap_err();
    assert_eq!(options.removed.get(), None, "node 2 may not have heard of it yet");
    book.write(6, String::new(), identity(6).incarnation);
    links.storage(NodeId(2)).report().await.unwrap_err();
    assert_eq!(options.removed.get().map(|rejection| rejection.field), Some(RejectedField::Removed));
    env.tasks.shutdown(TIMEOUT).await.unwrap();
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_secret_counts_as_rejected_until_one_node_accepts_it() {
    let (book, own) = (Arc::new(Book::default()), secret("a secret of another cluster"));
    let caller = Node::start(1, &book, PeerServices::default(), own.clone()).await;
    let other = Node::start(2, &book, PeerServices::default(), secret("the secret of the cluster")).await;
    book.write(3, "127.0.0.1:1".to_owned(), identity(3).incarnation);
    caller.links.storage(NodeId(3)).report().await.unwrap_err();
    assert!(!caller.links.is_secret_rejected(), "an unreachable node does not count");
    caller.links.storage(NodeId(2)).report().await.unwrap_err();
    assert!(caller.links.is_secret_rejected());
    let twin = Node::start(3, &book, PeerServices::default(), own).await;
    caller.links.storage(NodeId(3)).report().await.unwrap_err();
    assert!(!caller.links.is_secret_rejected(), "node 3 accepts it");
    for node in [caller, other, twin] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_beyond_the_connection_limit_may_be_retried_elsewhere() {
    let served =
        PeerServices { storage: Role::of(Arc::new(Script::default()) as _), ..serving([Arc::new(Echo(7)) as _]) };
    let one_slot = PeerOptions { connections_max: 1, ..PeerOptions::default() };
    let (caller, callee, _) = pair_with(served, [PeerOptions::default(), one_slot]).await;
    // Unlike a vote, a fetch opens no link in the background. That connection could evict the next one.
    caller.links.fetch(peer(7), Bytes::from_static(&[1, 1]), TIMEOUT).await.expect("a slot is free");
    let rejected = caller.links.storage(NodeId(2)).report().await.unwrap_err();
    assert!(matches!(rejected, NodeError::NotLeader { leader: None, .. }), "{rejected}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_unauthenticated_calls_close_the_connection() {
    let book = Arc::new(Book::default());
    let node = Node::start(2, &book, PeerServices::default(), secret("the secret of the cluster")).await;
    let address = anabranch_cluster::Peers::peer(&*book, NodeId(2)).unwrap().address;
    let stream = TcpStream::connect(address).await.unwrap();
    let (mut sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let call = || Request::post("http://node/anabranch.peer.v1.StorageCalls/Put").body(Empty::<Bytes>::new()).unwrap();
    let mut responses = 0;
    while sender.send_request(call()).await.is_ok() {
        responses += 1;
    }
    // The last one may be lost with the connection.
    assert!(matches!(responses, 63 | 64), "{responses}");
    node.stop().await;
}
