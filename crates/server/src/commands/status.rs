//! `anabranch status`: asks a node for its status and prints it.

use super::client::{TIMEOUT, exchange};
use crate::cli::{ClientArgs, Endpoint, Output};
use crate::health::ProbeResult;
use crate::status::NodeStatus;

/// The node did not tell its status.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// Nobody answers.
    #[error("no answer from {endpoint}: is the node running?")]
    Unreachable {
        /// Who was asked.
        endpoint: Endpoint,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// It has none yet.
    #[error("{endpoint} has no status to tell: {}", reasons.join("; "))]
    NotReady {
        /// Who was asked.
        endpoint: Endpoint,
        /// What the node says.
        reasons: Vec<String>,
    },
    /// Somebody else answers, or a node of another version.
    #[error("{endpoint} did not answer as an anabranch node: {reason}")]
    NotANode {
        /// Who was asked.
        endpoint: Endpoint,
        /// What is wrong with the answer.
        reason: String,
    },
}

/// The node's status, as it is to be printed.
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

/// The status that the node at `endpoint` tells.
///
/// # Errors
/// [`StatusError`].
pub fn fetch_status(endpoint: &Endpoint) -> Result<NodeStatus, StatusError> {
    let body = get(endpoint)?;
    serde_json::from_str(&body)
        .map_err(|error| StatusError::NotANode { endpoint: endpoint.clone(), reason: error.to_string() })
}

/// The text of the page.
fn get(endpoint: &Endpoint) -> Result<String, StatusError> {
    let unreachable = |source| StatusError::Unreachable { endpoint: endpoint.clone(), source };
    let request = format!("GET /status HTTP/1.0\r\nhost: {}\r\n\r\n", endpoint.host());
    let response = exchange(endpoint, &request, TIMEOUT).map_err(unreachable)?;
    match (response.status, serde_json::from_str::<ProbeResult>(&response.body)) {
        (Some(200), _) => Ok(response.body),
        (Some(503), Ok(verdict)) => Err(StatusError::NotReady { endpoint: endpoint.clone(), reasons: verdict.reasons }),
        (_, _) => Err(StatusError::NotANode { endpoint: endpoint.clone(), reason: response.first_line }),
    }
}
