//! Classifies calls that got no reply.

use super::connection::ConnectionError;
use super::lane::NoLink;
use crate::error::{Cause, NodeError};
use crate::wire::rejection::{RejectedField, Rejection};
use anabranch_consensus::{Peer, TransportError};
use anabranch_types::GroupId;
use std::error::Error;
use std::time::Duration;
use tonic::{Code, Status};

/// A call got no reply from the called role.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallFailure {
    /// Not executed: it was not sent.
    #[error("not reached: {0}")]
    NotSent(String),
    /// Not executed: the receiver rejected it.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// Not executed: the node does not have that role.
    #[error("{0}")]
    NotServed(String),
    /// Possibly executed: it timed out.
    #[error("no response within {0:?}")]
    Late(Duration),
    /// Possibly executed: the connection broke, or the wrong node responded.
    #[error("{0}")]
    Broke(String),
}

impl From<NoLink> for CallFailure {
    fn from(NoLink(reason): NoLink) -> Self {
        CallFailure::NotSent(reason)
    }
}

impl CallFailure {
    pub fn of_status(status: Status) -> Self {
        if let Some(rejection) = Rejection::of_status(&status) {
            return CallFailure::Rejected(rejection);
        }
        let broke = status.source().and_then(|source| source.downcast_ref::<ConnectionError>());
        match broke {
            Some(ConnectionError::NotSent(error)) => CallFailure::NotSent(error.to_string()),
            Some(ConnectionError::Sent(_) | ConnectionError::WrongResponder(_)) => {
                CallFailure::Broke(status.message().to_owned())
            }
            None if status.code() == Code::Unimplemented => CallFailure::NotServed(status.message().to_owned()),
            None => CallFailure::Broke(format!("{}: {}", status.code(), status.message())),
        }
    }

    /// Converts to the router's error. A call that was not executed may be retried on another node, or on the same one
    /// once both have the same catalog.
    pub fn into_node_error(self, group: GroupId) -> NodeError {
        match self {
            CallFailure::NotSent(reason) | CallFailure::NotServed(reason) => not_leader(group, &reason),
            CallFailure::Rejected(rejection) => match rejection.field {
                // Try other nodes. A replacement that waits to join at a lost node's address has no cluster yet, and
                // could otherwise never join. One node with a wrong secret or too many connections must not fail calls
                // that a healthy node would serve.
                RejectedField::Cluster
                | RejectedField::Identity
                | RejectedField::Secret
                | RejectedField::Origin
                | RejectedField::ReceiverNode
                | RejectedField::SenderNode
                | RejectedField::Removed
                | RejectedField::Incarnation
                | RejectedField::Connection => not_leader(group, &rejection.to_string()),
                RejectedField::Memory => NodeError::Unavailable(Cause::NoMemory),
                RejectedField::Message => NodeError::unavailable(rejection),
            },
            failure @ (CallFailure::Late(_) | CallFailure::Broke(_)) => {
                NodeError::Unknown { reason: failure.to_string() }
            }
        }
    }

    /// Converts to the consensus transport's error.
    pub fn into_unreached(self, peer: Peer) -> TransportError {
        match self {
            CallFailure::Late(within) => TransportError::Timeout { peer, within },
            CallFailure::Rejected(rejection) => TransportError::Rejected { peer, reason: rejection.to_string() },
            CallFailure::NotSent(reason) | CallFailure::NotServed(reason) | CallFailure::Broke(reason) => {
                TransportError::NotConnected { peer, reason }
            }
        }
    }
}

/// Logs the reason and returns `NotLeader`, so that the router tries another node.
fn not_leader(group: GroupId, reason: &str) -> NodeError {
    tracing::debug!(%group, reason, "node not reached");
    NodeError::NotLeader { group, leader: None }
}
