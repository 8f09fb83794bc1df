//! Verifies AWS Signature Version 4, in the header form and the presigned form.
//!
//! The caller passes the time and the body's hash. This module authenticates but does not authorize.

mod authorization;
mod basic;
mod canonical;
mod credentials;
mod errors;
mod keys;
mod query;
mod scope;
mod session;
#[cfg(test)]
mod tests;

pub(crate) use authorization::signing_name;
pub use credentials::{Credentials, SecretKey, Verification};

use crate::dates::format_basic;
use anabranch_service::{ApiError, AuthMethod, Origin, Principal, Session, audit, user_name};
use anabranch_sigv4::hex;
use anabranch_types::{Region, RequestId, Timestamp};
use authorization::{Authorization, Location};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use http::request::Parts;
use keys::SigningKeys;
use query::Query;
use scope::Scope;
use std::sync::Arc;
use std::time::Duration;

/// The allowed clock skew in either direction. Source: AWS Signature Version 4.
const SKEW_MAX: Duration = Duration::from_secs(300);

/// The service name that gRPC calls and admin requests are signed for.
pub(crate) const OWN_SIGNING_NAME: &str = "kinesis";

/// Replaces the hash of an unsigned body. Source: AWS Signature Version 4.
const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// The SHA-256 of a request's body.
pub(crate) type BodyHash = [u8; 32];

/// How a signature covers the body.
#[derive(Debug, Clone, Copy)]
enum PayloadHash<'a> {
    /// By the hash of the body as received.
    Hashed(&'a BodyHash),
    /// Not at all. The request must declare that.
    Unsigned,
}

impl PayloadHash<'_> {
    /// Returns the payload hash for the canonical request, unless `x-amz-content-sha256` contradicts it.
    fn check_declared(self, parts: &Parts) -> Result<String, ApiError> {
        let mut declared = parts.headers.get_all("x-amz-content-sha256").iter();
        match self {
            PayloadHash::Hashed(hash) => {
                let hash = hex(hash);
                // This also rejects UNSIGNED-PAYLOAD and the streaming forms.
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

/// A signature that has passed all checks that need no body.
pub(crate) struct Claim {
    query: Query,
    authorization: Authorization,
    scope: Scope,
    /// The secret of the access key. `None` if any credentials are accepted.
    secret: Option<SecretKey>,
    session: Option<Arc<Session>>,
}

impl Claim {
    /// The user or role that has the access key. `None` if any credentials are accepted.
    pub(crate) fn user(&self) -> Option<Arc<str>> {
        let secret = self.secret.as_ref()?;
        Some(user_name(&self.scope.access_key, Some(secret), self.session.as_deref()))
    }
}

/// The authenticated signer of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signer {
    pub access_key: String,
    /// The region of the signature's scope.
    pub region: Region,
    /// Set if the access key is temporary.
    pub session: Option<Arc<Session>>,
    /// `None` if any credentials are accepted.
    key: Option<SecretKey>,
}

impl Signer {
    /// The caller, and the region of its signature.
    pub fn into_caller(self, origin: Origin) -> (Principal, Region) {
        let Signer { access_key, region, session, key } = self;
        let auth_method = if key.is_some() { AuthMethod::Signature } else { AuthMethod::Anonymous };
        (Principal { access_key: access_key.into(), auth_method, origin, session, key }, region)
    }
}

/// Checks signatures as strictly as its [`Verification`] specifies.
pub struct Verifier {
    verification: Verification,
    /// The only accepted region, if one is configured.
    region: Option<Region>,
    keys: SigningKeys,
}

impl Verifier {
    /// Creates a verifier. If `region` is given, signatures must be scoped to it.
    pub fn new(verification: Verification, region: Option<Region>) -> Self {
        Verifier { verification, region, keys: SigningKeys::default() }
    }

    /// Whether any credentials are accepted.
    pub fn accepts_anyone(&self) -> bool {
        matches!(self.verification, Verification::FormOnly)
    }

    /// How a caller with an accepted signature counts as authenticated.
    pub fn auth_method(&self) -> AuthMethod {
        match self.verification {
            Verification::FormOnly => AuthMethod::Anonymous,
            Verification::Full(_) => AuthMethod::Signature,
        }
    }

    /// Whether [`Verifier::verify_claim`] uses the body's hash.
    pub(crate) fn needs_body_hash(&self) -> bool {
        matches!(self.verification, Verification::Full(_))
    }

    /// Whether `caller` may call admin routes. Its credentials may have been revoked while the body was arriving.
    pub(crate) fn is_operator(&self, caller: &Principal, parts: &Parts) -> bool {
        let Verification::Full(credentials) = &self.verification else { return true };
        let access_key = &*caller.access_key;
        let Some(session) = &caller.session else {
            return credentials.secret(access_key) == caller.key && credentials.is_operator(access_key);
        };
        let query = Query::read(parts.uri.query().unwrap_or(""));
        session::open(&**credentials, access_key, parts, &query, session.issued).is_ok_and(|(_, now)| now.is_operator)
    }

    /// Writes a request that was not authenticated to the audit log. `code` is its error code.
    pub fn audit_rejection(&self, parts: &Parts, id: RequestId, origin: Origin, action: &str, code: &str) {
        let known_key = authorization::credential_part(parts, 0).filter(|access_key| match &self.verification {
            Verification::FormOnly => false,
            Verification::Full(credentials) => credentials.secret(access_key).is_some(),
        });
        audit::unauthenticated(id, origin, known_key.map(String::from), action, code);
    }

    /// Authenticates a request without a body, by its signature for any region or by its Basic credentials. Returns
    /// whether its caller may list the streams.
    pub(crate) fn may_list_streams(&self, parts: &Parts, origin: Origin, now: Timestamp) -> Result<bool, ApiError> {
        let Verification::Full(credentials) = &self.verification else { return Ok(true) };
        let (caller, region) = if let Some(caller) = self.verify_basic(parts, origin, now)? {
            (caller, Region::parse("us-east-1").expect("a valid region"))
        } else {
            let empty: BodyHash = digest(&SHA256, b"").as_ref().try_into().expect("SHA-256 has 32 bytes");
            let claim = self.check_head_in(None, parts, OWN_SIGNING_NAME, now)?;
            self.verify_claim(parts, claim, &empty)?.into_caller(origin)
        };
        Ok(credentials.may_list_streams(&caller, self.region.as_ref().unwrap_or(&region), now))
    }

    /// Authenticates a streaming call by its head. Its `x-amz-content-sha256` must be `UNSIGNED-PAYLOAD`.
    ///
    /// # Errors
    /// MissingAuthenticationToken, IncompleteSignature, InvalidSignature or UnrecognizedClient.
    pub fn verify_unsigned_payload(&self, parts: &Parts, now: Timestamp) -> Result<Signer, ApiError> {
        self.verify_payload(parts, self.check_head(parts, OWN_SIGNING_NAME, now)?, PayloadHash::Unsigned)
    }

    /// Runs the checks that need no body: form, scope, date, signed headers and access key.
    ///
    /// # Errors
    /// MissingAuthenticationToken, IncompleteSignature, InvalidSignature or UnrecognizedClient.
    pub(crate) fn check_head(&self, parts: &Parts, service: &'static str, now: Timestamp) -> Result<Claim, ApiError> {
        self.check_head_in(self.region.as_ref(), parts, service, now)
    }

    /// As [`Verifier::check_head`], but accepts the given `region` instead of the configured one. `None` accepts all.
    pub(crate) fn check_head_in(
        &self,
        region: Option<&Region>,
        parts: &Parts,
        service: &'static str,
        now: Timestamp,
    ) -> Result<Claim, ApiError> {
        let query = Query::read(parts.uri.query().unwrap_or(""));
        let authorization = Authorization::read(parts, &query)?;
        let date = format_basic(authorization.date);
        let scope = Scope::read(&authorization.credential, &date, region, service)?;
        let Verification::Full(credentials) = &self.verification else {
            return Ok(Claim { query, authorization, scope, secret: None, session: None });
        };
        check_date(&authorization, now)?;
        check_signed_headers(parts, &authorization)?;
        if parts.headers.contains_key(session::TOKEN_HEADER) || query.has(session::TOKEN_PARAMETER) {
            let (secret, session) = session::open(&**credentials, &scope.access_key, parts, &query, now)?;
            return Ok(Claim { query, authorization, scope, secret: Some(secret), session: Some(session) });
        }
        let secret = credentials.secret(&scope.access_key).ok_or_else(errors::unrecognized)?;
        Ok(Claim { query, authorization, scope, secret: Some(secret), session: None })
    }

    /// Verifies the signature itself, once the body has arrived.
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
        Ok(Signer {
            access_key: claim.scope.access_key,
            region: claim.scope.region,
            session: claim.session,
            key: claim.secret,
        })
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

/// The date may be off by [`SKEW_MAX`]. A presigned request with an expiry may be as old as that expiry.
fn check_date(authorization: &Authorization, now: Timestamp) -> Result<(), ApiError> {
    let date = authorization.date;
    let expires_seconds = match authorization.location {
        Location::Query { expires_seconds } => expires_seconds,
        Location::Header { .. } => None,
    };
    let age_max = expires_seconds.map_or(SKEW_MAX, Duration::from_secs);
    // Dates have whole seconds, so the node's milliseconds must not count towards the age.
    if date.plus(age_max).as_secs() < now.as_secs() {
        let [written, node, oldest] = [date, now, now.minus(age_max)].map(format_basic);
        let age_text = expires_seconds.map_or_else(|| "5 min".to_owned(), |seconds| format!("{seconds} s"));
        return Err(errors::invalid(format!(
            "Signature expired: {written} is now earlier than {oldest} ({node} - {age_text}.)"
        )));
    }
    if date > now.plus(SKEW_MAX) {
        let [written, node, newest] = [date, now, now.plus(SKEW_MAX)].map(format_basic);
        return Err(errors::invalid(format!(
            "Signature not yet current: {written} is still later than {newest} ({node} + 5 min.)"
        )));
    }
    Ok(())
}

/// The host, the date and every `x-amz-` header determine what a request means, so they must be signed. The content
/// type need not be, because the SDKs for PHP and for JavaScript v2 do not sign it.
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

/// Parses the 64 lower-case hex digits of a signature.
fn read_hex(text: &str) -> Option<[u8; 32]> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    let digits: &[u8; 64] = text.as_bytes().try_into().ok()?;
    let mut bytes = [0; 32];
    for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = digit(pair[0])? << 4 | digit(pair[1])?;
    }
    Some(bytes)
}
