//! The lifetime of connections.

use super::connections::{closed_after, head_of, read_until};
use super::frame_client::{FrameClient, GOAWAY, TOLERANT_AGENT};
use super::transports::signed_with_authority;
use super::*;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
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
async fn http1_closes_after_five_seconds_of_internal_failures_without_a_success() {
    let server = with_lifetime(&FakeService::named("kinesis"));
    for (operations, closes) in [
        (["Unavailable", "Throttled", "Unavailable"], true),
        (["Unavailable", "ListStreams", "Unavailable"], false),
        (["Unavailable", "Unavailable", "Throttled"], false),
    ] {
        let mut io = connect(&server);
        let mut announced = Vec::new();
        for operation in operations {
            let request = format!("{}{{}}", head_of(&signed(operation, "{}"), 2, ""));
            io.write_all(request.as_bytes()).await.expect("written");
            announced.push(read_until(&mut io, "}").await.contains("connection: close"));
            sleep(Duration::from_millis(2_500)).await;
        }
        assert_eq!(announced, [false, false, closes], "{operations:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lasting_failures_bring_goaway_only_to_a_client_that_tolerates_it() {
    let server = with_lifetime(&FakeService::named("kinesis"));
    for (agent, gets_goaway) in [(TOLERANT_AGENT, true), ("aws-sdk-ruby3/3.211.0 ua/2.1", false)] {
        let mut sender = connect_http2(&server).await;
        for _ in 0..3 {
            let mut request = signed("Unavailable", "{}");
            *request.uri_mut() = "http://broker/".parse().expect("a URI");
            request.headers_mut().insert("user-agent", agent.parse().expect("ASCII"));
            assert_eq!(sender.send_request(request).await.expect("a response").status(), 503);
            sleep(Duration::from_millis(2_500)).await;
        }
        assert_eq!(sender.is_closed(), gets_goaway, "{agent}");
    }
}

#[tokio::test(start_paused = true)]
async fn goaway_comes_with_the_next_request_only_to_clients_that_are_known_to_tolerate_it() {
    let server = with_lifetime(&FakeService::named("kinesis"));
    let mut lifetimes = BTreeSet::new();
    let agents = [
        ("aws-sdk-java/2.41.21", true),
        ("Apache Flink 1.19.1 (a1b2c3) Kinesis Connector, aws-sdk-java/2.20.144 Linux/6.1", true),
        ("aws-sdk-go-v2/1.41.1 ua/2.1", true),
        ("aws-sdk-js/3.1185.0 ua/2.1", true),
        ("grpc-python/1.86.1 grpc-c/50.0.0 (linux; chttp2)", true),
        ("orders grpc-go/1.72.0", true),
        ("grpc-java-netty/1.72.0", true),
        ("grpc-node-js/1.14.7", false),
        ("aws-sdk-js/3.600.0 ua/2.0", false),
        ("aws-sdk-ruby3/3.211.0 ua/2.1", false),
        ("python-httpx/0.28.1", false),
        ("grpc-python-grpclib/0.4.8 (linux; cpython/3.11.2)", false),
        ("orders tonic/0.14.9", false),
        ("an unknown client", false),
        ("", false),
    ];
    for (agent, gets_goaway) in agents {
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
    assert_eq!(lifetimes.range(LIFETIME / 2..=LIFETIME).count(), agents.len(), "{lifetimes:?}");
}

#[tokio::test(start_paused = true)]
async fn an_open_call_outlasts_goaway_and_the_drain_timeout() {
    let service = FakeService::named("kinesis");
    let mut sender = connect_http2(&with_lifetime(&service)).await;
    let mut request = signed("Block", "{}");
    *request.uri_mut() = "http://broker/".parse().expect("a URI");
    request.headers_mut().insert("user-agent", TOLERANT_AGENT.parse().expect("ASCII"));
    let open = sender.send_request(request);
    service.entered.notified().await;

    sleep(Duration::from_secs(300)).await;
    sender.send_request(signed_with_authority()).await.expect_err("GOAWAY has arrived");
    service.release.notify_one();
    assert_eq!(open.await.expect("a response").status(), 400);
}

#[tokio::test(start_paused = true)]
async fn after_goaway_the_client_has_the_idle_timeout_to_close_first() {
    let mut client = FrameClient::new(connect(&with_lifetime(&FakeService::named("kinesis"))), TOLERANT_AGENT).await;
    client.get("/").await;
    sleep(LIFETIME).await;
    client.get("/").await;

    let begun = Instant::now();
    for _ in 0..2 {
        while client.next().await.expect("a frame").kind != GOAWAY {}
    }
    assert_eq!(begun.elapsed().as_secs(), 0);
    assert!((90..=100).contains(&closed_after(&mut client.io).await));
}
