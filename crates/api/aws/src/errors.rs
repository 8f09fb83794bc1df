//! Renders errors as Kinesis does. `checks.rs` decides which error takes precedence.

use crate::cbor;
use crate::encoding::Encoding;
use anabranch_http::{Rejection, Reply};
use anabranch_service::{ApiError, ErrorCode};
use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;

/// A content type that AWS recognizes but serves no operation in.
pub(crate) const PLAIN_JSON: &str = "application/json";

/// An error, with everything that determines its form on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WireError {
    Api(ApiError, Encoding),
    /// An error that the HTTP server has detected.
    Server(Rejection, Encoding),
    /// The error for a request in [`PLAIN_JSON`].
    PlainJson(ErrorCode),
    /// 403: the request names no operation.
    NoOperation,
    /// 404: the request names an operation but has an unknown content type.
    UnknownEncoding,
}

impl WireError {
    /// The XML bodies are recorded from AWS.
    pub(crate) fn into_reply(self) -> Reply {
        match self {
            WireError::Api(error, encoding) => {
                let reply = encoded(status_of(error.code), error.code.name(), &error.message, encoding);
                // The server gives each 503 a random time, so that the clients do not return together.
                match error.retry_after.filter(|_| error.code != ErrorCode::ServiceUnavailable) {
                    Some(wait) => reply.with_retry_after(wait),
                    None => reply,
                }
            }
            WireError::Server(error, encoding) => encoded(error.status(), error.code(), error.message(), encoding),
            WireError::PlainJson(code) => plain_json(code),
            WireError::NoOperation => xml(
                StatusCode::FORBIDDEN,
                ErrorCode::AccessDenied,
                "<AccessDeniedException>\n  <Message>Unable to determine service/operation name to be \
                 authorized</Message>\n</AccessDeniedException>\n",
            ),
            WireError::UnknownEncoding => {
                xml(StatusCode::NOT_FOUND, ErrorCode::UnknownOperation, "<UnknownOperationException/>\n")
            }
        }
    }
}

fn status_of(code: ErrorCode) -> StatusCode {
    StatusCode::from_u16(code.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn xml(status: StatusCode, code: ErrorCode, text: &'static str) -> Reply {
    Reply::error(status, code.name(), "text/xml", text.into())
}

/// Omits an empty message, as AWS does for the errors of its front end.
fn encoded(status: StatusCode, name: &'static str, message: &str, encoding: Encoding) -> Reply {
    let body = match encoding {
        Encoding::Json => Bytes::from(json_error(name, message)),
        Encoding::Cbor => Bytes::from(cbor_error(name, message)),
    };
    Reply::error(status, name, encoding.media_type(), body)
}

fn plain_json(code: ErrorCode) -> Reply {
    let body = format!(r#"{{"Output":{{"__type":"com.amazon.coral.service#{}"}},"Version":"1.0"}}"#, code.name());
    let status = if code == ErrorCode::UnknownOperation { StatusCode::NOT_FOUND } else { status_of(code) };
    Reply::error(status, code.name(), PLAIN_JSON, body.into())
}

/// `{"__type":name,"message":message}`. A SerializationException spells the key `Message`.
fn json_error(name: &str, message: &str) -> String {
    if message.is_empty() {
        return format!(r#"{{"__type":"{name}"}}"#);
    }
    let key = if name == ErrorCode::Serialization.name() { "Message" } else { "message" };
    let message = serde_json::Value::from(message);
    format!(r#"{{"__type":"{name}","{key}":{message}}}"#)
}

/// In CBOR, every error spells the key `message`.
fn cbor_error(name: &str, message: &str) -> Vec<u8> {
    #[derive(Serialize)]
    struct Body<'a> {
        #[serde(rename = "__type")]
        name: &'a str,
        #[serde(skip_serializing_if = "str::is_empty")]
        message: &'a str,
    }
    let mut bytes = Vec::new();
    cbor::append(&Body { name, message }, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_errors_have_a_type_and_a_message() {
        assert_eq!(
            json_error("ValidationException", "a \"b\"\n"),
            r#"{"__type":"ValidationException","message":"a \"b\"\n"}"#
        );
        assert_eq!(json_error("SerializationException", "x"), r#"{"__type":"SerializationException","Message":"x"}"#);
        assert_eq!(json_error("UnknownOperationException", ""), r#"{"__type":"UnknownOperationException"}"#);
    }

    #[test]
    fn errors_in_cbor_are_maps_of_indefinite_length_as_recorded() {
        assert_eq!(cbor_error("E", "m"), b"\xbf\x66__type\x61E\x67message\x61m\xff");
        assert_eq!(cbor_error("SerializationException", ""), b"\xbf\x66__type\x76SerializationException\xff");
    }

    #[test]
    fn every_code_has_its_own_status() {
        for code in ErrorCode::ALL {
            let response = WireError::Api(ApiError::new(*code, "m"), Encoding::Json).into_reply();
            assert_eq!(response.status().as_u16(), code.http_status(), "{}", code.name());
        }
    }
}
