//! Verifies AWS Signature Version 4, in the header and in the presigned form.
//!
//! Pure: the caller passes `now` and the body's hash. Says who signed, not what they may do.

mod authorization;
mod canonical;
mod credentials;
mod errors;
mod keys;
mod query;
mod scope;
mod sign;
#[cfg(test)]
mod tests;

pub(crate) use authorization::signing_name;
pub use credentials::{Credentials, SecretKey, Verification};
pub use sign::{Post, RequestSigner, SignedHeaders};

use crate::dates::format_basic;
use anabranch_api::{ApiError, AuthMethod};
use anabranch_types::{Region, Timestamp};
use authorization::{Authorization, Location};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use http::request::Parts;
use keys::SigningKeys;
use query::Query;
use scope::Scope;
use std::time::Duration;

/// How far a request's date may be from ours, both ways. Source: AWS Signature Version 4.
const SKEW_MAX: Duration = Duration::from_secs(300);

/// The service name that gRPC calls and admin requests are signed for.
pub(crate) const OWN_SIGNING_NAME: &str = "kinesis";

/// Stands for the hash of a body that is not signed. Source: AWS Signature Version 4.
const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// The SHA-256 of a request's body.
pub(crate) type BodyHash = [u8; 32];

/// What a signature says about the body.
#[derive(Debug, Clone, Copy)]
enum PayloadHash<'a> {
    /// Its hash, as received.
    Hashed(&'a BodyHash),
    /// Nothing, and it has to say so.
    Unsigned,
}

impl PayloadHash<'_> {
    /// What stands for the body in the canonical request, if the request declares the same.
    fn check_declared(self, parts: &Parts) -> Result<String, ApiError> {
        let mut declared = parts.headers.get_all("x-amz-content-sha256").iter();
        match self {
            PayloadHash::Hashed(hash) => {
                let hash = hex(hash);
                // Also refuses UNSIGNED-PAYLOAD and the streaming forms.
                if declared.any(|value| value.as_bytes() != hash.as_bytes()) {
                    return Err(errors::invalid("The value of 'x-amz-content-sha256' is not the SHA-256 of the body."));
                }
                Ok(hash)
            }
            PayloadHash::Unsigned => {
                let is_declared = declared.next().is_some_and(|value| value.as_bytes() == UNSIGNED_PAYLOAD.as_bytes());
                if !is_declared || declared.next().is_some() {
                    return Err(errors::invalid("The value of 'x-amz-content-sha256' must be UNSIGNED-PAYLOAD."));
                }
                Ok(UNSIGNED_PAYLOAD.to_owned())
            }
        }
    }
}

/// What a request's head says of its signature. All is right that can be judged without the body.
pub(crate) struct Claim {
    query: Query,
    authorization: Authorization,
    scope: Scope,
    /// What the signature has to be made with; none where any credentials pass.
    secret: Option<SecretKey>,
}

/// Who signed a request, and for which region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signer {
    /// The access key id.
    pub access_key: String,
    /// The region of the signature's scope.
    pub region: Region,
}

/// Checks signatures as far as [`Verification`] says.
pub struct Verifier {
    verification: Verification,
    /// The only region served, where one is configured.
    region: Option<Region>,
    keys: SigningKeys,
}

impl Verifier {
    /// A verifier; `region`, where given, is the only one that signatures may be scoped to.
    pub fn new(verification: Verification, region: Option<Region>) -> Self {
        Verifier { verification, region, keys: SigningKeys::default() }
    }

    /// Whether any credentials pass, so that none need to be asked for.
    pub fn accepts_anyone(&self) -> bool {
        matches!(self.verification, Verification::FormOnly)
    }

    /// What it proves that somebody has signed.
    pub fn auth_method(&self) -> AuthMethod {
        match self.verification {
            Verification::FormOnly => AuthMethod::Anonymous,
            Verification::Full(_) => AuthMethod::Signature,
        }
    }

    /// Whether [`Verifier::verify_claim`] looks at the body's hash.
    pub(crate) fn needs_body_hash(&self) -> bool {
        matches!(self.verification, Verification::Full(_))
    }

    /// Whether who has signed may make the calls of operators.
    pub(crate) fn is_operator(&self, signer: &Signer) -> bool {
        match &self.verification {
            Verification::FormOnly => true,
            Verification::Full(credentials) => credentials.is_operator(&signer.access_key),
        }
    }

    /// Says who signed a call whose body is not signed, because it is a stream: its
    /// `x-amz-content-sha256` is `UNSIGNED-PAYLOAD`.
    ///
    /// # Errors
    /// MissingAuthenticationToken, IncompleteSignature, InvalidSignature or UnrecognizedClient.
    pub fn verify_unsigned_payload(&self, parts: &Parts, now: Timestamp) -> Result<Signer, ApiError> {
        self.verify_payload(parts, self.check_head(parts, OWN_SIGNING_NAME, now)?, PayloadHash::Unsigned)
    }

    /// Reads the signature, before the body is here: who has none, or an access key that nobody knows, is told.
    ///
    /// # Errors
    /// MissingAuthenticationToken, IncompleteSignature, InvalidSignature or UnrecognizedClient.
    pub(crate) fn check_head(&self, parts: &Parts, service: &'static str, now: Timestamp) -> Result<Claim, ApiError> {
        let query = Query::read(parts.uri.query().unwrap_or(""));
        let authorization = Authorization::read(parts, &query)?;
        let date = format_basic(authorization.date);
        let scope = Scope::read(&authorization.credential, &date, self.region.as_ref(), service)?;
        check_date(&authorization, now)?;
        let Verification::Full(credentials) = &self.verification else {
            return Ok(Claim { query, authorization, scope, secret: None });
        };
        check_signed_headers(parts, &authorization)?;
        let secret = credentials.secret(&scope.access_key).ok_or_else(errors::unrecognized)?;
        // Configured keys are long-lived; a session token can only belong to another service's keys.
        if parts.headers.contains_key("x-amz-security-token") || query.has("X-Amz-Security-Token") {
            return Err(errors::unrecognized());
        }
        Ok(Claim { query, authorization, scope, secret: Some(secret) })
    }

    /// Says who signed the request, now that its body is here.
    ///
    /// # Errors
    /// InvalidSignature.
    pub(crate) fn verify_claim(&self, parts: &Parts, claim: Claim, body_hash: &BodyHash) -> Result<Signer, ApiError> {
        self.verify_payload(parts, claim, PayloadHash::Hashed(body_hash))
    }

    fn verify_payload(&self, parts: &Parts, claim: Claim, payload: PayloadHash<'_>) -> Result<Signer, ApiError> {
        if let Some(secret) = &claim.secret {
            self.check_signature(parts, &claim, secret, payload)?;
        }
        Ok(Signer { access_key: claim.scope.access_key, region: claim.scope.region })
    }

    fn check_signature(
        &self,
        parts: &Parts,
        Claim { query, authorization, scope, .. }: &Claim,
        secret: &SecretKey,
        payload: PayloadHash<'_>,
    ) -> Result<(), ApiError> {
        let body_hash = payload.check_declared(parts)?;
        let canonical = canonical::canonical_request(parts, query, &authorization.signed_headers, &body_hash);
        let to_sign = string_to_sign(authorization.date, scope, &canonical.ok_or_else(errors::mismatch)?);
        let signature = read_hex(&authorization.signature).ok_or_else(errors::mismatch)?;
        let key = self.keys.get(secret, scope);
        hmac::verify(&key, to_sign.as_bytes(), &signature).map_err(|_| errors::mismatch())?;
        self.keys.insert(secret, scope, key);
        Ok(())
    }
}

fn string_to_sign(date: Timestamp, scope: &Scope, canonical: &[u8]) -> String {
    let hash = hex(digest(&SHA256, canonical).as_ref());
    format!("AWS4-HMAC-SHA256\n{}\n{}\n{hash}", format_basic(date), scope.text())
}

/// A date may be off by [`SKEW_MAX`]; a presigned request with an expiry may be that much older.
fn check_date(authorization: &Authorization, now: Timestamp) -> Result<(), ApiError> {
    let date = authorization.date;
    let (age_max, age_text) = match authorization.location {
        Location::Query { expires_seconds: Some(seconds) } => (Duration::from_secs(seconds), format!("{seconds} s")),
        Location::Header { .. } | Location::Query { expires_seconds: None } => (SKEW_MAX, "5 min".to_owned()),
    };
    let (written, node) = (format_basic(date), format_basic(now));
    // Dates hold whole seconds, so the node's milliseconds are no part of the age.
    if date.plus(age_max).as_secs() < now.as_secs() {
        let oldest = format_basic(now.minus(age_max));
        return Err(errors::invalid(format!(
            "Signature expired: {written} is now earlier than {oldest} ({node} - {age_text}.)"
        )));
    }
    if date > now.plus(SKEW_MAX) {
        let newest = format_basic(now.plus(SKEW_MAX));
        return Err(errors::invalid(format!(
            "Signature not yet current: {written} is still later than {newest} ({node} + 5 min.)"
        )));
    }
    Ok(())
}

/// What decides the meaning of a request must be signed: the host, its date and every `x-amz-` header.
/// Not the content type, which the SDKs for PHP and for JavaScript up to version 2 leave out.
fn check_signed_headers(parts: &Parts, authorization: &Authorization) -> Result<(), ApiError> {
    let is_signed = |name: &str| authorization.signed_headers.split(';').any(|signed| signed == name);
    let must =
        |name: &str| Err(errors::invalid(format!("'{name}' must be a 'SignedHeader' in the AWS Authorization.")));
    if !is_signed("host") && !is_signed(":authority") {
        return Err(errors::invalid("'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization."));
    }
    if let Location::Header { date_header } = authorization.location
        && !is_signed(date_header)
    {
        return must(date_header);
    }
    let unsigned = parts.headers.keys().find(|name| name.as_str().starts_with("x-amz-") && !is_signed(name.as_str()));
    unsigned.map_or(Ok(()), |name| must(name.as_str()))
}

fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digits = bytes.iter().flat_map(|byte| [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    digits.map(char::from).collect()
}

/// Reads the 64 lower-case digits of a signature.
fn read_hex(text: &str) -> Option<[u8; 32]> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    let digits: &[u8; 64] = text.as_bytes().try_into().ok()?;
    let mut bytes = [0; 32];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
        *byte = digit(pair[0])? << 4 | digit(pair[1])?;
    }
    Some(bytes)
}
