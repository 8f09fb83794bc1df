//! Signs the admin requests of this program's own command line.

use super::OWN_SIGNING_NAME;
use super::credentials::SecretKey;
use anabranch_sigv4::{Signer, sha256_hex};
use anabranch_types::{Region, Timestamp};
use http::HeaderValue;
use std::time::{Duration, UNIX_EPOCH};

/// Signs requests with one access key for one region.
#[derive(Debug, Clone)]
pub struct RequestSigner {
    access_key: String,
    secret: SecretKey,
    region: Region,
}

/// A `POST` without a query, to be signed.
#[derive(Debug, Clone, Copy)]
pub struct Post<'a> {
    pub host: &'a str,
    pub path: &'a str,
    pub content_type: &'a str,
    pub body: &'a [u8],
}

/// The header values that sign a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedHeaders {
    /// `x-amz-date`.
    pub date: String,
    pub authorization: String,
}

impl RequestSigner {
    pub fn new(access_key: &str, secret: SecretKey, region: Region) -> Self {
        RequestSigner { access_key: access_key.to_owned(), secret, region }
    }

    /// Signs `post` at `now`. Returns `None` if its path or a header value is not valid HTTP.
    pub fn sign(&self, post: &Post<'_>, now: Timestamp) -> Option<SignedHeaders> {
        [post.host, post.path, post.content_type]
            .into_iter()
            .try_for_each(|text| HeaderValue::try_from(text).ok().map(drop))?;
        let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
        let signer = Signer::new(&self.access_key, self.secret.as_bytes(), self.region.as_str(), OWN_SIGNING_NAME, now);
        let headers = [("content-type", post.content_type), ("host", post.host), ("x-amz-date", signer.date())];
        let authorization = signer.authorization(post.path, &headers, &sha256_hex(post.body));
        Some(SignedHeaders { date: signer.date().to_owned(), authorization })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ACCESS_KEY, ClientSigner, SECRET};

    #[test]
    fn a_signature_matches_that_of_the_independent_signer() {
        let region = Region::parse("us-east-1").expect("a region");
        let signer = RequestSigner::new(ACCESS_KEY, SecretKey::new(SECRET), region);
        let (content_type, body) = ("application/json", b"{}");
        let now = Timestamp::from_millis(1_440_938_160_000);
        let signed = signer
            .sign(&Post { host: "broker", path: "/", content_type, body }, now)
            .expect("the request is valid HTTP");
        let other = ClientSigner::default();
        let headers = [("content-type", content_type), ("host", "broker"), ("x-amz-date", other.date)];
        assert_eq!((signed.date.as_str(), signed.authorization), (other.date, other.authorization(&headers, body)));
        assert!(!format!("{signer:?}").contains(SECRET));
    }

    #[test]
    fn an_invalid_header_value_is_not_signed() {
        let region = Region::parse("us-east-1").expect("a region");
        let signer = RequestSigner::new("key", SecretKey::new("secret"), region);
        let post = Post { host: "a\nb", path: "/", content_type: "application/json", body: b"" };
        assert_eq!(signer.sign(&post, Timestamp::EPOCH), None);
    }
}
