//! Test support: a SigV4 signer and request builders.
//!
//! The signer shares no code with the verifier, so tests compare two readings of the specification.

use crate::service::{Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use crate::sigv4::{Credentials, SecretKey};
use anabranch_types::{RequestId, Timestamp};
use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use std::io::Write;

/// The access key of AWS's published examples.
pub const ACCESS_KEY: &str = "AKIDEXAMPLE";
/// The secret of AWS's published examples.
pub const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
/// The default date of a [`ClientSigner`], 20150830T123600Z.
pub const NOW: Timestamp = Timestamp::from_millis(1_440_938_160_000);

/// Credentials that contain only [`ACCESS_KEY`].
pub struct OneKey;

impl Credentials for OneKey {
    fn secret(&self, access_key: &str) -> Option<SecretKey> {
        (access_key == ACCESS_KEY).then(|| SecretKey::new(SECRET))
    }
}

/// A default service for servers that only test something else. Its responses have no body.
pub struct NoService;

impl Service for NoService {
    fn signing_name(&self) -> &'static str {
        "none"
    }

    fn operation(&self, _: &Parts) -> OperationInfo {
        OperationInfo::UNKNOWN
    }

    fn call<'a>(&'a self, _: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(async { Reply::ok("text/plain", Bytes::new()) })
    }

    fn reject(&self, _: &Parts, _: RequestId, rejection: Rejection) -> Reply {
        Reply::error(rejection.status(), rejection.code(), "text/plain", Bytes::new())
    }
}

/// Signs as [`ACCESS_KEY`]. The default signs for Kinesis at [`NOW`].
pub struct ClientSigner<'a> {
    /// The secret access key.
    pub secret: &'a str,
    /// The date, as in `X-Amz-Date`.
    pub date: &'a str,
    /// The region in the credential scope.
    pub region: &'a str,
    /// The service in the credential scope.
    pub service: &'a str,
}

impl Default for ClientSigner<'_> {
    fn default() -> Self {
        ClientSigner { secret: SECRET, date: "20150830T123600Z", region: "us-east-1", service: "kinesis" }
    }
}

impl ClientSigner<'_> {
    /// Builds a signed `POST /` as an SDK would. `target` is the value of `X-Amz-Target`.
    pub fn post(&self, content_type: &str, target: &str, body: impl Into<Bytes>) -> Request<Full<Bytes>> {
        let body = body.into();
        let headers =
            [("content-type", content_type), ("host", "broker"), ("x-amz-date", self.date), ("x-amz-target", target)];
        let authorization = self.authorization(&headers, &body);
        unsigned(&[headers[0], headers[2], headers[3], ("authorization", &authorization)], body)
    }

    /// The credential scope without the access key.
    pub fn scope(&self) -> String {
        format!("{}/{}/{}/aws4_request", &self.date[..8], self.region, self.service)
    }

    /// The signature of a canonical request.
    pub fn signature(&self, canonical: &str) -> String {
        let to_sign =
            format!("AWS4-HMAC-SHA256\n{}\n{}\n{}", self.date, self.scope(), sha256_hex(canonical.as_bytes()));
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in [&self.date[..8], self.region, self.service, "aws4_request", &to_sign] {
            let hmac_key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            key = hmac::sign(&hmac_key, part.as_bytes()).as_ref().to_vec();
        }
        to_hex(&key)
    }

    /// The `Authorization` header for `POST /` with these headers (lower case, ascending).
    pub fn authorization(&self, headers: &[(&str, &str)], body: &[u8]) -> String {
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let canonical = format!("POST\n/\n\n{lines}\n{names}\n{}", sha256_hex(body));
        self.header(&names, &self.signature(&canonical))
    }

    /// The `Authorization` header of these parts.
    pub fn header(&self, signed_headers: &str, signature: &str) -> String {
        format!(
            "AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{}, SignedHeaders={signed_headers}, Signature={signature}",
            self.scope()
        )
    }
}

/// Builds an unsigned `POST /` with `headers` and a host.
///
/// # Panics
/// If a header is malformed.
pub fn unsigned(headers: &[(&str, &str)], body: impl Into<Bytes>) -> Request<Full<Bytes>> {
    let mut request = Request::post("/").header("host", "broker");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Full::new(body.into())).expect("the request is well formed")
}

/// Returns the status and body text of a response.
///
/// # Panics
/// If the body fails.
pub async fn read<B>(response: Response<B>) -> (u16, String)
where
    B: hyper::body::Body<Data = Bytes>,
    B::Error: std::fmt::Debug,
{
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("the body is complete").to_bytes();
    (status, String::from_utf8_lossy(&body).into_owned())
}

/// The SHA-256 of `bytes` in lower-case hex.
pub fn sha256_hex(bytes: &[u8]) -> String {
    to_hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Compresses `plain` as one gzip member.
pub fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain).and_then(|()| encoder.finish()).expect("writing to memory succeeds")
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
