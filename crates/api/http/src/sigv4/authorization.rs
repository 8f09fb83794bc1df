//! Parses a signature from the `Authorization` header or the query. Checks only its form.

use super::errors;
use super::query::Query;
use crate::dates;
use anabranch_service::ApiError;
use anabranch_types::Timestamp;
use http::header::{AUTHORIZATION, DATE};
use http::request::Parts;
use std::borrow::Cow;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The longest validity of a presigned request. Source: AWS SigV4, query string.
const EXPIRES_SECONDS_MAX: u64 = 604_800;

/// Where the signature was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Location {
    Header {
        /// `x-amz-date` or `date`.
        date_header: &'static str,
    },
    /// In the query string (presigned).
    Query {
        /// `X-Amz-Expires`, where given.
        expires_seconds: Option<u64>,
    },
}

/// A complete but unverified signature.
#[derive(Debug)]
pub(super) struct Authorization {
    pub(super) location: Location,
    pub(super) credential: String,
    /// Names as given, separated by `;`.
    pub(super) signed_headers: String,
    pub(super) signature: String,
    pub(super) date: Timestamp,
}

impl Authorization {
    /// Parses the signature of a request.
    ///
    /// # Errors
    /// MissingAuthenticationToken if there is none, InvalidSignature if there are two, and IncompleteSignature if a
    /// part is missing or malformed.
    pub(super) fn read(parts: &Parts, query: &Query) -> Result<Self, ApiError> {
        let presigned = query.has("X-Amz-Algorithm");
        match (header(parts, AUTHORIZATION.as_str())?, presigned) {
            (Some(_), true) => Err(errors::invalid(
                "Found both 'X-Amz-Algorithm' as a query-string param and 'Authorization' as HTTP header.",
            )),
            (None, false) => Err(errors::missing()),
            (Some(text), false) => Self::read_header(parts, &text),
            (None, true) => Self::read_query(query),
        }
    }

    /// The error messages are recorded from AWS.
    fn read_header(parts: &Parts, text: &str) -> Result<Self, ApiError> {
        let (algorithm, rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
        let find = |name| header_field(rest, name);
        let credential = find("Credential");
        let signature = find("Signature");
        let signed = find("SignedHeaders");
        let dated = match header(parts, "x-amz-date")? {
            Some(date) => Some((date, "x-amz-date")),
            None => header(parts, DATE.as_str())?.map(|date| (date, "date")),
        };
        let (Some(credential), Some(signature), Some(signed_headers), Some((date, date_header))) =
            (credential, signature, signed, &dated)
        else {
            let parts = [("Credential", credential), ("Signature", signature), ("SignedHeaders", signed)];
            let mut message = String::new();
            for (name, _) in parts.iter().filter(|(_, part)| part.is_none()) {
                message += &format!("Authorization header requires '{name}' parameter. ");
            }
            if dated.is_none() {
                message += "Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. ";
            }
            // AWS repeats the header. That of another scheme, such as Basic, holds a password.
            if algorithm.starts_with("AWS4") {
                message += &format!("Authorization={text}");
            }
            return Err(errors::incomplete(message.trim_end().to_owned()));
        };
        check_algorithm(algorithm)?;
        Ok(Authorization {
            location: Location::Header { date_header },
            credential: credential.to_owned(),
            signed_headers: signed_headers.to_owned(),
            signature: signature.to_owned(),
            date: read_date(date)?,
        })
    }

    fn read_query(query: &Query) -> Result<Self, ApiError> {
        const REQUIRED: [&str; 5] =
            ["X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Signature", "X-Amz-SignedHeaders", "X-Amz-Date"];
        let mut found = Vec::with_capacity(REQUIRED.len());
        let mut message = String::new();
        for name in REQUIRED {
            match parameter(query, name)? {
                Some(value) => found.push(value),
                None => message += &format!("AWS query-string parameters must include '{name}'. "),
            }
        }
        let Ok([algorithm, credential, signature, signed_headers, date]) = <[String; 5]>::try_from(found) else {
            return Err(errors::incomplete(message + "Re-examine the query-string parameters."));
        };
        check_algorithm(&algorithm)?;
        let expires_seconds = parameter(query, "X-Amz-Expires")?.map(|text| read_expires(&text)).transpose()?;
        let date = read_date(&date)?;
        Ok(Authorization { location: Location::Query { expires_seconds }, credential, signed_headers, signature, date })
    }
}

/// The unverified service name in a request's credential scope, if there is one.
pub(crate) fn signing_name(parts: &Parts) -> Option<Cow<'_, str>> {
    credential_part(parts, 3)
}

/// One of the slash-separated parts of the signature's credential, unverified. The first is the access key.
pub(super) fn credential_part(parts: &Parts, index: usize) -> Option<Cow<'_, str>> {
    if let Some(header) = parts.headers.get(AUTHORIZATION) {
        return header_field(header.to_str().ok()?, "Credential")?.split('/').nth(index).map(Cow::Borrowed);
    }
    let credential = parameter(&Query::read(parts.uri.query()?), "X-Amz-Credential").ok()??;
    credential.split('/').nth(index).map(|part| Cow::Owned(part.to_owned()))
}

/// The first non-empty value of `name=value` in an `Authorization` header.
fn header_field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.split([',', ' ']).filter_map(|piece| piece.split_once('='));
    pairs.find(|(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
}

fn check_algorithm(algorithm: &str) -> Result<(), ApiError> {
    if algorithm == ALGORITHM {
        return Ok(());
    }
    Err(errors::incomplete(format!("Unsupported AWS 'algorithm': '{algorithm}'.")))
}

fn read_expires(text: &str) -> Result<u64, ApiError> {
    let seconds = text.parse().ok().filter(|seconds| (1..=EXPIRES_SECONDS_MAX).contains(seconds));
    seconds.ok_or_else(|| {
        errors::invalid(format!("X-Amz-Expires must be a number of seconds from 1 to {EXPIRES_SECONDS_MAX}."))
    })
}

fn read_date(text: &str) -> Result<Timestamp, ApiError> {
    dates::parse_basic(text).or_else(|| dates::parse_http(text)).ok_or_else(|| {
        errors::incomplete(format!(
            "Date must be in ISO-8601 'basic format'. Got '{text}'. See http://en.wikipedia.org/wiki/ISO_8601"
        ))
    })
}

/// Rejects a repeated header, because a proxy and this server might read different values.
fn header<'a>(parts: &'a Parts, name: &str) -> Result<Option<Cow<'a, str>>, ApiError> {
    let mut values = parts.headers.get_all(name).iter();
    let first = values.next().map(|value| String::from_utf8_lossy(value.as_bytes()));
    match values.next() {
        Some(_) => Err(errors::invalid(format!("Found more than one '{name}' as HTTP header."))),
        None => Ok(first),
    }
}

/// Rejects a repeated parameter, and treats an empty one as absent.
fn parameter(query: &Query, name: &str) -> Result<Option<String>, ApiError> {
    let mut values = query.all(name);
    let first = values.next().map(|value| String::from_utf8_lossy(value).into_owned());
    match values.next() {
        Some(_) => Err(errors::invalid(format!("Found more than one '{name}' as a query-string param."))),
        None => Ok(first.filter(|value| !value.is_empty())),
    }
}
