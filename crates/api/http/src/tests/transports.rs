//! HTTP/1.1 and HTTP/2, plain and over TLS, on the same port.

use super::*;
use anabranch_memory::MemoryBudget;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

async fn over_http1<T: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    io: T,
    request: Request<Full<Bytes>>,
) -> (u16, String) {
    let (mut sender, connection) = http1::handshake(TokioIo::new(io)).await.expect("handshake");
    tokio::spawn(connection);
    read(sender.send_request(request).await.expect("a response")).await
}

async fn over_http2<T: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    io: T,
    request: Request<Full<Bytes>>,
) -> (u16, String) {
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await.expect("handshake");
    tokio::spawn(connection);
    read(sender.send_request(request).await.expect("a response")).await
}

/// A signed call as HTTP/2 clients send it, with the host in the URI's authority.
pub(super) fn signed_with_authority() -> Request<Full<Bytes>> {
    let mut request = signed("ListStreams", "{}");
    request.headers_mut().remove("host");
    *request.uri_mut() = "http://broker/".parse().expect("a uri");
    request
}

const SERVED: u16 = 200;

#[tokio::test]
async fn http1_is_served() {
    assert_eq!(over_http1(connect(&server(options())), signed("ListStreams", "{}")).await.0, SERVED);
}

#[tokio::test]
async fn http2_with_prior_knowledge_is_served_and_its_authority_is_the_signed_host() {
    assert_eq!(over_http2(connect(&server(options())), signed_with_authority()).await.0, SERVED);
}

#[tokio::test]
async fn http2_is_served_when_its_authority_is_signed_by_its_own_name() {
    // The AWS SDK for JavaScript v3 signs every call this way.
    let signer = ClientSigner::default();
    let headers = [
        (":authority", "broker"),
        ("content-type", JSON),
        ("x-amz-date", signer.date),
        ("x-amz-target", "ListStreams"),
    ];
    let authorization = signer.authorization(&headers, b"{}").parse().expect("a header value");
    let mut request = signed_with_authority();
    request.headers_mut().insert("authorization", authorization);
    assert_eq!(over_http2(connect(&server(options())), request).await.0, SERVED);
}

#[tokio::test]
async fn many_requests_share_one_http2_connection() {
    let io = connect(&server(options()));
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await.expect("handshake");
    tokio::spawn(connection);
    let calls = (0..500).map(|_| {
        let mut sender = sender.clone();
        async move { sender.send_request(signed_with_authority()).await.expect("a response").status() }
    });
    let statuses = futures::future::join_all(calls).await;
    assert!(statuses.iter().all(|status| *status == SERVED), "{statuses:?}");
}

#[tokio::test]
async fn a_client_of_http2_may_send_64_kib_in_one_frame() {
    let mut io = connect(&server(options()));
    // The preface and empty settings. Source: RFC 9113, sections 3.4, 4.1 and 6.5.
    io.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("written");
    let mut head = [0; 9];
    io.read_exact(&mut head).await.expect("a frame");
    assert_eq!(head[..2], [0, 0], "a short frame");
    assert_eq!(head[3], 4, "settings come first");
    let mut settings = vec![0; head[2].into()];
    io.read_exact(&mut settings).await.expect("the settings");
    let frame_bytes_max = [0, 5, 0, 1, 0, 0];
    assert!(settings.chunks(6).any(|setting| setting == frame_bytes_max), "{settings:?}");
}

/// A TLS connection to `server` that offers `alpn`, trusting the self-signed certificate alone.
async fn connect_tls(server: &Arc<HttpServer>, alpn: &[&str]) -> TlsStream<DuplexStream> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let identity = TlsIdentity::self_signed(directory.path(), &["localhost".to_owned()]).expect("generated");
    let file = directory.path().join(TlsIdentity::SELF_SIGNED_CERTIFICATE);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(file).expect("a certificate")).expect("a root");
    let mut config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();

    let (client, accepted) = tokio::io::duplex(256 << 10);
    let server = Arc::clone(server);
    tokio::spawn(async move {
        let encrypted = TlsAcceptor::from(identity.config()).accept(accepted).await.expect("handshake");
        server.serve_connection(encrypted).await;
    });
    let name = ServerName::try_from("localhost").expect("a name");
    TlsConnector::from(Arc::new(config)).connect(name, client).await.expect("handshake")
}

#[tokio::test]
async fn tls_serves_what_the_client_chose() {
    let server = server(options());
    let h2 = connect_tls(&server, &["h2", "http/1.1"]).await;
    assert_eq!(h2.get_ref().1.alpn_protocol(), Some(b"h2".as_slice()));
    assert_eq!(over_http2(h2, signed_with_authority()).await.0, SERVED);

    let h1 = connect_tls(&server, &["http/1.1"]).await;
    assert_eq!(h1.get_ref().1.alpn_protocol(), Some(b"http/1.1".as_slice()));
    assert_eq!(over_http1(h1, signed("ListStreams", "{}")).await.0, SERVED);

    let silent = connect_tls(&server, &[]).await;
    assert_eq!(over_http1(silent, signed("ListStreams", "{}")).await.0, SERVED);
}

#[tokio::test]
async fn a_body_of_20_mib_is_rejected_on_both_protocols_without_being_buffered() {
    let server = server(HttpOptions { memory: MemoryBudget::new(1 << 20), ..options() });
    let large = || unsigned(&[("content-type", "application/x-amz-json-1.1")], vec![b' '; 20 << 20]);
    let (status, text) = over_http1(connect(&server), large()).await;
    assert_eq!(status, 413);
    assert!(text.contains("RequestEntityTooLargeException") && text.contains("16777216"), "{text}");
    let mut request = large();
    *request.uri_mut() = "http://broker/".parse().expect("a uri");
    assert_eq!(over_http2(connect(&server), request).await.0, 413);
}

#[tokio::test]
async fn bodies_beyond_the_budget_get_a_retryable_error() {
    let server = server(HttpOptions { memory: MemoryBudget::new(200 << 10), ..options() });
    let (status, text) = over_http1(connect(&server), signed("ListStreams", vec![b' '; 200 << 10])).await;
    assert_eq!(status, 503);
    assert!(text.contains("ServiceUnavailable"), "{text}");
    assert_eq!(over_http1(connect(&server), signed("ListStreams", "{}")).await.0, SERVED);
}
