//! A proxy between two nodes that terminates HTTP/2, as a sidecar does.

use crate::fakes::{Echo, echoed, peer, serving};
use crate::net::{TIMEOUT, identity, pair_with};
use anabranch_cluster::{PeerOptions, Peers, SharedSecret};
use anabranch_consensus::{MessageKind, Transport, TransportError};
use anabranch_types::NodeId;
use bytes::Bytes;
use http::Request;
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};

/// Opens an upstream connection of the proxy.
async fn connect(address: &str) -> SendRequest<Incoming> {
    let stream = TcpStream::connect(address).await.unwrap();
    let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// Forwards every call over the connection currently in `onward`.
async fn pass_on(listener: TcpListener, onward: Arc<Mutex<SendRequest<Incoming>>>) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let onward = Arc::clone(&onward);
        let service = service_fn(move |request: Request<Incoming>| {
            let mut sender = onward.lock().clone();
            async move { sender.send_request(request).await }
        });
        tokio::spawn(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_restarts_behind_an_http2_proxy_is_greeted_again() {
    let secret = SharedSecret::new(b"the secret of the cluster").unwrap();
    let options = PeerOptions { secret: Some(secret), ..PeerOptions::default() };
    let (caller, callee, book) = pair_with(serving([Arc::new(Echo(7)) as _]), [options.clone(), options]).await;
    let address = book.peer(NodeId(2)).unwrap().address;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    book.write(2, proxy.local_addr().unwrap().to_string(), identity(2).incarnation);
    let onward = Arc::new(Mutex::new(connect(&address).await));
    let passing = tokio::spawn(pass_on(proxy, Arc::clone(&onward)));
    let ask = || caller.links.request(peer(7), MessageKind::Vote, Bytes::from_static(b"vote"), TIMEOUT);
    assert_eq!(ask().await.unwrap(), echoed(b"vote"));

    // To the caller, a restart is only a new nonce on the proxy's next upstream connection.
    let next = connect(&address).await;
    *onward.lock() = next;
    let rejected = ask().await.unwrap_err();
    assert!(matches!(rejected, TransportError::Rejected { .. }), "{rejected}");
    assert_eq!(ask().await.unwrap(), echoed(b"vote"));

    passing.abort();
    caller.stop().await;
    callee.stop().await;
}
