use super::*;
use bytes::Bytes;
use http::Response;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

struct Exchange {
    /// The head, as the server received it.
    request: String,
    response: Response<Incoming>,
    /// The server's end, which stays open until it is dropped.
    socket: TcpStream,
}

async fn exchange(path: &str, response: &str) -> Exchange {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}{path}", listener.local_addr().unwrap());
    let serve = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            request.push(socket.read_u8().await.unwrap().into());
        }
        socket.write_all(response.as_bytes()).await.unwrap();
        (request, socket)
    };
    let client = HttpsClient::new(RootCertStore::empty(), HttpsOptions::default());
    let (response, (request, socket)) = tokio::join!(client.send(Request::get(url).body(Bytes::new()).unwrap()), serve);
    Exchange { request, response: response.unwrap(), socket }
}

#[tokio::test]
async fn a_request_is_sent_unchanged_and_a_redirect_is_returned() {
    let sent = exchange("/a/../b", "HTTP/1.1 307 Moved\r\nlocation: /c\r\ncontent-length: 0\r\n\r\n").await;
    let host = sent.socket.local_addr().unwrap();
    assert_eq!(sent.request, format!("GET /a/../b HTTP/1.1\r\nhost: {host}\r\n\r\n"));
    assert_eq!(sent.response.status(), 307);
}

#[tokio::test]
async fn a_body_may_reach_its_limit_but_not_exceed_it() {
    let response = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n";
    let fitting = exchange("/", response).await;
    assert_eq!(read_body(fitting.response.into_body(), 4, None).await.unwrap(), "abcd");
    let larger = exchange("/", response).await;
    assert!(matches!(read_body(larger.response.into_body(), 3, None).await, Err(BodyError::TooLarge(3))));
}

#[tokio::test]
async fn a_body_that_stalls_or_breaks_off_is_an_error() {
    let response = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nab";
    let stalled = exchange("/", response).await;
    let read = read_body(stalled.response.into_body(), 4, Some(Duration::from_millis(1))).await;
    assert!(matches!(read, Err(BodyError::Silent(_))), "{read:?}");
    let broken = exchange("/", response).await;
    drop(broken.socket);
    assert!(matches!(read_body(broken.response.into_body(), 4, None).await, Err(BodyError::Broken(_))));
}

#[tokio::test]
async fn a_client_that_requires_tls_rejects_a_plain_url() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = Request::get(format!("http://{}", listener.local_addr().unwrap())).body(Bytes::new()).unwrap();
    let client = HttpsClient::new(RootCertStore::empty(), HttpsOptions { requires_tls: true, ..Default::default() });
    assert_eq!(root_cause(&client.send(request).await.unwrap_err()), "unsupported scheme http");
}
