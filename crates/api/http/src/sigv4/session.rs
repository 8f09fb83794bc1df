//! Finds the secret of a temporary access key.

use super::query::Query;
use super::{Credentials, SecretKey, errors};
use anabranch_service::{ApiError, Session, expired_token};
use anabranch_types::Timestamp;
use http::HeaderValue;
use http::request::Parts;
use std::sync::Arc;

pub(super) const TOKEN_HEADER: &str = "x-amz-security-token";
pub(super) const TOKEN_PARAMETER: &str = "X-Amz-Security-Token";

/// # Errors
/// UnrecognizedClient unless the request has exactly one token, which belongs to `access_key`. ExpiredToken.
pub(super) fn open(
    credentials: &dyn Credentials,
    access_key: &str,
    parts: &Parts,
    query: &Query,
    now: Timestamp,
) -> Result<(SecretKey, Arc<Session>), ApiError> {
    let in_headers = parts.headers.get_all(TOKEN_HEADER).into_iter().map(HeaderValue::as_bytes);
    let mut tokens = in_headers.chain(query.all(TOKEN_PARAMETER));
    let (Some(token), None) = (tokens.next(), tokens.next()) else { return Err(errors::unrecognized()) };
    let (secret, session) = credentials.session(access_key, token).ok_or_else(errors::unrecognized)?;
    if now < session.expires { Ok((secret, Arc::new(session))) } else { Err(expired_token()) }
}
