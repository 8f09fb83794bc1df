//! Tests each fault over loopback sockets. The tests check what arrives, never when.
#![allow(clippy::disallowed_methods, reason = "real sockets need real timeouts")]

use anabranch_fault_proxy::Proxy;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Only ends a hung test.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a proxy, a node's listener and its proxy port. This process is not a node, so it connects as `unknown`.
async fn node() -> (Proxy, TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let proxy = Proxy::default();
    let address = listener.local_addr().expect("bound");
    let port = execute(&proxy, &format!("listen node {address}")).await.expect("a proxy port");
    (proxy, listener, port.parse().expect("an address"))
}

async fn execute(proxy: &Proxy, line: &str) -> Result<String, String> {
    proxy.execute(line.parse().expect("a command")).await
}

/// Opens a connection through the proxy port and returns both ends.
async fn connect(listener: &TcpListener, port: SocketAddr) -> (TcpStream, TcpStream) {
    let near = TcpStream::connect(port).await.expect("the proxy listens");
    let (far, _) = timeout(TIMEOUT, listener.accept()).await.expect("in time").expect("let through");
    (near, far)
}

async fn passes(from: &mut TcpStream, to: &mut TcpStream, text: &[u8]) {
    from.write_all(text).await.expect("written");
    let mut received = vec![0; text.len()];
    timeout(TIMEOUT, to.read_exact(&mut received)).await.expect("in time").expect("read");
    assert_eq!(received, text);
}

/// Asserts that no byte is readable now. Callers confirm that bytes were held by healing the link afterwards.
fn assert_receives_nothing(end: &TcpStream) {
    let read = end.try_read(&mut [0; 64]);
    assert!(read.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "{read:?}");
}

async fn is_reset(end: &mut TcpStream) {
    let received = timeout(TIMEOUT, end.read(&mut [0; 64])).await.expect("in time");
    assert_eq!(received.expect_err("a reset").kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn without_faults_bytes_and_eof_pass_in_both_directions() {
    let (proxy, listener, port) = node().await;
    let (mut near, mut far) = connect(&listener, port).await;
    passes(&mut near, &mut far, b"there").await;
    passes(&mut far, &mut near, b"and back again").await;
    near.shutdown().await.expect("ended");
    assert_eq!(timeout(TIMEOUT, far.read(&mut [0; 8])).await.expect("in time").expect("an end"), 0);
    passes(&mut far, &mut near, b"half closed").await;
    drop(far);
    assert_eq!(timeout(TIMEOUT, near.read(&mut [0; 8])).await.expect("in time").expect("an end"), 0);
    let summary = execute(&proxy, "show").await.expect("shown");
    assert_eq!(summary, "node>unknown connections=1 bytes=25, unknown>node connections=1 bytes=5");
}

#[tokio::test]
async fn a_stall_holds_only_one_direction() {
    let (proxy, listener, port) = node().await;
    let (mut near, mut far) = connect(&listener, port).await;
    execute(&proxy, "stall unknown node").await.expect("done");
    near.write_all(b"held").await.expect("written");
    // This transfer shows that the proxy has had time to forward the held bytes.
    passes(&mut far, &mut near, b"the other way").await;
    assert_receives_nothing(&far);
    execute(&proxy, "heal * *").await.expect("done");
    let mut received = [0; 4];
    timeout(TIMEOUT, far.read_exact(&mut received)).await.expect("in time").expect("read");
    assert_eq!(&received, b"held");
}

#[tokio::test]
async fn a_cut_of_one_direction_loses_its_bytes_with_the_connection_when_healed() {
    let (proxy, listener, port) = node().await;
    let (mut near, mut far) = connect(&listener, port).await;
    passes(&mut near, &mut far, b"before").await;
    execute(&proxy, "cut unknown node").await.expect("done");
    near.write_all(b"lost").await.expect("written");
    passes(&mut far, &mut near, b"the other way").await;
    assert_receives_nothing(&far);
    execute(&proxy, "heal unknown node").await.expect("done");
    is_reset(&mut far).await;
    is_reset(&mut near).await;
    let (mut near, mut far) = connect(&listener, port).await;
    passes(&mut near, &mut far, b"again").await;
}

#[tokio::test]
async fn a_connection_into_a_cut_is_held_and_then_reset() {
    let (proxy, listener, port) = node().await;
    execute(&proxy, "cut * node").await.expect("done");
    let mut near = TcpStream::connect(port).await.expect("the proxy listens");
    near.write_all(b"lost").await.expect("written");
    let is_held = async {
        while execute(&proxy, "show").await.expect("shown").is_empty() {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, is_held).await.expect("in time");
    // Connect through a second, healthy proxy. The node must accept this connection first.
    let other = Proxy::default();
    let address = listener.local_addr().expect("bound");
    let open =
        execute(&other, &format!("listen node {address}")).await.expect("a proxy port").parse().expect("an address");
    let (mut second, mut far) = connect(&listener, open).await;
    passes(&mut second, &mut far, b"through the other proxy").await;
    execute(&proxy, "heal * *").await.expect("done");
    is_reset(&mut near).await;
}

#[tokio::test]
async fn a_reset_on_a_stalled_link_arrives_only_when_healed() {
    let (proxy, listener, port) = node().await;
    let (mut near, mut far) = connect(&listener, port).await;
    passes(&mut near, &mut far, b"before").await;
    execute(&proxy, "stall unknown node").await.expect("done");
    near.set_zero_linger().expect("a socket");
    drop(near);
    // The proxy notices that the client is gone, but must not report it yet.
    far.write_all(b"undelivered").await.expect("written");
    assert_receives_nothing(&far);
    execute(&proxy, "heal * *").await.expect("done");
    is_reset(&mut far).await;
}

#[tokio::test]
async fn a_reset_affects_only_existing_connections() {
    let (proxy, listener, port) = node().await;
    let (mut near, mut far) = connect(&listener, port).await;
    passes(&mut near, &mut far, b"before").await;
    execute(&proxy, "reset node unknown").await.expect("done");
    is_reset(&mut near).await;
    is_reset(&mut far).await;
    let (mut near, mut far) = connect(&listener, port).await;
    passes(&mut near, &mut far, b"again").await;
}

#[tokio::test]
async fn a_connection_to_a_node_that_does_not_listen_is_reset() {
    let (_proxy, listener, port) = node().await;
    drop(listener);
    let mut near = TcpStream::connect(port).await.expect("the proxy listens");
    is_reset(&mut near).await;
}

#[tokio::test]
async fn delayed_and_rate_limited_links_lose_nothing() {
    let (proxy, listener, port) = node().await;
    execute(&proxy, "set * * delay=3 jitter=5 rate=10000000").await.expect("done");
    let (mut near, mut far) = connect(&listener, port).await;
    let text: Vec<u8> = (0..200_000_u32).map(|nth| (nth / 7) as u8).collect();
    let send = async { near.write_all(&text).await.expect("written") };
    let mut received = vec![0; text.len()];
    let receive = async { far.read_exact(&mut received).await.expect("read") };
    timeout(TIMEOUT, async { tokio::join!(send, receive) }).await.expect("in time");
    assert!(received == text);
}

#[tokio::test]
async fn unknown_and_duplicate_nodes_are_rejected_by_name() {
    let (proxy, _listener, _port) = node().await;
    assert_eq!(execute(&proxy, "cut node other").await, Err("there is no node \"other\" (known nodes: node)".into()));
    let again = execute(&proxy, "listen node 127.0.0.1:1").await;
    assert_eq!(again, Err("node \"node\" already has a proxy port".into()));
}
