//! The limits on the number and the memory of connections.

use super::connections::{call, closed_after, dial, head_of, listening, read_until};
use super::transports::signed_with_authority;
use super::*;
use anabranch_types::limits::SUBSCRIPTION_DURATION;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::Sender;
use tokio::time::sleep;

/// After this, an unused connection counts as idle.
const QUIET: Duration = Duration::from_secs(2);

fn up_to(connections_max: usize) -> HttpOptions {
    let limits = HttpLimits { connections_max, ..HttpLimits::default() };
    HttpOptions { limits, endpoints: ready_endpoint(), ..options() }
}

async fn assert_serves(io: &mut DuplexStream, body: &str) {
    call(io, "ListStreams", body).await;
    assert!(read_until(io, "}").await.starts_with("HTTP/1.1 200 "));
}

async fn authenticated(sender: &Sender<DuplexStream>) -> DuplexStream {
    let mut io = dial(sender).await;
    assert_serves(&mut io, "{}").await;
    io
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_replaces_an_unauthenticated_one_before_an_idle_one() {
    let (_server, _, sender) = listening(up_to(2));
    let mut idle = authenticated(&sender).await;
    sleep(QUIET).await;
    let mut silent = dial(&sender).await;
    authenticated(&sender).await;
    assert_eq!(closed_after(&mut silent).await, 0);
    assert_serves(&mut idle, "{}").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_replaces_the_one_that_has_been_idle_longest() {
    let (_server, service, sender) = listening(up_to(3));
    let mut busy = authenticated(&sender).await;
    let mut used_again = authenticated(&sender).await;
    let mut leaked = authenticated(&sender).await;
    sleep(QUIET).await;
    call(&mut busy, "Block", "{}").await;
    assert_serves(&mut used_again, "{}").await;
    sleep(QUIET).await;

    let _new = authenticated(&sender).await;
    assert_eq!(closed_after(&mut leaked).await, 0);
    assert_serves(&mut used_again, "{}").await;
    service.release.notify_one();
    assert!(read_until(&mut busy, "}").await.contains("released"));
}

#[tokio::test(start_paused = true)]
async fn a_probe_connects_although_every_connection_has_an_open_call() {
    let (_server, service, sender) = listening(up_to(1));
    let mut busy = dial(&sender).await;
    call(&mut busy, "Block", "{}").await;
    service.entered.notified().await;

    let mut probe = dial(&sender).await;
    probe.write_all(b"GET /health/ready HTTP/1.1\r\nhost: broker\r\n\r\n").await.expect("written");
    assert!(read_until(&mut probe, "ready\n").await.starts_with("HTTP/1.1 200 "));
    assert_eq!(closed_after(&mut busy).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_lower_limit_closes_connections_only_for_new_ones() {
    let (server, _, sender) = listening(options());
    let mut first = authenticated(&sender).await;
    let mut second = authenticated(&sender).await;
    server.set_connections_max(1);
    sleep(QUIET).await;
    assert_serves(&mut second, "{}").await;

    let _third = authenticated(&sender).await;
    assert_eq!(closed_after(&mut first).await, 0);
    assert_serves(&mut second, "{}").await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_http1_connection_releases_its_buffers_and_stays_usable() {
    let (server, _, sender) = listening(options());
    let mut io = dial(&sender).await;
    sleep(QUIET).await;
    let unused_bytes = server.connection_bytes();
    for _ in 0..2 {
        assert_serves(&mut io, &" ".repeat(100_000)).await;
        assert!(server.connection_bytes() > 100_000);
        sleep(QUIET).await;
        assert_eq!(server.connection_bytes(), unused_bytes);
    }
    drop(io);
    sleep(QUIET).await;
    assert_eq!(server.connection_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_may_pause_at_any_byte_while_its_connection_releases_its_buffers() {
    let request = format!("{}{{}}", head_of(&signed("ListStreams", "{}"), 2, ""));
    for cut in 0..request.len() {
        let mut io = connect(&server(options()));
        let (sent, rest) = request.split_at(cut);
        io.write_all(format!("{request}{sent}").as_bytes()).await.expect("written");
        read_until(&mut io, "}").await;
        sleep(2 * QUIET).await;
        io.write_all(rest.as_bytes()).await.expect("written");
        assert!(read_until(&mut io, "}").await.starts_with("HTTP/1.1 200 "), "after {cut} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_http2_connections_yield_their_memory() {
    let (server, _, sender) = listening(options());
    let mut clients = Vec::new();
    for _ in 0..4 {
        let io = TokioIo::new(dial(&sender).await);
        let (mut client, connection) = http2::handshake(TokioExecutor::new(), io).await.expect("handshake");
        tokio::spawn(connection);
        read(client.send_request(signed_with_authority()).await.expect("a response")).await;
        clients.push(client);
        sleep(QUIET).await;
    }

    let idle_yield_above_bytes = server.connection_bytes() / 2;
    server.set_connection_memory(ConnectionMemory { idle_yield_above_bytes, ..ConnectionMemory::default() });
    sleep(QUIET).await;
    assert_eq!(clients.iter().map(http2::SendRequest::is_closed).collect::<Vec<_>>(), [true, true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_may_pause_until_its_subscription_has_expired() {
    let (server, _, sender) = listening(options());
    let mut io = dial(&sender).await;
    call(&mut io, "Subscribe", "{}").await;
    sleep(SUBSCRIPTION_DURATION).await;
    io.read_exact(&mut vec![0; 1 << 20]).await.expect("it continues");

    let HttpTimeouts { drain, header_read, .. } = HttpTimeouts::default();
    sleep(SUBSCRIPTION_DURATION + drain + header_read).await;
    assert_eq!(server.connection_bytes(), 0, "the connection is closed");
}
