//! Calls that time out while a node is paused do not close its connections.

use crate::fakes::{Echo, echoed, peer, serving};
use crate::net::{TIMEOUT, identity, pair_with};
use anabranch_cluster::{PeerOptions, Peers};
use anabranch_consensus::{MessageKind, Transport, TransportError};
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Copies bytes, and holds them back while `paused` is true.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut paused: watch::Receiver<bool>) {
    let mut held = Vec::new();
    loop {
        tokio::select! {
            read = from.read_buf(&mut held) => if !matches!(read, Ok(1..)) { return },
            changed = paused.changed() => if changed.is_err() { return },
        }
        if !*paused.borrow() && to.write_all(&std::mem::take(&mut held)).await.is_err() {
            return;
        }
    }
}

/// Lets `calls` calls time out while one direction of their connection is paused, and checks that it survives.
async fn pause(calls: usize, [requests, responses]: [bool; 2]) {
    let options = PeerOptions { ping_timeout: TIMEOUT, ..PeerOptions::default() };
    let (caller, callee, book) = pair_with(serving([Arc::new(Echo(7)) as _]), [options.clone(), options]).await;
    let (proxy, upstream) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), book.peer(NodeId(2)).unwrap().address);
    book.write(2, proxy.local_addr().unwrap().to_string(), identity(2).incarnation);
    let [(pause_requests, requests_paused), (pause_responses, responses_paused)] = [false; 2].map(watch::channel);
    // The proxy accepts one connection only, so a call after a GOAWAY fails.
    tokio::spawn(async move {
        let (from_caller, to_caller) = proxy.accept().await.unwrap().0.into_split();
        let (from_callee, to_callee) = TcpStream::connect(upstream).await.unwrap().into_split();
        tokio::spawn(forward(from_caller, to_callee, requests_paused));
        tokio::spawn(forward(from_callee, to_caller, responses_paused));
    });
    let beat = |within| caller.links.request(peer(7), MessageKind::Heartbeat, Bytes::from_static(b"beat"), within);
    assert_eq!(beat(TIMEOUT).await, Ok(echoed(b"beat")));

    pause_requests.send_replace(requests);
    pause_responses.send_replace(responses);
    let late = join_all((0..calls).map(|_| beat(Duration::from_millis(300)))).await;
    assert!(late.iter().all(|result| matches!(result, Err(TransportError::Timeout { .. }))));
    pause_requests.send_replace(false);
    pause_responses.send_replace(false);
    for _ in 0..3 {
        assert_eq!(beat(TIMEOUT).await, Ok(echoed(b"beat")));
    }
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_arrive_together_with_their_resets_do_not_close_the_connection() {
    pause(500, [true, false]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_to_calls_that_have_timed_out_do_not_close_the_connection() {
    pause(1_000, [false, true]).await;
}
