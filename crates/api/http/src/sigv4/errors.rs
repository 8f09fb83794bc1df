//! Signature errors, with AWS's messages where they are known.

use crate::text::shortened;
use anabranch_service::{ApiError, ErrorCode};
use std::borrow::Cow;

/// The signature does not match. Every cause gets the same message, so that probing reveals nothing. Source: AWS
/// Signature Version 4, troubleshooting.
pub(super) fn mismatch() -> ApiError {
    invalid(
        "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access \
         Key and signing method. Consult the service documentation for details.",
    )
}

/// The signature, its date or its scope is wrong.
pub(super) fn invalid(message: impl Into<Cow<'static, str>>) -> ApiError {
    with_bounded_message(ErrorCode::InvalidSignature, message.into())
}

/// A part of the signature is missing or malformed.
pub(super) fn incomplete(message: impl Into<Cow<'static, str>>) -> ApiError {
    with_bounded_message(ErrorCode::IncompleteSignature, message.into())
}

/// A formatted message can repeat client text as long as the whole head, so it is shortened.
fn with_bounded_message(code: ErrorCode, message: Cow<'static, str>) -> ApiError {
    match message {
        Cow::Borrowed(text) => ApiError::new(code, text),
        Cow::Owned(text) => ApiError::new(code, shortened(&text).into_owned()),
    }
}

/// The request carries no signature.
pub(super) fn missing() -> ApiError {
    ApiError::new(ErrorCode::MissingAuthenticationToken, "Missing Authentication Token")
}

/// The access key or session token is unknown.
pub(super) fn unrecognized() -> ApiError {
    ApiError::new(ErrorCode::UnrecognizedClient, "The security token included in the request is invalid.")
}
