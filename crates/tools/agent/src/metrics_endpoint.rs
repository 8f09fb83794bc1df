//! Serves `GET /metrics`.

use futures::{StreamExt, future, stream};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

const CONNECTIONS_MAX: usize = 16;
/// A connection carries one request, and is closed after this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: usize = 16 * 1024;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Serves the Prometheus text that `render` returns, until the future is dropped.
pub async fn serve_metrics(listener: TcpListener, render: impl Fn() -> String) {
    let respond = |request: Request<Incoming>| {
        let found = request.method() == Method::GET && request.uri().path() == "/metrics";
        let mut response = Response::new(if found { render() } else { "only GET /metrics is served\n".to_owned() });
        *response.status_mut() = if found { StatusCode::OK } else { StatusCode::NOT_FOUND };
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4"));
        future::ok::<_, Infallible>(response)
    };
    let accepted = stream::repeat(()).then(|()| listener.accept());
    let serving = accepted.for_each_concurrent(CONNECTIONS_MAX, |accepted| async move {
        let Ok((socket, _)) = accepted else { return sleep(ACCEPT_RETRY).await };
        let mut builder = http1::Builder::new();
        builder.keep_alive(false).max_buf_size(REQUEST_BYTES_MAX);
        // A failed scrape is the scraper's to report.
        let _ = timeout(CONNECTION_TIMEOUT, builder.serve_connection(TokioIo::new(socket), service_fn(respond))).await;
    });
    serving.await;
}
