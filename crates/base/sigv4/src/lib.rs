//! Signs `POST` requests with AWS Signature Version 4, for every client in this repository.
//!
//! The caller passes the time. The server's verification is in `anabranch-http`.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use std::time::{SystemTime, UNIX_EPOCH};

/// Replaces the hash of a body that the signature does not cover.
pub const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// Signs requests with one access key and one timestamp.
#[derive(Debug, Clone)]
pub struct Signer {
    access_key: String,
    date: String,
    scope: String,
    key: Key,
}

impl Signer {
    /// Derives the signing key for `service` in `region` on the day of `now`.
    pub fn new(access_key: &str, secret: &[u8], region: &str, service: &str, now: SystemTime) -> Self {
        let date = humantime::format_rfc3339_seconds(now.max(UNIX_EPOCH)).to_string().replace(['-', ':'], "");
        let day = &date[..8];
        let scope = format!("{day}/{region}/{service}/aws4_request");
        let key = derive_key(secret, day, region, service);
        Signer { access_key: access_key.to_owned(), date, scope, key }
    }

    /// The value of the `x-amz-date` header.
    pub fn date(&self) -> &str {
        &self.date
    }

    /// The value of the `authorization` header for a `POST` without a query.
    ///
    /// `path` and `headers` must be in canonical form: the path needs no escaping, the names are lower case and sorted,
    /// and the values have no surplus spaces. `payload_hash` is [`sha256_hex`] of the body, or [`UNSIGNED_PAYLOAD`].
    pub fn authorization(&self, path: &str, headers: &[(&str, &str)], payload_hash: &str) -> String {
        let Signer { access_key, date, scope, key } = self;
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let lines = headers.iter().flat_map(|(name, value)| [*name, ":", *value, "\n"]).collect::<String>();
        let request = sha256_hex(format!("POST\n{path}\n\n{lines}\n{names}\n{payload_hash}").as_bytes());
        let signature = hex(sign(key, format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{request}").as_bytes()).as_ref());
        format!("AWS4-HMAC-SHA256 Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signature}")
    }
}

/// The signing key for `day`, which is `yyyymmdd`.
pub fn derive_key(secret: &[u8], day: &str, region: &str, service: &str) -> Key {
    let start = Key::new(HMAC_SHA256, &[b"AWS4", secret].concat());
    let parts = [day, region, service, "aws4_request"];
    parts.iter().fold(start, |key, part| Key::new(HMAC_SHA256, sign(&key, part.as_bytes()).as_ref()))
}

/// The SHA-256 of `bytes` in lower-case hexadecimal.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

/// `bytes` in lower-case hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digits = bytes.iter().flat_map(|byte| [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    digits.map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Source: the case `post-vanilla` of the AWS Signature Version 4 test suite.
    #[test]
    fn a_signature_matches_the_published_example() {
        let now = UNIX_EPOCH + Duration::from_secs(1_440_938_160);
        let secret = b"wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
        let signer = Signer::new("AKIDEXAMPLE", secret, "us-east-1", "service", now);
        let headers = [("host", "example.amazonaws.com"), ("x-amz-date", signer.date())];
        assert_eq!(
            signer.authorization("/", &headers, &sha256_hex(b"")),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
             SignedHeaders=host;x-amz-date, Signature=5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b"
        );
    }
}
