//! `anabranch status`: fetches and prints a node's status.

use super::client::{TIMEOUT, exchange, no_response};
use crate::cli::{ClientArgs, Endpoint, Output};
use crate::health::ProbeResult;
use crate::status::NodeStatus;

/// The status could not be fetched.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// The node did not respond.
    #[error("{}", no_response(.endpoint, .source))]
    Unreachable {
        /// The node's URL.
        endpoint: Endpoint,
        /// The underlying error.
        #[source]
        source: std::io::Error,
    },
    /// The node is still starting.
    #[error("{endpoint} is not ready to report its status: {}", reasons.join("; "))]
    NotReady {
        /// The node's URL.
        endpoint: Endpoint,
        /// Why the node is not ready.
        reasons: Vec<String>,
    },
    /// The response came from another program or an incompatible version.
    #[error("unexpected response from {endpoint}, which may not be an Anabranch node: {reason}")]
    NotANode {
        /// The node's URL.
        endpoint: Endpoint,
        /// What is wrong with the response.
        reason: String,
    },
}

/// Runs the command and returns its output.
///
/// # Errors
/// [`StatusError`].
pub fn status(args: &ClientArgs) -> Result<String, StatusError> {
    let status = fetch_status(&args.endpoint)?;
    Ok(match args.output {
        Output::Text => status.to_text(),
        Output::Json => status.to_json(),
    })
}

/// Fetches the status of the node at `endpoint`.
///
/// # Errors
/// [`StatusError`].
pub fn fetch_status(endpoint: &Endpoint) -> Result<NodeStatus, StatusError> {
    let body = get(endpoint)?;
    serde_json::from_str(&body)
        .map_err(|error| StatusError::NotANode { endpoint: endpoint.clone(), reason: error.to_string() })
}

/// Returns the body of `GET /status`.
fn get(endpoint: &Endpoint) -> Result<String, StatusError> {
    let unreachable = |source| StatusError::Unreachable { endpoint: endpoint.clone(), source };
    let request = format!("GET /status HTTP/1.1\r\nhost: {}\r\n\r\n", endpoint.host());
    let response = exchange(endpoint, &request, TIMEOUT).map_err(unreachable)?;
    match (response.status, serde_json::from_str::<ProbeResult>(&response.body)) {
        (Some(200), _) => Ok(response.body),
        (Some(503), Ok(verdict)) => Err(StatusError::NotReady { endpoint: endpoint.clone(), reasons: verdict.reasons }),
        (_, _) => Err(StatusError::NotANode { endpoint: endpoint.clone(), reason: response.first_line }),
    }
}
