//! The error for a call or response that fails an identity or resource check (D14).

use anabranch_proto::peer::v1 as proto;
use bytes::Bytes;
use prost::Message;
use std::fmt;
use tonic::{Code, Status};

/// The check that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RejectedField {
    /// The identity header is missing or malformed.
    Identity,
    /// The other side belongs to another cluster.
    Cluster,
    /// The call was for another node, or another node responded.
    ReceiverNode,
    /// The catalog does not know the caller, which may have joined recently.
    SenderNode,
    /// The caller was removed from the cluster.
    Removed,
    /// The other side's incarnation differs from the catalog's.
    Incarnation,
    /// The authentication tag does not match this cluster's secret.
    Secret,
    /// Without a secret, only loopback peers are allowed.
    Origin,
    Message,
    /// The node's memory budget is exhausted (D16).
    Memory,
    /// The limit of peer connections is reached.
    Connection,
}

impl RejectedField {
    fn as_str(self) -> &'static str {
        match self {
            RejectedField::Identity => "identity",
            RejectedField::Cluster => "cluster",
            RejectedField::ReceiverNode => "receiver node",
            RejectedField::SenderNode => "sender node",
            RejectedField::Removed => "removal",
            RejectedField::Incarnation => "incarnation",
            RejectedField::Secret => "secret",
            RejectedField::Origin => "origin",
            RejectedField::Message => "message",
            RejectedField::Memory => "memory",
            RejectedField::Connection => "connection",
        }
    }

    /// Whether the check fails before the caller is authenticated.
    pub(super) fn is_unauthenticated(self) -> bool {
        match self {
            RejectedField::Identity | RejectedField::Secret | RejectedField::Origin => true,
            RejectedField::Cluster
            | RejectedField::ReceiverNode
            | RejectedField::SenderNode
            | RejectedField::Removed
            | RejectedField::Incarnation
            | RejectedField::Message
            | RejectedField::Memory
            | RejectedField::Connection => false,
        }
    }
}

impl fmt::Display for RejectedField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A call was rejected and not executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("rejected ({field}): {text}")]
pub struct Rejection {
    /// The check that failed.
    pub field: RejectedField,
    /// A human-readable description.
    pub text: String,
}

impl Rejection {
    pub(super) fn new(field: RejectedField, text: impl Into<String>) -> Self {
        Rejection { field, text: text.into() }
    }

    /// Converts to a gRPC status.
    pub(super) fn into_status(self) -> Status {
        let code = match self.field {
            RejectedField::Message => Code::InvalidArgument,
            RejectedField::Memory | RejectedField::Connection => Code::ResourceExhausted,
            RejectedField::Secret | RejectedField::Identity => Code::Unauthenticated,
            RejectedField::Cluster
            | RejectedField::ReceiverNode
            | RejectedField::SenderNode
            | RejectedField::Removed
            | RejectedField::Incarnation
            | RejectedField::Origin => Code::PermissionDenied,
        };
        let details = proto::Refusal { field: self.wire_field().into(), text: self.text.clone() };
        Status::with_details(code, self.to_string(), Bytes::from(details.encode_to_vec()))
    }

    /// The rejection in `status`, if any. An OK status never counts, because a message follows it. An unknown field is
    /// read as [`RejectedField::Message`].
    pub(super) fn of_status(status: &Status) -> Option<Rejection> {
        if status.code() == Code::Ok || status.details().is_empty() {
            return None;
        }
        let details = proto::Refusal::decode(status.details()).ok()?;
        let field = match details.field() {
            proto::RefusedField::Identity => RejectedField::Identity,
            proto::RefusedField::Cluster => RejectedField::Cluster,
            proto::RefusedField::ReceiverNode => RejectedField::ReceiverNode,
            proto::RefusedField::SenderNode => RejectedField::SenderNode,
            proto::RefusedField::Removed => RejectedField::Removed,
            proto::RefusedField::Incarnation => RejectedField::Incarnation,
            proto::RefusedField::Secret => RejectedField::Secret,
            proto::RefusedField::Origin => RejectedField::Origin,
            proto::RefusedField::Memory => RejectedField::Memory,
            proto::RefusedField::Connection => RejectedField::Connection,
            proto::RefusedField::Message | proto::RefusedField::Unspecified => RejectedField::Message,
        };
        Some(Rejection { field, text: details.text })
    }

    fn wire_field(&self) -> proto::RefusedField {
        match self.field {
            RejectedField::Identity => proto::RefusedField::Identity,
            RejectedField::Cluster => proto::RefusedField::Cluster,
            RejectedField::ReceiverNode => proto::RefusedField::ReceiverNode,
            RejectedField::SenderNode => proto::RefusedField::SenderNode,
            RejectedField::Removed => proto::RefusedField::Removed,
            RejectedField::Incarnation => proto::RefusedField::Incarnation,
            RejectedField::Secret => proto::RefusedField::Secret,
            RejectedField::Origin => proto::RefusedField::Origin,
            RejectedField::Message => proto::RefusedField::Message,
            RejectedField::Memory => proto::RefusedField::Memory,
            RejectedField::Connection => proto::RefusedField::Connection,
        }
    }
}

impl Rejection {
    /// Logs the rejection of or by `origin`. Otherwise an operator would see only timeouts.
    pub(super) fn log(&self, origin: &dyn fmt::Display) {
        tracing::warn!(%origin, field = %self.field, reason = self.text, "peer rejected");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_round_trips_through_a_status() {
        for field in [
            RejectedField::Identity,
            RejectedField::Cluster,
            RejectedField::ReceiverNode,
            RejectedField::SenderNode,
            RejectedField::Removed,
            RejectedField::Incarnation,
            RejectedField::Secret,
            RejectedField::Origin,
            RejectedField::Message,
            RejectedField::Memory,
            RejectedField::Connection,
        ] {
            let rejection = Rejection::new(field, "this and that");
            assert_eq!(Rejection::of_status(&rejection.clone().into_status()), Some(rejection));
        }
        assert_eq!(Rejection::of_status(&Status::unknown("something else")), None);
    }

    #[test]
    fn an_ok_status_is_never_a_rejection() {
        let rejected = Rejection::new(RejectedField::Secret, "this and that").into_status();
        let well = Status::with_details(Code::Ok, "", Bytes::copy_from_slice(rejected.details()));
        assert_eq!(Rejection::of_status(&well), None);
    }
}
