use super::*;
use anabranch_admin_api::{Empty, GROUP_LIST, NODE_LIST, NODE_STATE, NodeList};
use anabranch_client::Credentials;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

/// A node that gives the same response to every request.
struct FakeNode {
    url: String,
    requests: Arc<Mutex<Vec<http::HeaderMap>>>,
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    (listener, url)
}

async fn node(status: u16, body: &'static str) -> FakeNode {
    let builder = Builder::new(TokioExecutor::new());
    let ((listener, url), requests) = (listen().await, Arc::<Mutex<Vec<_>>>::default());
    let seen = Arc::clone(&requests);
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        seen.lock().push(request.headers().clone());
        let response = http::Response::builder().status(status).body(Full::new(Bytes::from(body))).expect("valid");
        async move {
            drop(request.into_body().collect().await);
            Ok::<_, Infallible>(response)
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(builder.serve_connection(TokioIo::new(stream), service.clone()).into_owned());
        }
    });
    FakeNode { url, requests }
}

/// A server that writes `reply` to each connection and closes it.
async fn other_server(reply: &'static [u8]) -> String {
    let (listener, url) = listen().await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            drop(stream.read(&mut [0; 1024]).await);
            drop(stream.write_all(reply).await);
        }
    });
    url
}

/// The socket holds the port without listening, so connections are refused.
fn stopped_node() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let url = format!("http://{}", socket.local_addr().expect("bound"));
    (socket, url)
}

fn client<const N: usize>(urls: [&String; N]) -> AdminClient {
    AdminClient::new(ClientConfig::new(urls)).expect("valid URLs")
}

const UNAVAILABLE: &str = r#"{"error": "Unavailable", "message": "the node is starting"}"#;

#[test]
fn the_timeout_of_verify_exceeds_the_nodes_own_limit() {
    assert!(timeout(GROUP_VERIFY) > COMPARE_MAX);
    assert_eq!(timeout(GROUP_LIST), TIMEOUT);
}

#[tokio::test]
async fn a_request_passes_stopped_crashing_and_unavailable_nodes_and_stays_with_the_one_that_works() {
    let ((_socket, stopped), crashing) = (stopped_node(), other_server(b"").await);
    let (starting, serving) = (node(503, UNAVAILABLE).await, node(200, "{}").await);
    let client = client([&stopped, &crashing, &starting.url, &serving.url]);
    for _ in 0..2 {
        let Empty {} = client.call(NODE_STATE, &Empty {}).await.expect("the last node serves it");
    }
    assert_eq!((starting.requests.lock().len(), serving.requests.lock().len()), (1, 2));
    assert_eq!(*client.expected.lock(), serving.url);
}

#[tokio::test]
async fn a_rejected_request_goes_to_no_other_node() {
    let (first, second) = (node(409, r#"{"error": "Refused", "message": "no"}"#).await, node(200, "{}").await);
    let error = client([&first.url, &second.url]).call::<Empty>(NODE_STATE, &Empty {}).await.expect_err("rejected");
    assert_eq!(error.to_string(), format!("{} rejected the request: no", first.url));
    assert!(second.requests.lock().is_empty());
}

#[tokio::test]
async fn the_error_names_every_endpoint_if_none_accepts_a_connection() {
    let ((_a, first), (_b, second)) = (stopped_node(), stopped_node());
    let error = client([&first, &second]).status().await.expect_err("no node runs");
    assert!(error.is_retryable() && [first, second].iter().all(|url| error.to_string().contains(url)), "{error}");
}

#[tokio::test]
async fn a_leaving_node_is_passed_over() {
    let leaving = node(200, r#"{"nodes": []}"#).await;
    let staying = node(200, r#"{"nodes": [], "cluster_feature_level": 11}"#).await;
    let read = |list: NodeList| list.cluster_feature_level.ok_or(CallError::EndpointLeaving(1));
    assert_eq!(client([&leaving.url, &staying.url]).call_and(NODE_LIST, &Empty {}, read).await.ok(), Some(11));
    let alone = client([&leaving.url]).call_and(NODE_LIST, &Empty {}, read).await;
    assert!(matches!(alone, Err(CallError::EndpointLeaving(1))), "{alone:?}");
}

#[tokio::test]
async fn a_starting_node_gives_its_reasons_instead_of_a_status() {
    let starting = node(503, r#"{"ok": false, "reasons": ["the node is starting"]}"#).await;
    let error = client([&starting.url]).status().await.expect_err("no status yet");
    assert_eq!(error.to_string(), format!("{} is not ready to report its status: the node is starting", starting.url));
}

#[tokio::test]
async fn a_port_of_another_protocol_is_named_and_not_waited_for() {
    let tls_alert = b"\x15\x03\x03\x00\x02\x02\x32";
    let http1 = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n";
    for (reply, remedy) in [(&tls_alert[..], "needs https://"), (&http1[..], "HTTP status 400")] {
        let error = client([&other_server(reply).await]).status().await.expect_err(remedy);
        assert!(!error.is_retryable() && error.to_string().contains(remedy), "{error}");
    }
}

#[tokio::test]
async fn a_signed_request_declares_the_hash_of_its_body() {
    let node = node(200, "{}").await;
    let mut config = ClientConfig::new([&node.url]);
    config.credentials = Some(Credentials::new("operator", "secret"));
    let Empty {} = AdminClient::new(config).expect("valid").call(NODE_STATE, &Empty {}).await.expect("served");
    let headers = node.requests.lock().remove(0);
    assert!(headers.contains_key("authorization"));
    assert_eq!(headers["x-amz-content-sha256"], sha256_hex(b"{}"));
}
