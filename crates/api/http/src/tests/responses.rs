//! Request ids, CORS and endpoints.

use super::*;

#[tokio::test]
async fn two_responses_have_different_ids() {
    let server = server(options());
    let first = server.handle(signed("ListStreams", "{}")).await;
    let second = server.handle(signed("ListStreams", "{}")).await;
    assert_ne!(first.headers()["x-amzn-requestid"], second.headers()["x-amzn-requestid"]);
    assert_ne!(first.headers()["x-amz-id-2"], second.headers()["x-amz-id-2"]);
}

#[tokio::test]
async fn a_browser_passes_the_preflight_and_may_read_the_response() {
    let mut preflight = unsigned(
        &[
            ("origin", "https://page"),
            ("access-control-request-headers", "a, b"),
            ("access-control-request-method", "POST"),
        ],
        "",
    );
    *preflight.method_mut() = http::Method::OPTIONS;
    let response = server(options()).handle(preflight).await;
    let header = |name: &str| response.headers()[name].to_str().expect("ASCII").to_owned();
    assert_eq!(response.status(), 200);
    assert_eq!(
        (header("access-control-allow-headers"), header("access-control-allow-methods")),
        ("a, b".to_owned(), "POST".to_owned())
    );
    assert_eq!(
        (header("access-control-max-age"), header("access-control-allow-origin")),
        ("172800".to_owned(), "*".to_owned())
    );

    let response = server(options()).handle(unsigned(&[("origin", "https://page")], "{}")).await;
    assert_eq!(response.headers()["access-control-allow-origin"], "*");
    assert!(response.headers().contains_key("access-control-expose-headers"));
}

#[tokio::test]
async fn without_verification_only_local_and_allowed_origins_may_call() {
    let allowed_origins = vec!["https://app.example".to_owned()];
    let server = server(HttpOptions { verification: Verification::FormOnly, allowed_origins, ..options() });
    let authenticated = [
        "http://localhost:3000",
        "http://app.localhost",
        "http://127.0.0.2",
        "https://[::1]:80",
        "http://0.0.0.0:80",
        "http://[::]:80",
    ];
    let foreign =
        ["https://page.example", "https://localhost.example", "http://app.example", "http://192.0.2.1", "null"];
    let authenticated = authenticated.into_iter().chain(["https://app.example"]).map(|origin| (origin, true, 200));
    for (origin, is_allowed, status) in authenticated.chain(foreign.map(|origin| (origin, false, 400))) {
        let mut preflight = unsigned(&[("origin", origin), ("access-control-request-method", "POST")], "");
        *preflight.method_mut() = http::Method::OPTIONS;
        let preflight = server.handle(preflight).await;
        assert_eq!(preflight.headers().contains_key("access-control-allow-origin"), is_allowed, "{origin}");
        let mut call = signed("ListStreams", "{}");
        call.headers_mut().insert("origin", origin.parse().expect("ASCII"));
        assert_eq!(server.handle(call).await.status(), status, "{origin}");
    }
}

#[tokio::test]
async fn endpoints_need_no_signature_and_other_paths_are_forbidden() {
    let server = server(HttpOptions { endpoints: ready_endpoint(), ..options() });
    let get = |path: &str| Request::builder().uri(path).body(Full::new(Bytes::new())).expect("well formed");
    assert_eq!(read(server.handle(get("/health/ready")).await).await, (200, "ready\n".to_owned()));
    assert_eq!(server.handle(get("/health")).await.status(), 403);
}

#[tokio::test]
async fn only_a_503_gets_a_default_retry_time_and_browsers_may_read_it() {
    let mut request = signed("ListStreams", "{}");
    request.headers_mut().insert("origin", "https://page".parse().expect("ASCII"));
    let memory = anabranch_memory::MemoryBudget::new(1);
    let response = server(HttpOptions { memory, ..options() }).handle(request).await;
    let millis: u64 = response.headers()["x-amz-retry-after"].to_str().expect("ASCII").parse().expect("a number");
    assert!(response.status() == 503 && (500..1_000).contains(&millis), "{millis}");
    assert!(response.headers().get_all("access-control-expose-headers").iter().any(|name| name == "x-amz-retry-after"));
    assert!(!server(options()).handle(unsigned(&[], "{}")).await.headers().contains_key("x-amz-retry-after"));
}

#[test]
fn a_retry_time_is_rounded_up_to_milliseconds() {
    let reply = Reply::ok(JSON, Bytes::new()).with_retry_after(std::time::Duration::from_micros(1_500_001));
    assert_eq!(reply.headers["x-amz-retry-after"], "1501");
}
