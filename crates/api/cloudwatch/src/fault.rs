//! Errors, with the codes that CloudWatch and STS use.

use anabranch_http::{Rejection, shortened};
use anabranch_service::{ApiError, ErrorCode};
use http::StatusCode;
use std::fmt::Display;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub status: StatusCode,
    /// The code in the query protocol.
    pub code: &'static str,
    pub message: String,
}

impl Fault {
    /// An error of the client.
    pub fn new(code: &'static str, message: impl Display) -> Self {
        Fault { status: StatusCode::BAD_REQUEST, code, message: shortened(&message.to_string()).into_owned() }
    }

    pub fn invalid(message: impl Display) -> Self {
        Fault::new("InvalidParameterValue", message)
    }

    pub fn combination(message: impl Display) -> Self {
        Fault::new("InvalidParameterCombination", message)
    }

    pub fn malformed(protocol: &str, cause: impl Display) -> Self {
        Fault::new("MalformedInput", format_args!("The request body is not valid {protocol}: {cause}."))
    }

    pub fn unknown_action(action: &str, served: &str) -> Self {
        Fault::new("InvalidAction", format_args!("Anabranch does not serve the action {action}. It serves {served}."))
    }

    /// The `__type` in JSON and CBOR, from which SDKs choose the exception class. Source: AWS API model.
    pub fn shape(&self) -> &'static str {
        match self.code {
            "InvalidParameterValue" => "InvalidParameterValueException",
            "InvalidParameterCombination" => "InvalidParameterCombinationException",
            "MissingParameter" => "MissingRequiredParameterException",
            "LimitExceeded" => "LimitExceededFault",
            code => code,
        }
    }

    pub fn party(&self) -> &'static str {
        if self.status.is_server_error() { "Receiver" } else { "Sender" }
    }
}

impl From<ApiError> for Fault {
    fn from(error: ApiError) -> Self {
        let (code, status) = match error.code {
            ErrorCode::AccessDenied => ("AccessDenied", 403),
            ErrorCode::ExpiredToken => ("ExpiredToken", 403),
            ErrorCode::InvalidSignature => ("SignatureDoesNotMatch", 403),
            ErrorCode::MissingAuthenticationToken => ("MissingAuthenticationToken", 403),
            ErrorCode::UnrecognizedClient => ("InvalidClientTokenId", 403),
            ErrorCode::IncompleteSignature => ("IncompleteSignature", 400),
            ErrorCode::LimitExceeded => ("LimitExceeded", 400),
            ErrorCode::RequestEntityTooLarge => ("RequestEntityTooLarge", 413),
            ErrorCode::Serialization => ("MalformedInput", 400),
            other => (other.name(), other.http_status()),
        };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Fault { status, code, message: error.message.into_owned() }
    }
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Unauthenticated { error, .. } | Rejection::Other(error) => error.into(),
            other => Fault { status: other.status(), code: other.code(), message: other.message().to_owned() },
        }
    }
}
