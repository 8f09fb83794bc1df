//! Sends admin requests through the client library, which connects, signs and orders the endpoints.

mod http1;

use crate::output::note;
use anabranch_admin_api::{
    COMPARE_MAX, ErrorBody, GROUP_RECOVER, GROUP_VERIFY, NodeStatus, ProbeResult, UPGRADE_FINISH,
};
use anabranch_client::{Client, ClientConfig, Connection, ErrorKind, Reason};
use anabranch_http::BACKUP_PATH;
use anabranch_https::{Pieces, counted, root_cause};
use anabranch_runtime::Progress;
use anabranch_sigv4::sha256_hex;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use http1::Http1;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

/// The longest silence in a request that a node completes immediately.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A page may need two minutes between nodes.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(150);
/// The status of 20,000 shards takes about 3 MiB.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The responses of a backup hold megabytes, and the default window would limit them on a long link.
const WINDOW_BYTES: u32 = 16 << 20;

/// The TLS failures that a retry does not change, with their remedies. The client library has them only as text.
const TLS_FAILURES: [(&str, &str); 7] = [
    ("UnknownIssuer", "; pass the certificate of its CA with --ca-file"),
    ("BadSignature", "; pass the certificate of its CA with --ca-file"),
    ("received corrupt message", "; a port without TLS needs http://"),
    ("certificate expired", "; renew the server's certificate, or correct this machine's clock"),
    ("invalid peer certificate", ""),
    ("received fatal alert", ""),
    ("peer is incompatible", ""),
];

/// The TLS library's messages for a server that lacks HTTP/2.
const NO_HTTP2: [&str; 2] = ["HTTP/2 was not negotiated", "NoApplicationProtocol"];

type Response = (StatusCode, Bytes);

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("{0}; a proxy must support HTTP/2")]
    NoHttp2(String),
    #[error("{0}; check that the node is running")]
    Unreachable(String),
    /// The credentials, the CA file or the TLS settings are wrong.
    #[error("{0}")]
    Settings(String),
    #[error("{0}")]
    RoleNotAssumed(String),
    #[error("{endpoint} is not ready to report its status: {}", reasons.join("; "))]
    NotReady { endpoint: String, reasons: Vec<String> },
    #[error("{endpoint} rejected the request: {message}")]
    Rejected { endpoint: String, code: String, message: String, reason: Option<Reason> },
    /// The response came from another program or an incompatible version.
    #[error("unexpected response from {endpoint}, which may be an older node or another program: {reason}")]
    NotANode { endpoint: String, reason: String },
    /// The cluster started the operation and then abandoned it.
    #[error("{0}")]
    Aborted(String),
    /// The time limit of `--timeout` has passed. The operation continues.
    #[error("not finished after {0} s: run the command again to keep waiting")]
    TimedOut(u64),
    /// The time limit of `--timeout` has ended the first request.
    #[error("no health report within {0} s: the node is paused or unreachable, or waits 2 s for another node that is")]
    NoReport(u64),
    #[error("node {0} is leaving the cluster and cannot report completion: use --endpoint to connect to another node")]
    EndpointLeaving(u64),
}

impl CallError {
    pub(super) fn is_about_credentials(&self) -> bool {
        let codes = ["InvalidSignature", "UnrecognizedClient", "ExpiredToken", "AccessDenied"];
        match self {
            CallError::Rejected { code, .. } => codes.iter().any(|start| code.starts_with(start)),
            CallError::RoleNotAssumed(_) => true,
            _ => false,
        }
    }

    pub(super) fn is_retryable(&self) -> bool {
        match self {
            CallError::Unreachable(_) | CallError::NotReady { .. } => true,
            // The endpoint may be a load balancer in front of several nodes.
            CallError::EndpointLeaving(_) => true,
            CallError::Rejected { code, .. } => code == "Unavailable" || code == "ServiceUnavailable",
            CallError::NoHttp2(_)
            | CallError::NotANode { .. }
            | CallError::Settings(_)
            | CallError::RoleNotAssumed(_)
            | CallError::Aborted(_)
            | CallError::NoReport(_)
            | CallError::TimedOut(_) => false,
        }
    }
}

impl From<anabranch_client::Error> for CallError {
    fn from(error: anabranch_client::Error) -> Self {
        let text = error.to_string();
        let is_settings = matches!(error.kind(), ErrorKind::Config | ErrorKind::Denied);
        match TLS_FAILURES.iter().find(|(failure, _)| text.contains(failure)) {
            _ if is_settings && error.reason() == Some(Reason::RoleNotAssumed) => CallError::RoleNotAssumed(text),
            _ if is_settings => CallError::Settings(text),
            _ if error.reason() == Some(Reason::StsUnreachable) => CallError::NoHttp2(text),
            _ if NO_HTTP2.iter().any(|failure| text.contains(failure)) => CallError::NoHttp2(text),
            Some((_, remedy)) => CallError::Settings(text + remedy),
            None => CallError::Unreachable(text),
        }
    }
}

/// Fetches the status of the node that listens on `address` without TLS.
pub fn fetch_status(address: SocketAddr) -> BoxFuture<'static, Result<NodeStatus, CallError>> {
    Box::pin(async move { AdminClient::new(ClientConfig::new([format!("http://{address}")]))?.status().await })
}

pub(super) struct AdminClient {
    pub client: Client,
    config: ClientConfig,
    /// Set once a request over HTTP/2 has failed.
    http1: OnceLock<Http1>,
    /// The endpoint that the user expects responses from: the first, or the one that was last named on stderr.
    expected: Mutex<String>,
}

impl AdminClient {
    pub fn new(mut config: ClientConfig) -> Result<Self, CallError> {
        config.window_bytes = WINDOW_BYTES;
        let expected = Mutex::new(config.endpoints.first().cloned().unwrap_or_default());
        Ok(AdminClient { client: Client::new(config.clone())?, config, http1: OnceLock::new(), expected })
    }

    /// A client of the one node at `url`. Its certificate must name the first endpoint, which may be a load balancer.
    pub fn of_node(&self, url: &str) -> Result<Self, CallError> {
        let mut config = self.config_with_one_name();
        config.endpoints = vec![url.to_owned()];
        let http1 = Http1::new(&config)?;
        Ok(AdminClient { http1: http1.into(), ..AdminClient::new(config)? })
    }

    /// A client that expects the first endpoint's certificate at all endpoints, as a Service and its pods have it.
    pub fn with_one_name(&self) -> Result<Self, CallError> {
        AdminClient::new(self.config_with_one_name())
    }

    fn config_with_one_name(&self) -> ClientConfig {
        let first = self.config.endpoints.first().and_then(|first| first.parse::<http::Uri>().ok());
        let first_host = first.and_then(|first| Some(first.host()?.trim_matches(['[', ']']).to_owned()));
        let mut config = self.config.clone();
        config.tls_server_name = config.tls_server_name.or(first_host);
        config
    }

    pub fn without_credentials(&self) -> Result<Self, CallError> {
        let mut config = self.config.clone();
        config.credentials = None;
        AdminClient::new(config)
    }

    pub async fn status(&self) -> Result<NodeStatus, CallError> {
        let request = Request::get("/status").body(Bytes::new()).expect("a constant request is valid");
        self.send(request, |endpoint, body| parse(endpoint, &body)).await
    }

    /// The status with the names that a server shows only to callers with credentials.
    pub async fn signed_status(&self) -> Result<NodeStatus, CallError> {
        self.send(post("/status", "application/json", Bytes::new()), |endpoint, body| parse(endpoint, &body)).await
    }

    pub async fn call<O: DeserializeOwned>(&self, path: &str, input: &impl Serialize) -> Result<O, CallError> {
        self.call_and(path, input, Ok).await
    }

    /// Passes the response to `read`. If that fails with a retryable error, the next endpoint gets the request.
    pub async fn call_and<O: DeserializeOwned, T>(
        &self,
        path: &str,
        input: &impl Serialize,
        read: impl Fn(O) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let body = serde_json::to_vec(input).expect("a request always serializes");
        self.send(post(path, "application/json", body.into()), |endpoint, body| read(parse(endpoint, &body)?)).await
    }

    pub async fn call_backup(&self, message: Bytes) -> Result<Bytes, CallError> {
        self.send(post(BACKUP_PATH, "application/octet-stream", message), |_, body| Ok(body)).await
    }

    /// Makes at most one attempt per endpoint. All requests are idempotent, so one with an unknown outcome is repeated
    /// too. A node's rejection is final, unless the node is unavailable.
    async fn send<T>(
        &self,
        request: Request<Bytes>,
        read: impl Fn(&str, Bytes) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let mut attempts = 0;
        loop {
            let (endpoint, connection, response) = match self.attempt(attempts, request.clone()).await {
                Err(CallError::NoHttp2(_)) if self.http1.set(Http1::new(&self.config)?).is_ok() => {
                    attempts = 0;
                    continue;
                }
                // A concurrent request has switched the protocol.
                Err(CallError::NoHttp2(_)) => continue,
                attempt => attempt?,
            };
            attempts += 1;
            match response.and_then(|response| body_of(&endpoint, response)).and_then(|body| read(&endpoint, body)) {
                Err(error) if error.is_retryable() || matches!(error, CallError::NotANode { .. }) => {
                    // With one endpoint this opens a new connection, which a load balancer may send to another node.
                    connection.inspect(|connection| self.client.fail_over(connection));
                    if attempts == self.config.endpoints.len() {
                        return Err(error);
                    }
                }
                result => {
                    let expected = std::mem::replace(&mut *self.expected.lock(), endpoint.clone());
                    if expected != endpoint {
                        let advice = "give it as the only endpoint to see why";
                        note(&format!(
                            "WARNING: {expected} cannot serve the request ({advice}); the response is from {endpoint}"
                        ));
                    }
                    return result;
                }
            }
        }
    }

    /// Sends the `nth` attempt. The outer error is about all endpoints, and the inner one about the returned one.
    async fn attempt(
        &self,
        nth: usize,
        request: Request<Bytes>,
    ) -> Result<(String, Option<Connection>, Result<Response, CallError>), CallError> {
        let silence_max = timeout(request.uri().path());
        if let Some(http1) = self.http1.get() {
            let endpoints = &self.config.endpoints;
            let expected = self.expected.lock().clone();
            let first = endpoints.iter().position(|endpoint| *endpoint == expected).unwrap_or(0);
            let endpoint = &endpoints[(first + nth) % endpoints.len()];
            let progress = Progress::new(silence_max);
            let response = progress.limit(http1.fetch(endpoint, request, &progress)).await;
            let response = response.unwrap_or_else(|stalled| Err(no_response(endpoint, stalled.to_string())));
            return Ok((endpoint.clone(), None, response));
        }
        let connection = self.client.connect().await?;
        let endpoint = connection.endpoint().to_owned();
        let progress = Progress::new(silence_max);
        let request = request.map(|body| Pieces::from(progress.upload(&[body])));
        let fetch = async {
            let response = connection.send(request).await.map_err(|error| error.to_string())?;
            read_body(response.map(|body| counted(body, |bytes| progress.received(bytes)))).await
        };
        let response = match progress.limit(fetch).await {
            Err(stalled) => Err(no_response(&endpoint, stalled.to_string())),
            Ok(Ok(response)) => Ok(response),
            // Proxies without HTTP/2 fail in many ways. If a node has crashed instead, HTTP/1.1 does no harm.
            Ok(Err(cause)) => return Err(CallError::NoHttp2(cause)),
        };
        Ok((endpoint, Some(connection), response))
    }
}

/// A node accepts an admin request only if its signature covers the body.
fn post(path: &str, content_type: &str, body: Bytes) -> Request<Bytes> {
    let head = Request::post(path).header("content-type", content_type);
    head.header("x-amz-content-sha256", sha256_hex(&body)).body(body).expect("paths are constants")
}

fn parse<O: DeserializeOwned>(endpoint: &str, body: &[u8]) -> Result<O, CallError> {
    serde_json::from_slice(body)
        .map_err(|error| CallError::NotANode { endpoint: endpoint.to_owned(), reason: error.to_string() })
}

/// Returns the timeout for `path`. It exceeds the node's own time limit for the operation.
fn timeout(path: &str) -> Duration {
    match path {
        GROUP_VERIFY => COMPARE_MAX + TIMEOUT,
        BACKUP_PATH => BACKUP_TIMEOUT,
        GROUP_RECOVER => 3 * TIMEOUT,
        UPGRADE_FINISH => 2 * TIMEOUT,
        _ => TIMEOUT,
    }
}

fn no_response(endpoint: &str, cause: String) -> CallError {
    CallError::Unreachable(format!("no response from {endpoint}: {cause}"))
}

async fn read_body<B>(response: http::Response<B>) -> Result<Response, String>
where
    B: hyper::body::Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    let (head, body) = response.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| root_cause(&*error))?;
    Ok((head.status, body.to_bytes()))
}

/// Returns the body of a successful response.
fn body_of(endpoint: &str, (status, body): Response) -> Result<Bytes, CallError> {
    if status == StatusCode::OK {
        return Ok(body);
    }
    let endpoint = endpoint.to_owned();
    Err(match (serde_json::from_slice(&body), serde_json::from_slice(&body)) {
        (Ok(ErrorBody { error, message, reason }), _) => {
            CallError::Rejected { endpoint, code: error, message, reason: reason.as_deref().and_then(Reason::parse) }
        }
        (_, Ok(ProbeResult { reasons, .. })) => CallError::NotReady { endpoint, reasons },
        _ => CallError::NotANode { endpoint, reason: format!("HTTP status {status}") },
    })
}

#[cfg(test)]
mod tests;
