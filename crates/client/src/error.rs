//! The error of every operation, and whether a retry can help.

use crate::proto;
use anabranch_types::Reason;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Status};

/// The class of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The client's configuration is invalid.
    Config,
    /// The request or the record is invalid.
    InvalidArgument,
    /// The stream, shard or group does not exist.
    NotFound,
    /// The resource exists already, or its state does not allow the request.
    InUse,
    /// The credentials are missing or wrong, or a policy denies the request.
    Denied,
    /// A rate limit was exceeded.
    Throttled,
    /// Another worker may own the shard now.
    LeaseLost,
    /// No node could serve the request.
    Unavailable,
    /// The request failed, and may have taken effect.
    UnknownOutcome,
    /// The retries reached their time limit. A record may have been written.
    TimedOut,
    /// No replica can read the next records of a shard. The message names them, and the position after them.
    Corrupt,
    /// Anything else, such as an exceeded quota.
    Other,
}

/// A failed operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    code: Option<Arc<str>>,
    message: Arc<str>,
    reason: Option<Reason>,
    pub(crate) retry_after: Option<Duration>,
}

/// The details field of `google.rpc.Status`.
#[derive(Message)]
struct StatusDetails {
    #[prost(message, repeated, tag = "3")]
    details: Vec<prost_types::Any>,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<Arc<str>>) -> Self {
        Error { kind, code: None, message: message.into(), reason: None, retry_after: None }
    }

    pub(crate) fn with_code(self, code: Option<String>) -> Self {
        Error { code: code.map(Arc::from), ..self }
    }

    pub(crate) fn context(self, context: &str) -> Self {
        Error { message: format!("{context}: {}", self.message).into(), ..self }
    }

    /// Keeps an earlier reason, which is the more exact one.
    pub(crate) fn about(self, reason: Reason) -> Self {
        Error { reason: self.reason.or(Some(reason)), ..self }
    }

    /// What the error is about, if its code leaves that open. A node of 0.7.0 sends none.
    pub fn reason(&self) -> Option<Reason> {
        self.reason
    }

    /// The class of the error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The server's error code, such as `ResourceNotFoundException`. `None` if the server sent none.
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// Whether a master key is disabled or missing. An operator can bring it back.
    pub(crate) fn is_key_unavailable(&self) -> bool {
        !self.is_retryable() && self.code().is_some_and(|code| code.starts_with("KMS"))
    }

    /// Whether the same request can succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self.kind, ErrorKind::Throttled | ErrorKind::Unavailable | ErrorKind::UnknownOutcome)
    }
}

impl From<proto::Error> for Error {
    fn from(error: proto::Error) -> Self {
        let retry_after = error.retry_after.and_then(|span| span.try_into().ok());
        let kind = match error.code.as_str() {
            "ValidationException" | "InvalidArgumentException" => ErrorKind::InvalidArgument,
            "ResourceNotFoundException" => ErrorKind::NotFound,
            "ResourceInUseException" => ErrorKind::InUse,
            "AccessDeniedException" | "KMSAccessDeniedException" => ErrorKind::Denied,
            "ProvisionedThroughputExceededException" | "KMSThrottlingException" => ErrorKind::Throttled,
            "LimitExceededException" if retry_after.is_some() => ErrorKind::Throttled,
            "LeaseLostException" => ErrorKind::LeaseLost,
            "CorruptRecordsException" => ErrorKind::Corrupt,
            "ServiceUnavailable" => ErrorKind::Unavailable,
            "InternalFailure" => ErrorKind::UnknownOutcome,
            _ => ErrorKind::Other,
        };
        Error {
            kind,
            code: Some(error.code.into()),
            message: error.message.into(),
            reason: Reason::parse(&error.reason),
            retry_after,
        }
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let details = StatusDetails::decode(status.details()).unwrap_or_default().details;
        let typed = details.iter().find(|any| any.type_url.ends_with("/anabranch.v1.Error"));
        if let Some(error) = typed.and_then(|any| proto::Error::decode(&*any.value).ok()) {
            let error = Error::from(error);
            let kind = if status.code() == Code::Unauthenticated { ErrorKind::Denied } else { error.kind };
            return Error { kind, ..error };
        }
        if let Some(source) = std::error::Error::source(&status) {
            return Error::new(ErrorKind::UnknownOutcome, format!("the connection failed: {}", root_cause(source)));
        }
        let kind = match status.code() {
            Code::Unavailable => ErrorKind::Unavailable,
            Code::ResourceExhausted => ErrorKind::Throttled,
            Code::Unknown | Code::Internal | Code::Cancelled | Code::DeadlineExceeded => ErrorKind::UnknownOutcome,
            Code::InvalidArgument | Code::OutOfRange => ErrorKind::InvalidArgument,
            Code::Unauthenticated | Code::PermissionDenied => ErrorKind::Denied,
            _ => ErrorKind::Other,
        };
        let reason = status.metadata().get(Reason::HEADER).and_then(|name| Reason::parse(name.to_str().ok()?));
        let message = if status.message().is_empty() { status.code().description() } else { status.message() };
        Error { reason, ..Error::new(kind, message) }
    }
}

/// The innermost error. The outer ones only name the layers of the transport.
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string()
}
