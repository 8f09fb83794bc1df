//! HTTP Basic credentials: an access key and its secret key, for gRPC clients that cannot sign. Source: RFC 7617.

use super::query::Query;
use super::{Verification, Verifier, session};
use anabranch_service::{ApiError, ErrorCode, Origin, Principal};
use anabranch_types::Timestamp;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use http::header::AUTHORIZATION;
use http::request::Parts;

const PLAINTEXT: &str = "Basic credentials are accepted only over TLS. Connect to the TLS port, or sign the call. \
                         This call sent its secret key unencrypted.";
const MALFORMED: &str = "The authorization must be 'Basic', a space, and the base64 of ACCESS_KEY:SECRET_KEY.";
const WRONG: &str = "The access key or the secret key is wrong.";

impl Verifier {
    /// Checks `authorization: Basic` and returns the caller. Returns `None` for a request without that scheme.
    ///
    /// # Errors
    /// IncompleteSignature without TLS or for a malformed value. UnrecognizedClient if either key is wrong.
    /// ExpiredToken if the session has expired.
    pub fn verify_basic(&self, parts: &Parts, origin: Origin, now: Timestamp) -> Result<Option<Principal>, ApiError> {
        let value = parts.headers.get(AUTHORIZATION).map_or(&[][..], |value| value.as_bytes());
        let Some((_, encoded)) = value.split_at_checked(5).filter(|(name, _)| name.eq_ignore_ascii_case(b"basic"))
        else {
            return Ok(None);
        };
        if !origin.is_tls {
            return Err(ApiError::new(ErrorCode::IncompleteSignature, PLAINTEXT));
        }
        let decoded = base64_simd::STANDARD.decode_to_vec(encoded.trim_ascii()).ok();
        let text = decoded.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let keys = text.split_once(':').filter(|(access_key, _)| !access_key.is_empty());
        let (access_key, secret) = keys.ok_or_else(|| ApiError::new(ErrorCode::IncompleteSignature, MALFORMED))?;
        let mut session = None;
        let mut key = None;
        if let Verification::Full(credentials) = &self.verification {
            let mut expected = credentials.secret(access_key);
            // Without the check of the prefix, the error would reveal which static keys exist.
            if expected.is_none() && access_key.starts_with("ASIA") && parts.headers.contains_key(session::TOKEN_HEADER)
            {
                let (temporary, opened) = session::open(&**credentials, access_key, parts, &Query::read(""), now)?;
                expected = Some(temporary);
                session = Some(opened);
            }
            // Digests have one length, so the comparison does not reveal the secret's length either.
            let expected_digest = digest(&SHA256, expected.as_ref().map_or(&[], |secret| secret.as_bytes()));
            let compared =
                verify_slices_are_equal(expected_digest.as_ref(), digest(&SHA256, secret.as_bytes()).as_ref());
            if compared.is_err() || expected.is_none() {
                return Err(ApiError::new(ErrorCode::UnrecognizedClient, WRONG));
            }
            key = expected;
        }
        Ok(Some(Principal { access_key: access_key.into(), auth_method: self.auth_method(), origin, session, key }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ACCESS_KEY, OneKey, SECRET, unsigned};
    use std::sync::Arc;

    fn verify(authorization: &str, is_tls: bool) -> Result<Option<String>, String> {
        let head = unsigned(&[("authorization", authorization)], "").into_parts().0;
        let verifier = Verifier::new(Verification::Full(Arc::new(OneKey)), None);
        let verified = verifier.verify_basic(&head, Origin { address: None, is_tls }, Timestamp::EPOCH);
        verified.map(|caller| Some(caller?.access_key.to_string())).map_err(|error| error.message.into_owned())
    }

    fn basic(access_key: &str, secret: &str) -> String {
        format!("Basic {}", base64_simd::STANDARD.encode_to_string(format!("{access_key}:{secret}")))
    }

    #[test]
    fn the_right_keys_are_accepted_only_over_tls() {
        assert_eq!(verify(&basic(ACCESS_KEY, SECRET), true), Ok(Some(ACCESS_KEY.to_owned())));
        assert_eq!(verify(&basic(ACCESS_KEY, SECRET).replace("Basic", "basic"), true), Ok(Some(ACCESS_KEY.to_owned())));
        assert_eq!(verify(&basic(ACCESS_KEY, SECRET), false), Err(PLAINTEXT.to_owned()));
    }

    #[test]
    fn an_unknown_key_and_a_wrong_secret_get_the_same_error() {
        for (access_key, secret) in [(ACCESS_KEY, &SECRET[1..]), (ACCESS_KEY, ""), ("other", SECRET), ("other", "")] {
            assert_eq!(verify(&basic(access_key, secret), true), Err(WRONG.to_owned()), "{access_key}:{secret}");
        }
    }

    #[test]
    fn a_malformed_value_is_rejected_and_other_schemes_are_left_alone() {
        for value in ["Basic", "Basic a:b", "Basic YWJj", "Basic /zpi", &basic("", SECRET)] {
            assert_eq!(verify(value, true), Err(MALFORMED.to_owned()), "{value}");
        }
        assert_eq!(verify("AWS4-HMAC-SHA256 x", true), Ok(None));
    }
}
