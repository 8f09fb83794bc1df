//! A minimal HTTP client for a node's admin API.
//!
//! It uses HTTP/1.0, so a response ends when the connection closes. Requests are signed if the standard AWS environment
//! variables hold credentials.

use crate::cli::Endpoint;
use crate::endpoints::Endpoints;
use crate::endpoints::admin::{ErrorBody, GROUP_VERIFY};
use crate::operations::COMPARE_MAX;
use anabranch_http::{Post, RequestSigner, SecretKey};
use anabranch_runtime::Env;
use anabranch_types::Region;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// The timeout for a request that a node completes immediately.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// The response size limit. The status of 20,000 shards takes about 3 MiB.
const RESPONSE_BYTES_MAX: u64 = 64 << 20;
/// The signing region if the environment sets none.
const REGION_DEFAULT: &str = "us-east-1";

/// An HTTP response.
#[derive(Debug)]
pub(super) struct Response {
    /// The status line.
    pub(super) first_line: String,
    /// `None` if the status line is malformed.
    pub(super) status: Option<u16>,
    pub(super) body: String,
}

/// An admin request failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The node did not respond.
    #[error("no response from {endpoint}: check that the node is running")]
    Unreachable {
        /// The node's URL.
        endpoint: Endpoint,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The node rejected the request.
    #[error("{endpoint} rejected the request: {message}")]
    Rejected {
        /// The node's URL.
        endpoint: Endpoint,
        /// The error code.
        code: String,
        /// The error message.
        message: String,
    },
    /// The response came from another program or an incompatible version.
    #[error("unexpected response from {endpoint}, which may not be an Anabranch node: {reason}")]
    NotANode {
        /// The node's URL.
        endpoint: Endpoint,
        /// What is wrong with the response.
        reason: String,
    },
    /// The credentials in the environment are invalid.
    #[error("{0}")]
    Credentials(&'static str),
    /// The cluster started the operation and then abandoned it.
    #[error("{0}")]
    Aborted(String),
    /// The time limit of `--timeout` has passed. The operation goes on.
    #[error("not finished after {0} s: run the command again to keep waiting")]
    TimedOut(u64),
    /// The node at the endpoint is leaving the cluster, so it will not see the operation finish.
    #[error("node {0} is leaving the cluster and cannot report completion: use --endpoint to connect to another node")]
    EndpointLeaving(u64),
}

impl CallError {
    /// Whether a retry may succeed.
    pub(super) fn is_retryable(&self) -> bool {
        match self {
            // The endpoint may be a load balancer in front of several nodes.
            CallError::Unreachable { .. } | CallError::EndpointLeaving(_) => true,
            CallError::Rejected { code, .. } => code == "Unavailable" || code == "ServiceUnavailable",
            CallError::NotANode { .. } | CallError::Credentials(_) | CallError::Aborted(_) | CallError::TimedOut(_) => {
                false
            }
        }
    }
}

/// Sends admin requests to one node.
pub(super) struct Client {
    endpoint: Endpoint,
    signer: Option<RequestSigner>,
    env: Env,
}

impl Client {
    /// Creates a client that signs with the environment's credentials, if there are any.
    ///
    /// # Errors
    /// [`CallError::Credentials`] if they are incomplete or invalid.
    pub(super) fn new(endpoint: &Endpoint, env: &Env) -> Result<Self, CallError> {
        Ok(Client { endpoint: endpoint.clone(), signer: signer()?, env: env.clone() })
    }

    /// Calls `path` with `input`.
    ///
    /// # Errors
    /// [`CallError`].
    pub(super) fn call<O: DeserializeOwned>(&self, path: &str, input: &impl Serialize) -> Result<O, CallError> {
        let not_a_node = |reason| CallError::NotANode { endpoint: self.endpoint.clone(), reason };
        let body = serde_json::to_string(input).expect("a request always serializes");
        let request = self.request(path, &body)?;
        let unreachable = |source| CallError::Unreachable { endpoint: self.endpoint.clone(), source };
        let response = exchange(&self.endpoint, &request, timeout(path)).map_err(unreachable)?;
        if response.status == Some(200) {
            return serde_json::from_str(&response.body).map_err(|error| not_a_node(error.to_string()));
        }
        match serde_json::from_str(&response.body) {
            Ok(ErrorBody { error, message }) => {
                Err(CallError::Rejected { endpoint: self.endpoint.clone(), code: error, message })
            }
            Err(_) => Err(not_a_node(response.first_line)),
        }
    }

    fn request(&self, path: &str, body: &str) -> Result<String, CallError> {
        let (host, content_type) = (self.endpoint.host(), Endpoints::JSON_TYPE);
        let head = format!(
            "POST {path} HTTP/1.0\r\nhost: {host}\r\ncontent-type: {content_type}\r\ncontent-length: {}\r\n",
            body.len()
        );
        let Some(signer) = &self.signer else { return Ok(format!("{head}\r\n{body}")) };
        let post = Post { host, path, content_type, body: body.as_bytes() };
        let signed = signer.sign(&post, self.env.clock.wall());
        let signed = signed.ok_or(CallError::Credentials("AWS_ACCESS_KEY_ID is not a valid access key ID"))?;
        Ok(format!("{head}x-amz-date: {}\r\nauthorization: {}\r\n\r\n{body}", signed.date, signed.authorization))
    }
}

/// Builds a signer from the environment's credentials.
fn signer() -> Result<Option<RequestSigner>, CallError> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = Region::parse(region.as_deref().unwrap_or(REGION_DEFAULT));
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (None, None) => Ok(None),
        (Some(_), None) => Err(CallError::Credentials("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")),
        (None, Some(_)) => Err(CallError::Credentials("AWS_SECRET_ACCESS_KEY is set, but AWS_ACCESS_KEY_ID is not")),
        (Some(key), Some(_)) if !key.bytes().all(|b| b.is_ascii_graphic()) => {
            Err(CallError::Credentials("AWS_ACCESS_KEY_ID is not a valid access key ID"))
        }
        (Some(key), Some(secret)) => {
            let region = region.ok_or(CallError::Credentials("AWS_REGION is not a valid region"))?;
            Ok(Some(RequestSigner::new(&key, SecretKey::new(secret), region)))
        }
    }
}

/// Returns the timeout for `path`. It exceeds the node's own time limit for the operation.
fn timeout(path: &str) -> Duration {
    if path == GROUP_VERIFY { COMPARE_MAX + TIMEOUT } else { TIMEOUT }
}

/// Sends `request` and reads the whole response. `timeout` applies to each read.
///
/// # Errors
/// The connection failed or timed out.
pub(super) fn exchange(endpoint: &Endpoint, request: &str, timeout: Duration) -> io::Result<Response> {
    let mut connection = connect(endpoint, timeout)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.write_all(request.as_bytes())?;
    let mut text = String::new();
    connection.take(RESPONSE_BYTES_MAX).read_to_string(&mut text)?;
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let first_line = head.lines().next().unwrap_or("empty response");
    let status = first_line.split_whitespace().nth(1).and_then(|status| status.parse().ok());
    Ok(Response { first_line: first_line.to_owned(), status, body: body.to_owned() })
}

/// Connects to the first of the endpoint's addresses that accepts within `timeout`.
fn connect(endpoint: &Endpoint, timeout: Duration) -> io::Result<TcpStream> {
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    for address in endpoint.host().to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(connection) => return Ok(connection),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoints::admin::GROUP_LIST;

    #[test]
    fn the_timeout_of_verify_exceeds_the_nodes_own_limit() {
        assert!(timeout(GROUP_VERIFY) > COMPARE_MAX);
        assert_eq!(timeout(GROUP_LIST), TIMEOUT);
    }
}
