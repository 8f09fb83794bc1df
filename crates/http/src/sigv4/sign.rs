//! Signs the admin requests of this program's own command line.

use super::canonical::canonical_request;
use super::credentials::SecretKey;
use super::keys::derive;
use super::query::Query;
use super::scope::Scope;
use super::{OWN_SIGNING_NAME, hex, string_to_sign};
use crate::dates::format_basic;
use anabranch_types::{Region, Timestamp};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderValue, Request};

/// Sorted, as the specification requires.
const SIGNED_HEADERS: &str = "content-type;host;x-amz-date";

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
    /// The `Host` header.
    pub host: &'a str,
    /// The request path.
    pub path: &'a str,
    /// The media type of `body`.
    pub content_type: &'a str,
    /// The whole body.
    pub body: &'a [u8],
}

/// The header values that sign a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedHeaders {
    /// `x-amz-date`.
    pub date: String,
    /// `authorization`.
    pub authorization: String,
}

impl RequestSigner {
    /// Signs as `access_key`.
    pub fn new(access_key: &str, secret: SecretKey, region: Region) -> Self {
        RequestSigner { access_key: access_key.to_owned(), secret, region }
    }

    /// Signs `post` at `now`. Returns `None` if its path or a header value is not valid HTTP.
    pub fn sign(&self, post: &Post<'_>, now: Timestamp) -> Option<SignedHeaders> {
        let date = format_basic(now);
        let request = Request::post(post.path)
            .header(CONTENT_TYPE, post.content_type)
            .header(HOST, post.host)
            .header("x-amz-date", HeaderValue::try_from(&date).ok()?);
        let (parts, ()) = request.body(()).ok()?.into_parts();
        let body_hash = hex(digest(&SHA256, post.body).as_ref());
        let canonical = canonical_request(&parts, &Query::read(""), SIGNED_HEADERS, &body_hash)?;
        let day = date.get(..8)?.to_owned();
        let scope =
            Scope { access_key: self.access_key.clone(), day, region: self.region.clone(), service: OWN_SIGNING_NAME };
        let key = derive(&self.secret, &scope);
        let signature = hex(hmac::sign(&key, string_to_sign(now, &scope, &canonical).as_bytes()).as_ref());
        let credential = format!("{}/{}", scope.access_key, scope.text());
        let authorization =
            format!("AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={SIGNED_HEADERS}, Signature={signature}");
        Some(SignedHeaders { date, authorization })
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
