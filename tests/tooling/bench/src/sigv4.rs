//! Prepares signed requests to `/`.

use anabranch_sigv4::sha256_hex;
use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use std::time::{Duration, Instant, SystemTime};

/// The access key of all benchmark requests.
pub const ACCESS_KEY: &str = "benchaccesskey";
pub const SECRET_KEY: &str = "bench-secret-key";

const REGION: &str = "us-east-1";
const CONTENT_TYPE: &str = "application/x-amz-json-1.1";

/// Like botocore, the benchmarks do not sign this header, so a prepared request can get a new id.
pub const INVOCATION_HEADER: &str = "amz-sdk-invocation-id: ";
/// Servers ignore this id.
const NO_INVOCATION: &str = "00000000-0000-0000-0000-000000000000";

/// Servers accept a signature for five minutes.
const RENEWED_AFTER: Duration = Duration::from_secs(200);

/// Signs requests for one host, with one timestamp.
pub struct Signer {
    host: String,
    key: anabranch_sigv4::Signer,
    created_at: Instant,
}

impl Signer {
    /// A signer with the current time.
    pub fn new(host: impl ToString) -> Signer {
        Signer::at(host.to_string(), SystemTime::now())
    }

    fn at(host: String, now: SystemTime) -> Signer {
        let key = anabranch_sigv4::Signer::new(ACCESS_KEY, SECRET_KEY.as_bytes(), REGION, "kinesis", now);
        Signer { host, key, created_at: Instant::now() }
    }

    /// Updates the timestamp if it is about to expire. Returns whether it did.
    pub fn renew(&mut self) -> bool {
        let is_old = self.created_at.elapsed() > RENEWED_AFTER;
        if is_old {
            *self = Signer::new(&self.host);
        }
        is_old
    }

    /// Replaces `request` with the complete signed HTTP/1.1 request for `operation` and `body`.
    pub fn sign(&self, operation: &str, body: &[u8], request: &mut Vec<u8>) {
        let (host, date) = (self.host.as_str(), self.key.date());
        let target = format!("Kinesis_20131202.{operation}");
        let authorization = self.authorization(&target, body);
        let head = format!(
            "POST / HTTP/1.1\r\n{INVOCATION_HEADER}{NO_INVOCATION}\r\n\
             Host: {host}\r\nContent-Type: {CONTENT_TYPE}\r\nX-Amz-Date: {date}\r\n\
             X-Amz-Target: {target}\r\nAuthorization: {authorization}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        request.clear();
        request.extend_from_slice(head.as_bytes());
        request.extend_from_slice(body);
    }

    /// The same request for HTTP/2 over TLS.
    pub fn request(&self, operation: &str, invocation: &str, body: Bytes) -> http::Result<Request<Full<Bytes>>> {
        let target = format!("Kinesis_20131202.{operation}");
        Request::post(format!("https://{}/", self.host))
            .header("amz-sdk-invocation-id", invocation)
            .header("authorization", self.authorization(&target, &body))
            .header("content-length", body.len())
            .header("content-type", CONTENT_TYPE)
            .header("x-amz-date", self.key.date())
            .header("x-amz-target", target)
            .body(Full::new(body))
    }

    fn authorization(&self, target: &str, body: &[u8]) -> String {
        let host = self.host.as_str();
        let headers =
            [("content-type", CONTENT_TYPE), ("host", host), ("x-amz-date", self.key.date()), ("x-amz-target", target)];
        self.key.authorization("/", &headers, &sha256_hex(body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-02T03:04:05Z.
    fn signed_at() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_323_045)
    }

    #[test]
    fn a_signature_is_renewed_before_servers_reject_it() {
        let mut signer = Signer::at("127.0.0.1:4567".to_owned(), signed_at());
        assert!(!signer.renew());
        signer.created_at -= RENEWED_AFTER + Duration::from_secs(1);
        assert!(signer.renew());
        assert_ne!(signer.key.date(), "20260102T030405Z");
        assert!(!signer.renew());
    }

    #[test]
    fn a_request_carries_date_target_and_a_signature_of_its_body() {
        let signer = Signer::at("127.0.0.1:4567".to_owned(), signed_at());
        let sign = |body: &[u8]| {
            let mut request = Vec::new();
            signer.sign("ListStreams", body, &mut request);
            String::from_utf8(request).expect("head and body are text")
        };
        let (empty, other) = (sign(b"{}"), sign(b"[]"));
        assert!(empty.contains("Credential=benchaccesskey/20260102/us-east-1/kinesis/aws4_request, "), "{empty}");
        assert!(empty.contains("X-Amz-Target: Kinesis_20131202.ListStreams\r\n"), "{empty}");
        assert!(empty.ends_with("Content-Length: 2\r\n\r\n{}"), "{empty}");
        let signature = |request: &str| request.split("Signature=").nth(1).map(|rest| rest[..64].to_owned());
        assert_ne!(signature(&empty), signature(&other));
    }
}
