//! The order of checks: which error is returned when a request has several faults.
//!
//! The order is recorded from AWS: method, empty body, content type, malformed body, unknown target,
//! signature. The operations then check types and constraints.

use crate::cbor;
use crate::encoding::{Encoded, Encoding};
use crate::errors::{PLAIN_JSON, WireError};
use crate::kinesis::Operation;
use crate::model;
use anabranch_service::{ApiError, ErrorCode};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;

/// The prefix of `X-Amz-Target`, before the dot. Source: targetPrefix of the API model.
const TARGET_PREFIX: &str = "Kinesis_20131202";

/// The operation in `X-Amz-Target`, if it is known.
pub(crate) fn operation(parts: &Parts) -> Option<Operation> {
    let target = parts.headers.get("x-amz-target")?.to_str().ok()?;
    let (prefix, name) = target.split_once('.')?;
    Operation::from_name(name).filter(|_| prefix == TARGET_PREFIX)
}

/// The encoding of errors that occur before the content type is checked.
pub(crate) fn error_encoding(parts: &Parts) -> Encoding {
    match content_type(parts) {
        Some(ContentType::Served(encoding)) => encoding,
        Some(ContentType::PlainJson) | None => Encoding::Json,
    }
}

/// A request with a known operation and encoding.
pub(crate) struct Checked {
    pub(crate) operation: Operation,
    pub(crate) body: Encoded,
}

/// Runs the checks that precede the signature.
///
/// If all others pass, the check for a malformed body is left to the operation. It returns the same
/// error, and the body is parsed only once.
pub(crate) fn check(parts: &Parts, bytes: Bytes) -> Result<Checked, WireError> {
    let operation = operation(parts);
    let content_type = content_type(parts);
    if bytes.is_empty() {
        let code = if operation.is_some() { ErrorCode::Serialization } else { ErrorCode::UnknownOperation };
        let is_json = content_type == Some(ContentType::Served(Encoding::Json));
        let encoding = if is_json { Encoding::Json } else { Encoding::Cbor };
        return Err(WireError::Api(ApiError::new(code, ""), encoding));
    }
    let body = match content_type {
        Some(ContentType::Served(encoding)) => Encoded { encoding, bytes },
        Some(ContentType::PlainJson) => {
            let is_well_formed_request = is_well_formed_request(&Encoded { encoding: Encoding::Json, bytes });
            let code = if is_well_formed_request { ErrorCode::UnknownOperation } else { ErrorCode::Serialization };
            return Err(WireError::PlainJson(code));
        }
        None if parts.headers.contains_key("x-amz-target") => return Err(WireError::UnknownEncoding),
        None => return Err(WireError::NoOperation),
    };
    match operation {
        Some(operation) => Ok(Checked { operation, body }),
        None => Err(unless_malformed(&body, ApiError::new(ErrorCode::UnknownOperation, ""))),
    }
}

/// Returns the error that takes precedence for a request with a missing or invalid signature.
pub(crate) fn first_error(parts: &Parts, bytes: Bytes, signature_error: ApiError) -> WireError {
    match check(parts, bytes) {
        Ok(checked) => unless_malformed(&checked.body, signature_error),
        Err(earlier) => earlier,
    }
}

fn unless_malformed(body: &Encoded, error: ApiError) -> WireError {
    let error = if is_well_formed_request(body) { error } else { ApiError::new(ErrorCode::Serialization, "") };
    WireError::Api(error, body.encoding)
}

/// A content type that AWS recognizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ContentType {
    Served(Encoding),
    PlainJson,
}

/// Parses `Content-Type` and ignores its parameters.
fn content_type(parts: &Parts) -> Option<ContentType> {
    let text = parts.headers.get(CONTENT_TYPE)?.to_str().ok()?;
    let media_type = text.split(';').next().unwrap_or(text).trim();
    let served = Encoding::ALL.map(|encoding| (encoding.media_type(), ContentType::Served(encoding)));
    let mut known = served.into_iter().chain([(PLAIN_JSON, ContentType::PlainJson)]);
    known.find(|(name, _)| media_type.eq_ignore_ascii_case(name)).map(|(_, content_type)| content_type)
}

/// Whether a body is a well-formed object or list.
fn is_well_formed_request(body: &Encoded) -> bool {
    let begins = match body.encoding {
        Encoding::Json => {
            let first = body.bytes.iter().find(|byte| !byte.is_ascii_whitespace());
            matches!(first, Some(b'{' | b'['))
        }
        Encoding::Cbor => cbor::begins_list_or_map(&body.bytes),
    };
    begins && model::is_well_formed(body)
}
