//! Access to admin routes.

use super::*;
use crate::connection::ConnectionState;

const PATH: &str = "/admin/v1/echo";

/// A server with one admin route, which echoes its body.
fn echoing(verification: Verification) -> Arc<HttpServer> {
    let calls = AdminRoutes::new(|path| {
        let echo = |body: Bytes| {
            let endpoint = EndpointResponse { status: http::StatusCode::OK, content_type: "application/json", body };
            Box::pin(std::future::ready(endpoint)) as EndpointFuture
        };
        (path == PATH).then(|| Box::new(echo) as AdminHandler)
    });
    server(HttpOptions { admin_routes: calls, verification, ..options() })
}

fn post(headers: &[(&str, &str)], body: &'static str) -> Request<Full<Bytes>> {
    let mut request = unsigned(headers, body);
    *request.uri_mut() = PATH.parse().expect("a path");
    request
}

/// The status and body of the response to a local or remote client.
async fn response_to(server: &HttpServer, request: Request<Full<Bytes>>, from_this_machine: bool) -> (u16, String) {
    let address = from_this_machine.then_some(std::net::Ipv4Addr::LOCALHOST.into());
    let origin = anabranch_service::Origin { address, is_tls: false };
    read(server.handle_on(request, &ConnectionState { origin, ..Default::default() }).await).await
}

fn signed_post(secret: &str, body: &'static str) -> Request<Full<Bytes>> {
    let now = std::time::UNIX_EPOCH + std::time::Duration::from_secs(NOW.as_secs());
    let signer = anabranch_sigv4::Signer::new(ACCESS_KEY, secret.as_bytes(), "us-east-1", "kinesis", now);
    let (content_type, date) = (("content-type", "application/json"), ("x-amz-date", signer.date()));
    let hash = anabranch_sigv4::sha256_hex(body.as_bytes());
    let authorization = signer.authorization(PATH, &[content_type, ("host", "broker"), date], &hash);
    post(&[content_type, date, ("authorization", &authorization)], body)
}

#[tokio::test]
async fn an_admin_request_needs_a_valid_signature() {
    let server = echoing(Verification::Full(Arc::new(OneKey)));
    assert_eq!(response_to(&server, signed_post(SECRET, "{}"), false).await, (200, "{}".to_owned()));
    for (request, code) in
        [(post(&[], "{}"), "MissingAuthenticationToken"), (signed_post("another secret", "{}"), "InvalidSignature")]
    {
        let (status, text) = response_to(&server, request, true).await;
        assert!((400..404).contains(&status) && text.contains(code), "{status} {text}");
    }
}

#[tokio::test]
async fn credentials_with_policies_are_denied() {
    struct Restricted;
    impl Credentials for Restricted {
        fn secret(&self, access_key: &str) -> Option<SecretKey> {
            OneKey.secret(access_key)
        }

        fn is_operator(&self, _: &str) -> bool {
            false
        }
    }
    let server = echoing(Verification::Full(Arc::new(Restricted)));
    let (status, text) = response_to(&server, signed_post(SECRET, "{}"), true).await;
    assert!(status == 403 && text.contains("AccessDenied"), "{status} {text}");
}

#[tokio::test]
async fn without_verification_only_local_clients_are_served() {
    let server = echoing(Verification::FormOnly);
    assert_eq!(response_to(&server, post(&[], "{}"), true).await, (200, "{}".to_owned()));
    for request in [post(&[], "{}"), signed_post(SECRET, "{}")] {
        let (status, text) = response_to(&server, request, false).await;
        assert!(status == 403 && text.contains("only this machine"), "{status} {text}");
    }
}

#[tokio::test]
async fn a_browser_is_rejected() {
    let server = echoing(Verification::FormOnly);
    let (status, text) = response_to(&server, post(&[("origin", "https://a.example")], "{}"), true).await;
    assert!(status == 403 && text.contains("browsers"), "{status} {text}");
}

#[tokio::test]
async fn an_oversized_body_is_rejected() {
    let server = echoing(Verification::FormOnly);
    let long: &'static str = Box::leak("a".repeat((64 << 10) + 1).into_boxed_str());
    assert_eq!(response_to(&server, post(&[], long), true).await.0, 413);
}

#[tokio::test]
async fn other_paths_and_methods_are_left_to_the_service() {
    let server = echoing(Verification::FormOnly);
    let get = Request::get(PATH).header("host", "broker").body(Full::new(Bytes::new())).expect("a request");
    assert_eq!(response_to(&server, get, true).await.0, 403);
    assert_eq!(response_to(&server, signed("ListStreams", "{}"), true).await.0, 200);
}
