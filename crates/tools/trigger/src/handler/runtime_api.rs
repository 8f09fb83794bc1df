//! Serves the Lambda Runtime API to one process.

use super::peer::Admission;
use super::{excerpt, read_body};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

const CONNECTIONS_MAX: usize = 16;
/// Runtimes send a stack trace of up to 1 MiB in a header.
const HEAD_BYTES_MAX: usize = 2 << 20;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

type Reply = Response<Full<Bytes>>;
/// A waiting request for the next event.
pub(super) type Poll = oneshot::Sender<Reply>;

pub(super) enum Call {
    Next(Poll),
    Result { id: String, result: Result<Bytes, String> },
    InitError(String),
}

pub(super) async fn serve(listener: TcpListener, admission: Admission, calls: mpsc::Sender<Call>) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((socket, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY).await;
            continue;
        };
        if !admission.admits(peer) {
            tracing::warn!("rejected a connection to the Runtime API; the handler must run as the trigger's user");
            continue;
        }
        drop(socket.set_nodelay(true));
        let calls = calls.clone();
        let service = service_fn(move |request| respond(request, calls.clone()));
        let mut builder = http1::Builder::new();
        // Custom runtimes often match the header names as Lambda spells them.
        builder.title_case_headers(true).max_buf_size(HEAD_BYTES_MAX);
        connections.spawn(builder.serve_connection(TokioIo::new(socket), service));
    }
}

async fn respond(request: Request<Incoming>, calls: mpsc::Sender<Call>) -> http::Result<Reply> {
    let (head, body) = request.into_parts();
    let path: Vec<&str> = head.uri.path().strip_prefix("/2018-06-01/runtime/").unwrap_or_default().split('/').collect();
    let call = match (head.method.as_str(), path.as_slice()) {
        ("GET", ["invocation", "next"]) => {
            let (poll, invocation) = oneshot::channel();
            drop(calls.send(Call::Next(poll)).await);
            return match invocation.await {
                Ok(reply) => Ok(reply),
                // The process is being killed, and would print an error for any response.
                Err(_) => std::future::pending().await,
            };
        }
        ("POST", ["invocation", id, "response"]) => {
            Call::Result { id: (*id).to_owned(), result: read_body(body).await }
        }
        ("POST", ["invocation", id, "error"]) => {
            let error = read_error(body).await;
            Call::Result { id: (*id).to_owned(), result: Err(format!("the handler failed: {error}")) }
        }
        ("POST", ["init", "error"]) => Call::InitError(read_error(body).await),
        _ => return reply(StatusCode::NOT_FOUND, r#"{"errorMessage":"only the Runtime API is served"}"#),
    };
    drop(calls.send(call).await);
    reply(StatusCode::ACCEPTED, r#"{"status":"OK"}"#)
}

async fn read_error(body: Incoming) -> String {
    read_body(body).await.map_or_else(|error| error, |body| excerpt(&body))
}

fn reply(status: StatusCode, json: &'static str) -> http::Result<Reply> {
    Response::builder().status(status).header("content-type", "application/json").body(Full::from(json))
}

/// The response to a [`Poll`].
pub(super) fn invocation(id: &str, function_arn: &str, limit: Duration, event: Bytes) -> http::Result<Reply> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let digits = id.replace('-', "");
    Response::builder()
        .header("content-type", "application/json")
        .header("lambda-runtime-aws-request-id", id)
        .header("lambda-runtime-deadline-ms", (now + limit).as_millis().to_string())
        .header("lambda-runtime-invoked-function-arn", function_arn)
        // X-Ray's SDKs report an error without a trace, and send nothing for one that is not sampled.
        .header(
            "lambda-runtime-trace-id",
            format!("Root=1-{:08x}-{digits:.24};Parent={digits:.16};Sampled=0", now.as_secs()),
        )
        .body(Full::new(event))
}
