//! The lifetime of connections.

use super::connections::{closed_after, head_of, read_until};
use super::transports::signed_with_authority;
use super::*;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep};

const LIFETIME: Duration = Duration::from_secs(20);

fn with_lifetime(service: &FakeService) -> Arc<HttpServer> {
    let mut options = options();
    options.timeouts.lifetime_max = Some(LIFETIME);
    options.timeouts.request = Duration::from_secs(3600);
    Arc::new(HttpServer::new(service.clone(), options, Env::simulated(NOW, 1)))
}

async fn connect_http2(server: &Arc<HttpServer>) -> SendRequest<Full<Bytes>> {
    let io = TokioIo::new(connect(server));
    let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await.expect("a handshake");
    tokio::spawn(connection);
    sender
}

#[tokio::test(start_paused = true)]
async fn http1_closes_only_after_a_response_that_announces_it() {
    let mut io = connect(&with_lifetime(&FakeService::named("kinesis")));
    let request = format!("{}{{}}", head_of(&signed("ListStreams", "{}"), 2, ""));
    for (pause, is_last) in [(0, false), (9, false), (60, true)] {
        sleep(Duration::from_secs(pause)).await;
        io.write_all(request.as_bytes()).await.expect("written");
        let response = read_until(&mut io, "}").await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert_eq!(response.contains("connection: close"), is_last);
    }
    assert_eq!(closed_after(&mut io).await, 0);
}

#[tokio::test(start_paused = true)]
async fn goaway_comes_with_the_next_request_unless_the_client_would_fail_calls() {
    let server = with_lifetime(&FakeService::named("kinesis"));
    let mut lifetimes = BTreeSet::new();
    for (agent, gets_goaway) in [
        ("aws-sdk-java/2.41.21", true),
        ("aws-sdk-js/3.1185.0 ua/2.1", true),
        ("aws-sdk-js/3.600.0 ua/2.0", false),
        ("python-httpx/0.28.1", false),
        ("orders tonic/0.14.9", false),
    ] {
        let mut sender = connect_http2(&server).await;
        for _ in 0..2 {
            let mut request = signed_with_authority();
            request.headers_mut().insert("user-agent", agent.parse().expect("ASCII"));
            let (head, _) = sender.send_request(request).await.expect("a response").into_parts();
            let millis = head.headers["anabranch-connection-lifetime-ms"].to_str().expect("ASCII");
            lifetimes.insert(Duration::from_millis(millis.parse().expect("a number")));
            sleep(LIFETIME * 2).await;
        }
        assert_eq!(sender.is_closed(), gets_goaway, "{agent}");
    }
    assert_eq!(lifetimes.range(LIFETIME / 2..=LIFETIME).count(), 5, "{lifetimes:?}");
}

#[tokio::test(start_paused = true)]
async fn an_open_call_outlasts_goaway_and_the_drain_timeout() {
    let service = FakeService::named("kinesis");
    let mut sender = connect_http2(&with_lifetime(&service)).await;
    let mut request = signed("Block", "{}");
    *request.uri_mut() = "http://broker/".parse().expect("a URI");
    let open = sender.send_request(request);
    service.entered.notified().await;

    sleep(Duration::from_secs(300)).await;
    sender.send_request(signed_with_authority()).await.expect_err("GOAWAY has arrived");
    service.release.notify_one();
    assert_eq!(open.await.expect("a response").status(), 400);
}

#[tokio::test(start_paused = true)]
async fn after_goaway_the_client_has_the_idle_timeout_to_close_first() {
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    // A HEADERS frame with `GET http://a/`.
    let request = |stream: u8| [0, 0, 6, 1, 5, 0, 0, 0, stream, 0x82, 0x86, 0x84, 1, 1, b'a'];
    let mut io = connect(&with_lifetime(&FakeService::named("kinesis")));
    io.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("written");
    io.write_all(&request(1)).await.expect("written");
    sleep(LIFETIME).await;
    io.write_all(&request(3)).await.expect("written");

    let begun = Instant::now();
    let mut goaways = 0;
    while goaways < 2 {
        let mut head = [0; 9];
        io.read_exact(&mut head).await.expect("a frame");
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        io.read_exact(&mut payload).await.expect("its payload");
        if head[3] == PING {
            head[4] = 1;
            io.write_all(&[&head[..], &payload].concat()).await.expect("acknowledged");
        }
        goaways += usize::from(head[3] == GOAWAY);
    }
    assert_eq!(begun.elapsed().as_secs(), 0);
    assert!((90..=100).contains(&closed_after(&mut io).await));
}
