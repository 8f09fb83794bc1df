//! The files of the web console, and the requests of browsers to a node without credentials.

use super::*;
use http::Response;

const HTML: (&str, &str) = ("accept", "text/html,application/xhtml+xml");
const LANGUAGE: (&str, &str) = ("accept-language", "en");

fn with_pages(verification: Verification) -> Arc<HttpServer> {
    let pages = Some(Pages::new("/app/", [("index.html", "<p>".into()), ("a/b.js", "1".into())]));
    let allowed_origins = vec!["http://allowed.example:1".to_owned()];
    server(HttpOptions { pages, verification, allowed_origins, endpoints: ready_endpoint(), ..options() })
}

async fn get(server: &HttpServer, path: &str, headers: &[(&str, &str)]) -> Response<ResponseBody> {
    let request = headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
    server.handle(request.body(Full::<Bytes>::default()).expect("a request")).await
}

#[tokio::test]
async fn only_a_navigation_to_the_root_leads_to_the_pages() {
    let server = with_pages(options().verification);
    assert_eq!(get(&server, "/", &[HTML]).await.headers()["location"], "app/");
    assert_eq!(get(&server, "/app", &[]).await.headers()["location"], "app/");
    assert_eq!(get(&server, "/", &[("accept", "*/*")]).await.status(), 403);
    assert_eq!(get(&server, "/", &[HTML, ("authorization", "AWS4-HMAC-SHA256")]).await.status(), 403);
    assert_eq!(get(&server, "/?Action=ListMetrics", &[HTML]).await.status(), 403);
}

#[tokio::test]
async fn a_file_has_its_type_and_policy_and_is_sent_only_if_it_changed() {
    let server = with_pages(options().verification);
    let response = get(&server, "/app/a/b.js", &[]).await;
    let header = |name: &str| response.headers()[name].to_str().expect("ASCII");
    assert_eq!(header("content-type"), "text/javascript; charset=utf-8");
    assert!(header("content-security-policy").contains("frame-ancestors 'none'"));
    let cached = [("if-none-match", header("etag"))];
    assert_eq!(get(&server, "/app/a/b.js", &cached).await.status(), 304);
    assert_eq!(read(get(&server, "/app/", &cached).await).await.1, "<p>");
    assert_eq!(get(&server, "/app/../Cargo.toml", &[]).await.status(), 404);
}

#[tokio::test]
async fn without_verification_a_browser_reads_only_by_a_trusted_name() {
    let (open, verifying) = (with_pages(Verification::FormOnly), with_pages(options().verification));
    for path in ["/app/", "/health/ready"] {
        for host in ["localhost:1", "app.localhost", "192.0.2.1:1", "[::1]:1", "allowed.example:1"] {
            assert_eq!(get(&open, path, &[LANGUAGE, ("host", host)]).await.status(), 200, "{host}");
        }
        for host in ["site.example:1", "localhost.example", "allowed.example:2"] {
            assert_eq!(get(&open, path, &[LANGUAGE, ("host", host)]).await.status(), 403, "{host}");
            assert_eq!(get(&open, path, &[("host", host)]).await.status(), 200, "{host} without a browser");
            assert_eq!(get(&verifying, path, &[LANGUAGE, ("host", host)]).await.status(), 200, "{host}");
        }
    }
}

#[tokio::test]
async fn without_verification_a_page_may_call_its_own_host_only_by_address() {
    let server = with_pages(Verification::FormOnly);
    for (origin, host, status) in [
        ("http://192.0.2.1:1", "192.0.2.1:1", 200),
        ("http://192.0.2.1:2", "192.0.2.1:1", 400),
        ("http://site.example:1", "site.example:1", 400),
    ] {
        let mut call = signed("ListStreams", "{}");
        call.headers_mut().insert("origin", origin.parse().expect("ASCII"));
        call.headers_mut().insert("host", host.parse().expect("ASCII"));
        assert_eq!(server.handle(call).await.status(), status, "{origin}");
    }
}
