//! Posts events to a URL, and separates a failed invocation from an endpoint that is down.

use super::{InvokeError, excerpt, read_body};
use crate::Config;
use crate::config::PAYLOAD_BYTES_MAX;
use crate::invoke_api::{self, Failure};
use anabranch_https::{HttpsClient, HttpsOptions, Incoming, RootCertStore};
use anabranch_https::{add_system_roots, counted, read_roots, read_until_close, root_cause};
use anabranch_runtime::{BUFFER_DRAIN_MAX, Progress, transfer_time};
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::connect::capture_connection;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Shorter than the keep-alive time of common servers, so that no event meets a closing connection.
const IDLE_TIME: Duration = Duration::from_secs(1);
const PROBE_TIME: Duration = Duration::from_secs(5);
/// Covers the lookup and TLS. Each silent name server takes 5 s.
const CONNECT_TIME: Duration = Duration::from_secs(15);
const TCP_HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// Exceeds the longest timeout of a function, with the time for the transfer.
const EMULATOR_CALL_TIME: Duration = Duration::from_secs(1000);
/// The statuses that blame the event. Others, such as 404 and 503, would reject every batch of the stream.
const FAILURE_STATUSES: [u16; 5] = [400, 409, 413, 422, 500];
const TRUST_HINT: &str = "; set --ca-file to a PEM file of the authority that signed the URL's certificate";

pub(crate) struct Endpoint {
    client: HttpsClient,
    url: Uri,
    headers: HeaderMap,
    timeout: Duration,
    /// The emulator cannot abort an invocation, so a call keeps its permit until the response, even if it is given up.
    emulator_calls: Option<Arc<Semaphore>>,
}

/// The outer error means that the event was sent, but no complete response arrived.
type Posted = Result<Result<Bytes, InvokeError>, String>;

enum SendFailure {
    NoConnection(String),
    Broken(String),
}

impl Endpoint {
    pub fn new(url: &Uri, headers: &HeaderMap, ca_file: Option<PathBuf>, config: &Config) -> Result<Self, String> {
        let timeout = config.timeout;
        let mut roots = RootCertStore::empty();
        if url.scheme_str() == Some("https") {
            if let Some(path) = &ca_file {
                roots =
                    read_roots(path).map_err(|error| format!("cannot use --ca-file {}: {error}", path.display()))?;
            }
            for error in add_system_roots(&mut roots) {
                tracing::warn!(%error, "cannot load certificate authorities for --url");
            }
            if roots.is_empty() {
                return Err(format!("no certificate authority is trusted{TRUST_HINT}"));
            }
        }

        let options = HttpsOptions {
            ca_file,
            connect_timeout: Some(TCP_HANDSHAKE_TIME),
            idle_time: Some(IDLE_TIME),
            ..HttpsOptions::default()
        };
        let client = HttpsClient::new(roots, options);
        let mut headers = headers.clone();
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
        let emulator_calls = invoke_api::is_emulator(url).then(|| Arc::new(Semaphore::new(config.concurrency)));
        Ok(Endpoint { client, url: url.clone(), headers, timeout, emulator_calls })
    }

    pub async fn invoke(self: &Arc<Self>, event: Bytes, stop: &CancellationToken) -> Result<Bytes, InvokeError> {
        let Some(calls) = &self.emulator_calls else {
            let progress = Progress::new(self.timeout);
            return self.finish(&progress, self.post(event, &progress)).await;
        };
        if calls.available_permits() == 0 {
            tracing::warn!(
                "waiting for the emulator to end an invocation; set its AWS_LAMBDA_FUNCTION_TIMEOUT to --timeout"
            );
        }
        let permit = stop.run_until_cancelled(Arc::clone(calls).acquire_owned()).await.ok_or(InvokeError::Stopped)?;
        let progress = Arc::new(Progress::new(self.timeout));
        let mut call = tokio::spawn({
            let endpoint = Arc::clone(self);
            let progress = Arc::clone(&progress);
            async move {
                let _permit = permit;
                timeout(EMULATOR_CALL_TIME, endpoint.post(event, &progress)).await.map_err(|error| error.to_string())?
            }
        });
        let result = self.finish(&progress, async { (&mut call).await.map_err(|error| error.to_string())? }).await;
        if matches!(result, Err(InvokeError::Unavailable(_))) {
            call.abort();
        }
        result
    }

    async fn finish(&self, progress: &Progress, post: impl Future<Output = Posted>) -> Result<Bytes, InvokeError> {
        // A timeout counts against the records, so the time on a slow link must not cause one.
        let failure = match progress.limit(post).await {
            Ok(Ok(result)) => return result,
            Ok(Err(broken)) => InvokeError::Failed(broken),
            Err(_) => InvokeError::TimedOut,
        };
        // A frozen server, or a proxy without a backend, treats every request like this.
        let url = invoke_api::probe_url(&self.url).unwrap_or_else(|| self.url.clone());
        let probe = Progress::new(PROBE_TIME);
        match probe.limit(self.send(Method::OPTIONS, url, Bytes::new(), &probe)).await {
            Ok(Ok(response)) if !matches!(response.status().as_u16(), 502..=504) => Err(failure),
            _ => Err(InvokeError::Unavailable("the URL responds neither to the event nor to OPTIONS".to_owned())),
        }
    }

    async fn post(&self, event: Bytes, progress: &Progress) -> Posted {
        let (head, body) = match self.send(Method::POST, self.url.clone(), event, progress).await {
            Ok(response) => response.into_parts(),
            Err(SendFailure::NoConnection(cause)) => {
                let hint = if cause.contains("UnknownIssuer") {
                    TRUST_HINT
                } else if cause.contains("CaUsedAsEndEntity") {
                    "; the server needs a certificate with basicConstraints=CA:FALSE"
                } else {
                    ""
                };
                return Ok(Err(InvokeError::Unavailable(format!("cannot connect to the URL: {cause}{hint}"))));
            }
            Err(SendFailure::Broken(cause)) => return Err(cause),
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
        } else if let Some(error) = self.emulator_error(head.status, &body) {
            Err(error)
        } else if head.status.is_success() {
            Ok(body)
        } else {
            let is_failure = FAILURE_STATUSES.contains(&head.status.as_u16());
            let error = if is_failure { InvokeError::Failed } else { InvokeError::Unavailable };
            Err(error(format!("the URL returned {}: {}", head.status, excerpt(&body))))
        })
    }

    /// A 502 without an error stays an outage. It comes from a proxy, or from a runtime that exits while it starts.
    fn emulator_error(&self, status: StatusCode, body: &[u8]) -> Option<InvokeError> {
        invoke_api::function(&self.url)?;
        Some(match (status.as_u16(), invoke_api::failure(body)) {
            (502, Some(Failure::Init)) => {
                InvokeError::Unavailable(format!("the handler cannot start: {}", excerpt(body)))
            }
            (200 | 502, Some(_)) => InvokeError::Failed(format!("the handler failed: {}", excerpt(body))),
            (400, None) if body.is_empty() && self.emulator_calls.is_some() => {
                InvokeError::Unavailable("the emulator is busy; give each worker its own".to_owned())
            }
            _ => return None,
        })
    }

    /// Starts the time of `progress` once there is a connection, because the handler cannot work before that.
    async fn send(
        &self,
        method: Method,
        url: Uri,
        body: Bytes,
        progress: &Progress,
    ) -> Result<Response<Incoming>, SendFailure> {
        let drain = transfer_time(body.len()).min(BUFFER_DRAIN_MAX);
        let mut request = Request::new(progress.upload(&[body]));
        *request.method_mut() = method;
        *request.uri_mut() = url;
        *request.headers_mut() = self.headers.clone();
        let mut connection = capture_connection(&mut request);
        let connected = async { connection.wait_for_connection_metadata().await.is_some() };

        progress.restart_after(CONNECT_TIME);
        let mut response = self.client.send(request);
        let early = tokio::select! {
            biased;
            result = &mut response => Some(result),
            true = connected => None,
            () = sleep(CONNECT_TIME) => return Err(SendFailure::NoConnection(format!("no response in {CONNECT_TIME:?}"))),
        };
        progress.restart_after(drain);

        let result = match early {
            Some(result) => result,
            None => response.await,
        };
        result.map_err(|error| {
            let failure = if error.is_connect() { SendFailure::NoConnection } else { SendFailure::Broken };
            failure(root_cause(&error))
        })
    }
}
