//! Posts events to a URL, and separates a failed invocation from an endpoint that is down.

use super::{InvokeError, excerpt, read_body};
use crate::config::PAYLOAD_BYTES_MAX;
use anabranch_https::{HttpsClient, HttpsOptions, ResponseFuture, RootCertStore};
use anabranch_https::{add_system_roots, counted, read_until_close, root_cause};
use anabranch_runtime::Progress;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use std::time::Duration;
use tokio::time::timeout;

/// Shorter than the keep-alive time of common servers, so that no event meets a closing connection.
const IDLE_TIME: Duration = Duration::from_secs(1);
const PROBE_TIME: Duration = Duration::from_secs(5);
/// The statuses that blame the event. Others, such as 404 and 503, would reject every batch of the stream.
const FAILURE_STATUSES: [u16; 5] = [400, 409, 413, 422, 500];
const TRUST_HINT: &str = "; set --ca-file to a PEM file of the authority that signed the URL's certificate";

pub(crate) struct Endpoint {
    client: HttpsClient,
    url: Uri,
    headers: HeaderMap,
    timeout: Duration,
}

impl Endpoint {
    pub fn new(url: &Uri, headers: &HeaderMap, mut roots: RootCertStore, timeout: Duration) -> Result<Self, String> {
        if url.scheme_str() == Some("https") {
            for error in add_system_roots(&mut roots) {
                tracing::warn!(%error, "cannot load certificate authorities for --url");
            }
            if roots.is_empty() {
                return Err(format!("no certificate authority is trusted{TRUST_HINT}"));
            }
        }
        let options = HttpsOptions {
            // A host that drops packets must fail as unreachable, before the invocation times out.
            connect_timeout: Some(PROBE_TIME.min(timeout / 2)),
            idle_time: Some(IDLE_TIME),
            ..HttpsOptions::default()
        };
        let client = HttpsClient::new(roots, options);
        let mut headers = headers.clone();
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
        Ok(Endpoint { client, url: url.clone(), headers, timeout })
    }

    pub async fn invoke(&self, event: Bytes) -> Result<Bytes, InvokeError> {
        // A timeout counts against the records, so the time on a slow link must not cause one.
        let progress = Progress::new(self.timeout);
        let failure = match progress.limit(self.post(event, &progress)).await {
            Ok(Ok(result)) => return result,
            Ok(Err(broken)) => InvokeError::Failed(broken),
            Err(_) => InvokeError::TimedOut,
        };
        // A frozen server, or a proxy without a backend, treats every request like this.
        match timeout(PROBE_TIME, self.send(Method::OPTIONS, Vec::new())).await {
            Ok(Ok(response)) if !matches!(response.status().as_u16(), 502..=504) => Err(failure),
            _ => Err(InvokeError::Unavailable("the URL responds neither to the event nor to OPTIONS".to_owned())),
        }
    }

    /// The outer error means that the event was sent, but no complete response arrived.
    async fn post(&self, event: Bytes, progress: &Progress) -> Result<Result<Bytes, InvokeError>, String> {
        let (head, body) = match self.send(Method::POST, progress.upload(&[event])).await {
            Ok(response) => response.into_parts(),
            Err(error) if error.is_connect() => {
                let cause = root_cause(&error);
                let hint = if cause.contains("UnknownIssuer") {
                    TRUST_HINT
                } else if cause.contains("CaUsedAsEndEntity") {
                    "; the server needs a certificate with basicConstraints=CA:FALSE"
                } else {
                    ""
                };
                return Ok(Err(InvokeError::Unavailable(format!("cannot connect to the URL: {cause}{hint}"))));
            }
            Err(error) => return Err(root_cause(&error)),
        };
        let body = counted(body, |bytes| progress.received(bytes));
        let is_framed = head.headers.contains_key(CONTENT_LENGTH) || head.headers.contains_key(TRANSFER_ENCODING);
        let body = if is_framed {
            read_body(body).await?
        } else {
            read_until_close(body, PAYLOAD_BYTES_MAX).await.map_err(|error| root_cause(&error))?
        };
        // Lambda's Invoke API reports a failure with status 200 and this header.
        Ok(if head.headers.contains_key("x-amz-function-error") {
            Err(InvokeError::Failed(format!("the handler failed: {}", excerpt(&body))))
        } else if head.status.is_success() {
            Ok(body)
        } else {
            let is_failure = FAILURE_STATUSES.contains(&head.status.as_u16());
            let error = if is_failure { InvokeError::Failed } else { InvokeError::Unavailable };
            Err(error(format!("the URL returned {}: {}", head.status, excerpt(&body))))
        })
    }

    fn send(&self, method: Method, body: Vec<Bytes>) -> ResponseFuture {
        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = self.url.clone();
        *request.headers_mut() = self.headers.clone();
        self.client.send(request)
    }
}
