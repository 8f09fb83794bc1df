//! Slow, silent and malformed clients, and draining.

use super::transports::signed_with_authority;
use super::*;
use anabranch_runtime::SLOW_AFTER;
use futures::StreamExt;
use futures::stream::{self, Pending};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The HTTP/1.1 head of `request`, with `more` as extra header lines.
pub(super) fn head_of(request: &Request<Full<Bytes>>, length: usize, more: &str) -> String {
    let headers: String = request
        .headers()
        .iter()
        .map(|(name, value)| format!("{name}: {}\r\n", value.to_str().expect("ASCII")))
        .collect();
    format!("POST / HTTP/1.1\r\n{headers}content-length: {length}\r\n{more}\r\n")
}

pub(super) async fn read_until(io: &mut DuplexStream, end: &str) -> String {
    let mut text = Vec::new();
    while !text.ends_with(end.as_bytes()) {
        text.push(io.read_u8().await.expect("more bytes"));
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns the seconds until the server closes the connection.
pub(super) async fn closed_after(io: &mut DuplexStream) -> u64 {
    let started = Instant::now();
    let mut rest = Vec::new();
    let _ = io.read_to_end(&mut rest).await;
    started.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_is_dropped_after_the_head_timeout() {
    let mut io = connect(&server(options()));
    assert_eq!(closed_after(&mut io).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_head_that_drips_is_dropped_after_the_head_timeout() {
    let io = connect(&server(options()));
    let (mut reader, mut writer) = tokio::io::split(io);
    let started = Instant::now();
    tokio::spawn(async move {
        while writer.write_all(b"P").await.is_ok() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let mut rest = Vec::new();
    let _ = reader.read_to_end(&mut rest).await;
    assert!(started.elapsed() <= Duration::from_secs(11), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_kept_for_its_next_request_and_then_closed() {
    let mut io = connect(&server(options()));
    for _ in 0..2 {
        io.write_all(format!("{}{{}}", head_of(&signed("ListStreams", "{}"), 2, "")).as_bytes())
            .await
            .expect("written");
        let response = read_until(&mut io, "}").await;
        assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
    assert_eq!(closed_after(&mut io).await, 30);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_body_is_rejected_and_its_connection_closed() {
    let mut io = connect(&server(options()));
    io.write_all(format!("{}{{", head_of(&signed("ListStreams", "{}"), 2, "")).as_bytes()).await.expect("written");
    let response = read_until(&mut io, "}").await;
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert!(response.contains("connection: close") && response.contains("RequestTimeoutException"), "{response}");
    assert_eq!(closed_after(&mut io).await, 0);
}

/// Replaces the body with one that stalls after one byte.
fn unfinished(request: Request<Full<Bytes>>) -> Request<impl Body<Data = Bytes> + Unpin> {
    let rest: Pending<Result<Frame<Bytes>, Infallible>> = stream::pending();
    let byte = Ok(Frame::data(Bytes::from_static(b"{")));
    request.map(|_| StreamBody::new(stream::iter([byte]).chain(rest)))
}

#[tokio::test]
async fn an_unauthenticated_body_does_not_use_the_main_budget() {
    let given = options();
    let memory = given.memory.clone();
    let (server, free) = (server(given), memory.free_bytes());
    let mut unauthenticated = Box::pin(server.handle(unfinished(unsigned(&[], ""))));
    assert!(futures::poll!(unauthenticated.as_mut()).is_pending(), "the rest does not come");
    assert_eq!(memory.free_bytes(), free);
    let mut authenticated = Box::pin(server.handle(unfinished(signed("ListStreams", "{}"))));
    assert!(futures::poll!(authenticated.as_mut()).is_pending(), "the rest does not come");
    assert_eq!(memory.free_bytes(), free - 1, "a byte costs a byte");
}

#[tokio::test(start_paused = true)]
async fn stalled_unauthenticated_requests_are_rejected_once_their_heads_fill_the_budget() {
    const REQUESTS: usize = 500;
    let server = server(options());
    let mut requests = Vec::new();
    for _ in 0..REQUESTS {
        let mut request = unfinished(unsigned(&[("x", "y"); 300], ""));
        *request.version_mut() = http::Version::HTTP_2;
        requests.push(Box::pin(server.handle(request)));
    }
    let mut responded = 0;
    for request in &mut requests {
        responded += usize::from(futures::poll!(request.as_mut()).is_ready());
    }
    assert!((REQUESTS / 2..REQUESTS).contains(&responded), "{responded}");
}

#[tokio::test]
async fn expect_100_continue_is_honoured() {
    let mut io = connect(&server(options()));
    let head = head_of(&signed("ListStreams", "{}"), 2, "expect: 100-continue\r\n");
    io.write_all(head.as_bytes()).await.expect("written");
    assert_eq!(read_until(&mut io, "\r\n\r\n").await, "HTTP/1.1 100 Continue\r\n\r\n");
    io.write_all(b"{}").await.expect("written");
    assert!(read_until(&mut io, "}").await.starts_with("HTTP/1.1 200 OK\r\n"));
}

#[tokio::test]
async fn an_oversized_body_is_rejected_before_100_continue() {
    let mut io = connect(&server(options()));
    let head = head_of(&signed("ListStreams", "{}"), 20 << 20, "expect: 100-continue\r\n");
    io.write_all(head.as_bytes()).await.expect("written");
    let response = read_until(&mut io, "}").await;
    assert!(response.starts_with("HTTP/1.1 413 ") && response.contains("connection: close"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_its_error_after_100_continue_however_much_it_sends() {
    const BODY_BYTES: usize = 9 << 20;
    let mut io = connect(&server(options()));
    let head = head_of(&signed("PutRecords", "{}"), BODY_BYTES, "expect: 100-continue\r\n");
    let late = head.replace("20150830T123600Z", "20150830T113600Z");
    io.write_all(late.as_bytes()).await.expect("written");
    assert_eq!(read_until(&mut io, "\r\n\r\n").await, "HTTP/1.1 100 Continue\r\n\r\n");
    io.write_all(&vec![b' '; BODY_BYTES]).await.expect("the server reads all of it");
    let response = read_until(&mut io, "}").await;
    assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("Signature expired"), "{response}");
}

#[tokio::test]
async fn a_chunked_body_is_read_like_any_other() {
    let mut io = connect(&server(options()));
    let head = head_of(&signed("ListStreams", "{}"), 2, "").replace("content-length: 2", "transfer-encoding: chunked");
    io.write_all(format!("{head}1\r\n{{\r\n1\r\n}}\r\n0\r\n\r\n").as_bytes()).await.expect("written");
    assert!(read_until(&mut io, "}").await.starts_with("HTTP/1.1 200 OK\r\n"));
}

#[tokio::test]
async fn malformed_http_and_folded_headers_end_the_connection() {
    let folded = head_of(&signed("ListStreams", "{}"), 2, "x-folded: a\r\n b\r\n");
    let both = head_of(&signed("ListStreams", "{}"), 2, "content-length: 3\r\n");
    for odd in ["\u{16}\u{3}\u{1}\r\n\r\n", "GET\r\n\r\n", "POST / HTTP/9.9\r\n\r\n", &folded, &both] {
        let mut io = connect(&server(options()));
        io.write_all(odd.as_bytes()).await.expect("written");
        let mut response = Vec::new();
        io.read_to_end(&mut response).await.expect("closed");
        let response = String::from_utf8_lossy(&response);
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 4"), "{odd:?} got {response}");
    }
}

#[tokio::test]
async fn an_endless_head_is_rejected() {
    let mut io = connect(&server(options()));
    io.write_all(b"POST / HTTP/1.1\r\nx: ").await.expect("written");
    io.write_all(&vec![b'a'; 100 << 10]).await.expect("written");
    let response = read_until(&mut io, "\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
}

/// Two responses of this size exceed what one holder gets of the public budget.
const LARGE_BYTES: usize = 5 << 20;

/// A server that returns [`LARGE_BYTES`] at every path.
fn server_with_large_endpoints() -> Arc<HttpServer> {
    let endpoints = EndpointRoutes::new(|_, _| {
        let body = Bytes::from(vec![b'.'; LARGE_BYTES]);
        let endpoint = EndpointResponse { status: http::StatusCode::OK, content_type: "text/plain", body };
        Some(Box::pin(std::future::ready(endpoint)) as EndpointFuture)
    });
    server(HttpOptions { endpoints, ..options() })
}

/// Sends a `GET` and returns the response head.
async fn get_endpoint(io: &mut DuplexStream) -> String {
    io.write_all(b"GET / HTTP/1.1\r\nhost: broker\r\n\r\n").await.expect("written");
    read_until(io, "\r\n\r\n").await
}

#[tokio::test]
async fn an_endpoint_is_served_while_unauthenticated_bodies_fill_their_budget() {
    let server = server_with_large_endpoints();
    let unauthenticated = &server.unauthenticated_reader.memory;
    let _bodies = unauthenticated.charge(unauthenticated.free_bytes()).expect("all of it");
    let head = get_endpoint(&mut connect(&server)).await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
}

#[tokio::test(start_paused = true)]
async fn an_unread_endpoint_response_is_evicted_for_the_next_one() {
    let server = server_with_large_endpoints();
    let (mut idle, mut reading) = (connect(&server), connect(&server));
    get_endpoint(&mut idle).await;
    tokio::time::advance(SLOW_AFTER).await;
    get_endpoint(&mut reading).await;
    reading.read_exact(&mut vec![0; LARGE_BYTES]).await.expect("all of it");
    let mut rest = Vec::new();
    let _ = idle.read_to_end(&mut rest).await;
    assert!(rest.len() < LARGE_BYTES, "its connection has ended");
}

#[tokio::test(start_paused = true)]
async fn an_unread_endpoint_response_is_evicted_although_its_connection_has_authenticated() {
    let server = server_with_large_endpoints();
    let mut authenticated = connect(&server);
    call(&mut authenticated, "ListStreams", "{}").await;
    read_until(&mut authenticated, "}").await;
    get_endpoint(&mut authenticated).await;
    let mut second = connect(&server);
    call(&mut second, "ListStreams", "{}").await;
    read_until(&mut second, "}").await;
    tokio::time::advance(SLOW_AFTER).await;

    let head = get_endpoint(&mut second).await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    assert!(authenticated.read_exact(&mut vec![0; LARGE_BYTES]).await.is_err(), "its connection has ended");
}

#[tokio::test(start_paused = true)]
async fn an_unread_http2_endpoint_response_fails_without_its_authenticated_connection() {
    let server = server_with_large_endpoints();
    let mut client = http2::Builder::new(TokioExecutor::new());
    client.initial_stream_window_size(64 << 10);
    let (mut sender, connection) = client.handshake(TokioIo::new(connect(&server))).await.expect("handshake");
    tokio::spawn(connection);
    sender.send_request(signed_with_authority()).await.expect("the call is authenticated");
    let unread = sender.send_request(health_probe()).await.expect("a head");
    tokio::time::sleep(SLOW_AFTER).await;

    let (status, text) = read(sender.send_request(health_probe()).await.expect("a head")).await;
    assert_eq!((status, text.len()), (200, LARGE_BYTES));
    assert!(unread.into_body().collect().await.is_err(), "it must not look complete");
    assert_eq!(sender.send_request(signed_with_authority()).await.expect("it stays open").status(), 200);
}

/// An HTTP/2 client with a zero window. It receives response heads but no bodies.
async fn connect_for_heads(server: &Arc<HttpServer>) -> http2::SendRequest<Full<Bytes>> {
    let mut client = http2::Builder::new(TokioExecutor::new());
    client.initial_stream_window_size(0_u32);
    let (sender, connection) = client.handshake(TokioIo::new(connect(server))).await.expect("handshake");
    tokio::spawn(connection);
    sender
}

fn unsigned_http2() -> Request<Full<Bytes>> {
    let mut request = unsigned(&[], "{}");
    *request.uri_mut() = "http://broker/".parse().expect("a uri");
    request
}

/// Leaves the response to `request` unread, and checks that other clients can reclaim its memory.
async fn assert_unread_response_is_evicted(server: &Arc<HttpServer>, request: Request<Full<Bytes>>) {
    let mut sender = connect_for_heads(server).await;
    let _unread = sender.send_request(request).await.expect("its head needs no window");
    let free = server.public_memory.free_bytes();
    tokio::time::advance(SLOW_AFTER).await;
    let mut needed = server.public_memory.open();
    assert_eq!(needed.grow_to_reclaiming(free + 1).await, Ok(()), "its connection has ended");
}

fn health_probe() -> Request<Full<Bytes>> {
    Request::get("http://broker/health/ready").body(Full::new(Bytes::new())).expect("well formed")
}

#[tokio::test(start_paused = true)]
async fn a_small_unread_endpoint_response_is_evicted() {
    assert_unread_response_is_evicted(
        &server(HttpOptions { endpoints: ready_endpoint(), ..options() }),
        health_probe(),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_health_probe_succeeds_when_the_public_budget_is_exhausted() {
    let server = server(HttpOptions { endpoints: ready_endpoint(), ..options() });
    let _kept = server.public_memory.charge(server.public_memory.free_bytes()).expect("all of it");
    let mut sender = connect_for_heads(&server).await;
    let response = sender.send_request(health_probe()).await.expect("its head needs no window");
    assert_eq!(response.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn an_unread_error_is_evicted_without_a_connection_that_has_since_authenticated() {
    let server = server(options());
    let mut sender = connect_for_heads(&server).await;
    let _unread = sender.send_request(unsigned_http2()).await.expect("its head needs no window");
    sender.send_request(signed_with_authority()).await.expect("the call is authenticated");
    let free = server.public_memory.free_bytes();
    tokio::time::advance(SLOW_AFTER).await;
    assert_eq!(server.public_memory.open().grow_to_reclaiming(free + 1).await, Ok(()));
    sender.send_request(signed_with_authority()).await.expect("the connection stays open");
}

#[tokio::test(start_paused = true)]
async fn an_unread_error_is_evicted() {
    assert_unread_response_is_evicted(&server(options()), unsigned_http2()).await;
}

/// Accepts the connections that a test sends to it.
struct ChannelListener(mpsc::Receiver<DuplexStream>);

impl Listener for ChannelListener {
    type Io = DuplexStream;

    async fn accept(&mut self) -> io::Result<DuplexStream> {
        self.0.recv().await.ok_or_else(|| io::Error::other("no more connections"))
    }
}

/// Returns a listening server, its service, and the channel for new connections.
pub(super) fn listening(options: HttpOptions) -> (Arc<HttpServer>, FakeService, mpsc::Sender<DuplexStream>) {
    let service = FakeService::named("kinesis");
    let server = Arc::new(HttpServer::new(service.clone(), options, Env::simulated(NOW, 1)));
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(Arc::clone(&server).serve(ChannelListener(receiver), None));
    (server, service, sender)
}

pub(super) async fn dial(sender: &mpsc::Sender<DuplexStream>) -> DuplexStream {
    let (client, server) = tokio::io::duplex(256 << 10);
    sender.send(server).await.expect("the server accepts");
    client
}

pub(super) async fn call(io: &mut DuplexStream, operation: &str, body: &str) {
    let text = format!("{}{body}", head_of(&signed(operation, body.to_owned()), body.len(), ""));
    io.write_all(text.as_bytes()).await.expect("written");
}

#[tokio::test(start_paused = true)]
async fn a_stopping_server_completes_open_requests_and_accepts_no_more() {
    let (server, service, sender) = listening(options());
    let (mut busy, mut idle) = (dial(&sender).await, dial(&sender).await);
    call(&mut idle, "ListStreams", "{}").await;
    read_until(&mut idle, "}").await;
    call(&mut busy, "Block", "{}").await;
    service.entered.notified().await;

    let tasks = server.env.tasks.clone();
    let shutdown = tokio::spawn(async move { tasks.shutdown(Duration::from_secs(60)).await });
    assert_eq!(closed_after(&mut idle).await, 0);
    service.release.notify_one();
    let response = read_until(&mut busy, "}").await;
    assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("ResourceNotFoundException"), "{response}");
    assert_eq!(shutdown.await.expect("no panic"), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_draining_server_serves_endpoints_until_it_stops() {
    let (server, service, sender) = listening(HttpOptions { endpoints: ready_endpoint(), ..options() });
    let (mut busy, mut idle) = (dial(&sender).await, dial(&sender).await);
    call(&mut idle, "ListStreams", "{}").await;
    read_until(&mut idle, "}").await;
    call(&mut busy, "Block", "{}").await;
    service.entered.notified().await;
    let calls = server.api_tasks();
    let drained = tokio::spawn(async move { calls.shutdown(Duration::from_secs(60)).await });
    closed_after(&mut idle).await;

    let get_endpoint = async || {
        let mut io = dial(&sender).await;
        io.write_all(b"GET /health/ready HTTP/1.1\r\nhost: broker\r\n\r\n").await.expect("written");
        read_until(&mut io, "ready\n").await
    };
    assert!(get_endpoint().await.starts_with("HTTP/1.1 200 "));
    let mut late = dial(&sender).await;
    call(&mut late, "ListStreams", "{}").await;
    let response = read_until(&mut late, "}").await;
    assert!(response.starts_with("HTTP/1.1 503 ") && response.contains("ServiceUnavailable"), "{response}");
    assert!(response.contains("connection: close"), "{response}");

    service.release.notify_one();
    assert!(read_until(&mut busy, "}").await.starts_with("HTTP/1.1 400 "));
    assert_eq!(drained.await.expect("no panic"), Ok(()));
    assert!(get_endpoint().await.starts_with("HTTP/1.1 200 "));
    assert_eq!(server.env.tasks.shutdown(Duration::from_secs(60)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_does_not_end_is_cut_off_after_the_drain_time() {
    let (server, service, sender) = listening(options());
    let mut stuck = dial(&sender).await;
    call(&mut stuck, "Block", "{}").await;
    service.entered.notified().await;
    let tasks = server.env.tasks.clone();
    tokio::spawn(async move { tasks.shutdown(Duration::from_secs(60)).await });
    assert_eq!(closed_after(&mut stuck).await, HttpTimeouts::default().drain.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_drain_that_waits_for_a_client_is_logged_before_it_times_out() {
    let (server, service, sender) = listening(options());
    let mut stuck = dial(&sender).await;
    call(&mut stuck, "Block", "{}").await;
    service.entered.notified().await;
    server.api_tasks().stopping().cancel();

    let closed = tokio::time::timeout(HttpTimeouts::default().drain / 2, closed_after(&mut stuck)).await;
    assert!(closed.is_err(), "the connection keeps its drain time");
    assert!(server.slow_drain_logged.is_completed());
}

#[tokio::test(start_paused = true)]
async fn a_drain_that_waits_for_no_client_is_not_logged() {
    let (server, _service, sender) = listening(options());
    let mut idle = dial(&sender).await;
    call(&mut idle, "ListStreams", "{}").await;
    read_until(&mut idle, "}").await;
    assert_eq!(server.api_tasks().shutdown(Duration::from_secs(60)).await, Ok(()));

    server.env.sleep(HttpTimeouts::default().drain).await;
    assert!(!server.slow_drain_logged.is_completed());
}
