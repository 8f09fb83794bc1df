//! A call or an answer that is not from whom, or for whom, it should be (D14).

use anabranch_proto::peer::v1 as proto;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use std::fmt;
use std::time::Duration;
use tonic::{Code, Status};

/// What of a call or an answer did not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RejectedField {
    /// There is no identity, or it does not parse.
    Identity,
    /// The other side belongs to another cluster.
    Cluster,
    /// It was meant for another node, or another node answered.
    ReceiverNode,
    /// The catalog does not know the caller: it may have joined lately.
    SenderNode,
    /// The caller was removed from the cluster.
    Removed,
    /// The other side's directory is another one than the catalog knows.
    Incarnation,
    /// The proof is not made with this cluster's secret.
    Secret,
    /// Without a secret, only peers on the same machine are talked to.
    Origin,
    /// The message makes no sense.
    Message,
    /// There is no room for it in the node's memory now (D16).
    Memory,
    /// Other connections of nodes have all places.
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

    /// Whether it may be told to somebody who has not proved that he knows the secret.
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

/// Nothing of the call was done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("refused for its {field}: {text}")]
pub struct Rejection {
    /// What did not fit.
    pub field: RejectedField,
    /// Both values, for people.
    pub text: String,
}

impl Rejection {
    pub(super) fn new(field: RejectedField, text: impl Into<String>) -> Self {
        Rejection { field, text: text.into() }
    }

    /// As the status of a call.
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

    /// The refusal that a status carries; none for any other status, and for one that says that all is well:
    /// a message comes with it. A field that this build does not know is read as the message's.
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

/// A node that is refused tries again and again; one line in this time says so.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Tells of refusals. Somebody has to know of them: an operator sees nothing but timeouts.
#[derive(Default)]
pub(super) struct RejectionLog {
    /// In time since node start.
    last_logged: Mutex<Option<Duration>>,
}

impl RejectionLog {
    /// Whoever is at `origin` was refused `now`, in time since node start.
    pub fn log(&self, rejection: &Rejection, origin: &dyn fmt::Display, now: Duration) {
        let mut last_logged = self.last_logged.lock();
        if last_logged.is_some_and(|last_logged| now < last_logged + LOG_INTERVAL) {
            return;
        }
        *last_logged = Some(now);
        tracing::warn!(%origin, field = %rejection.field, reason = rejection.text, "another node was refused");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_survives_its_status() {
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
    fn a_status_that_says_that_all_is_well_refuses_nothing() {
        let rejected = Rejection::new(RejectedField::Secret, "this and that").into_status();
        let well = Status::with_details(Code::Ok, "", Bytes::copy_from_slice(rejected.details()));
        assert_eq!(Rejection::of_status(&well), None);
    }
}
