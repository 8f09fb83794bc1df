//! Session tokens. A token holds its claims and their HMAC, and the secret key is a second HMAC of them.
//!
//! The claims are followed by [`Session::source`]. Older builds ignore it, and their own tokens lack it.

use anabranch_policy::{InvalidPolicy, Policy, Session, is_role_name, parse_role_arn};
use anabranch_service::{AssumeError, AssumeRole, Grant};
use anabranch_sigv4::hex;
use anabranch_types::{AccountId, Timestamp};
use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use base64_simd::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

/// Source of these limits: AWS STS API reference.
pub const SESSION_SECONDS_DEFAULT: u32 = 3600;
pub const SESSION_SECONDS_MAX: u32 = 43_200;
const POLICY_BYTES_MAX: usize = 2048;
const EXTERNAL_ID_BYTES_MAX: usize = 1224;

const TAG_BYTES: usize = 32;

/// The encoded form of a [`Session`]. Another layout needs other labels in [`SessionKey::new`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Claims {
    pub role: String,
    pub name: String,
    pub subject: String,
    pub provider: Option<String>,
    pub issued: Timestamp,
    pub expires: Timestamp,
    pub policy: Option<String>,
}

impl Claims {
    /// Checks the form of a request. Returns the role's account, and claims without a subject or a lifetime.
    pub fn requested(request: &AssumeRole<'_>) -> Result<(AccountId, Self), AssumeError> {
        let invalid = |message: &str| Err(AssumeError::InvalidParameter(message.to_owned()));
        let Some((account, role)) = parse_role_arn(request.role_arn) else {
            return invalid("RoleArn must have the form arn:aws:iam::ACCOUNT:role/NAME.");
        };
        if !is_role_name(request.session_name) {
            return invalid("RoleSessionName must be 1 to 64 characters of [A-Za-z0-9_+=,.@-].");
        }
        if request.policy.is_some_and(|policy| policy.len() > POLICY_BYTES_MAX) {
            return invalid(&format!("Policy must have at most {POLICY_BYTES_MAX} bytes."));
        }
        if request.external_id.is_some_and(|id| id.len() > EXTERNAL_ID_BYTES_MAX) {
            return invalid(&format!("ExternalId must have at most {EXTERNAL_ID_BYTES_MAX} bytes."));
        }
        let name = request.session_name.to_owned();
        let policy = request.policy.map(str::to_owned);
        Ok((account, Claims { role: role.to_owned(), name, policy, issued: request.now, ..Claims::default() }))
    }

    /// Sets the expiry, in the whole seconds that the response reports.
    pub fn set_lifetime(&mut self, seconds: Option<u32>, seconds_max: u32) -> Result<(), AssumeError> {
        let seconds = seconds.unwrap_or(SESSION_SECONDS_DEFAULT.min(seconds_max));
        if seconds > seconds_max {
            let message = format!("DurationSeconds is {seconds}, but the role allows at most {seconds_max}.");
            return Err(AssumeError::InvalidParameter(message));
        }
        self.expires = Timestamp::from_millis((self.issued.as_secs() + u64::from(seconds)) * 1000);
        Ok(())
    }

    fn into_session(self, source: u128) -> Result<Session, InvalidPolicy> {
        let Claims { role, name, subject, provider, issued, expires, policy } = self;
        let policy = policy.as_deref().map(Policy::parse_identity).transpose()?;
        Ok(Session { role, name, subject, provider, issued, expires, policy, is_operator: false, source })
    }
}

/// Signs and verifies session tokens. Its `Debug` output has no key material.
#[derive(Debug)]
pub struct SessionKey {
    for_tags: Key,
    for_secrets: Key,
    for_sources: Key,
}

impl SessionKey {
    pub fn new(secret: &str) -> Self {
        let root = Key::new(HMAC_SHA256, secret.as_bytes());
        let derive = |label: &str| Key::new(HMAC_SHA256, hmac::sign(&root, label.as_bytes()).as_ref());
        SessionKey {
            for_tags: derive("anabranch session tag 1"),
            for_secrets: derive("anabranch session secret 1"),
            for_sources: derive("anabranch session source 1"),
        }
    }

    /// The source of the sessions that an access key creates. It is keyed, because a token's holder can read it.
    pub(crate) fn source_of(&self, access_key: &str, secret: &[u8]) -> u128 {
        let tag = hmac::sign(&self.for_sources, &[access_key.as_bytes(), b"/", secret].concat());
        u128::from_be_bytes(*tag.as_ref().first_chunk().expect("a tag has 32 bytes"))
    }

    /// The source of the sessions that depend on no access key.
    pub(crate) fn keyless_source(&self) -> u128 {
        self.source_of("", b"")
    }

    pub(crate) fn issue(&self, claims: Claims, source: u128) -> Result<Grant, AssumeError> {
        let mut payload = postcard::to_vec(&claims).expect("strings and numbers always serialize");
        payload.extend(source.to_be_bytes());
        let signed = hmac::sign(&self.for_tags, &payload);
        let tag: &[u8] = signed.as_ref();
        Ok(Grant {
            access_key: access_key_of(tag),
            secret_key: self.secret_of(tag),
            token: URL_SAFE_NO_PAD.encode_to_string([payload.as_slice(), tag].concat()),
            session: claims.into_session(source).map_err(|error| AssumeError::InvalidPolicy(error.to_string()))?,
            web_identity: None,
        })
    }

    /// Returns the secret key and the session, if this key issued `token` with `access_key`.
    pub(crate) fn open(&self, access_key: &str, token: &[u8]) -> Option<(String, Session)> {
        let bytes = URL_SAFE_NO_PAD.decode_to_vec(token).ok()?;
        let (payload, tag) = bytes.split_last_chunk::<TAG_BYTES>()?;
        if access_key != access_key_of(tag) || hmac::verify(&self.for_tags, payload, tag).is_err() {
            return None;
        }
        let (claims, rest) = postcard::take_from_bytes::<Claims>(payload).ok()?;
        let source = rest.first_chunk().map_or_else(|| self.keyless_source(), |bytes| u128::from_be_bytes(*bytes));
        Some((self.secret_of(tag), claims.into_session(source).ok()?))
    }

    fn secret_of(&self, tag: &[u8]) -> String {
        hex(hmac::sign(&self.for_secrets, tag).as_ref())
    }
}

/// An access key with the prefix and the length of AWS's temporary keys.
pub(crate) fn access_key_of(hash: &[u8]) -> String {
    format!("ASIA{}", hex(&hash[..8]).to_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_with_and_without_a_source_open_in_both_kinds_of_build() {
        let key = SessionKey::new("one");
        let claims = Claims { role: "reader".to_owned(), ..Claims::default() };
        let new = URL_SAFE_NO_PAD.decode_to_vec(key.issue(claims.clone(), 7).unwrap().token).unwrap();
        assert_eq!(postcard::from_bytes::<Claims>(&new[..new.len() - TAG_BYTES]).unwrap(), claims);

        let payload = postcard::to_vec(&claims).unwrap();
        let tag = hmac::sign(&key.for_tags, &payload);
        let old = URL_SAFE_NO_PAD.encode_to_string([&payload, tag.as_ref()].concat());
        let (_, session) = key.open(&access_key_of(tag.as_ref()), old.as_bytes()).unwrap();
        assert_eq!(session.source, key.keyless_source());
    }
}
