//! Whole requests to the AWS frontend. Only correctly signed ones may reach the service.

use super::canonical::{RequestParts, SCOPE, sha256};
use crate::input::Input;
use crate::service::{Service, account};
use crate::time;
use anabranch_aws_api::KinesisService;
use anabranch_http::{Credentials, HttpOptions, HttpServer, SecretKey, Verification};
use anabranch_runtime::Env;
use anabranch_types::Timestamp;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Request, Response, Version};
use http_body_util::{BodyExt, Full};
use std::sync::Arc;

/// 20150830T123600Z. The date and the keys are from AWS's published examples.
pub(super) const NOW: Timestamp = Timestamp::from_millis(1_440_938_160_000);
const ACCESS_KEY: &str = "AKIDEXAMPLE";
const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

/// Knows only the example key.
pub(super) struct OneKey;

impl Credentials for OneKey {
    fn secret(&self, access_key: &str) -> Option<SecretKey> {
        (access_key == ACCESS_KEY).then(|| SecretKey::new(SECRET))
    }
}

/// Sends a request to a frontend that verifies signatures. Returns the response and the number of service calls.
fn send(request: Request<Full<Bytes>>) -> (Response<Vec<u8>>, usize) {
    time::run(async {
        let options = HttpOptions::new(account(), Verification::Full(Arc::new(OneKey)));
        let service = Service::scripted(&[]);
        let kinesis = KinesisService::new(service.backend());
        let frontend = HttpServer::new(kinesis, options, Env::simulated(NOW, 1));
        let (head, mut body) = frontend.handle(request).await.into_parts();
        // A task of this runtime sends an HTTP/2 body, and waits until each frame is dropped.
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            bytes.extend(frame.expect("a response is complete").into_data().unwrap_or_default());
        }
        (Response::from_parts(head, bytes), service.take_calls().len())
    })
}

/// An arbitrary request is never authenticated. A correctly signed one is served, unless a signed part is changed
/// afterwards.
pub fn heads(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    match input.byte() % 3 {
        0 => unsigned(&mut input),
        1 => signed(&mut input, false),
        _ => signed(&mut input, true),
    }
}

const METHODS: [Method; 6] = [Method::POST, Method::GET, Method::OPTIONS, Method::PUT, Method::HEAD, Method::DELETE];
/// Headers that the frontend interprets.
const NAMES: [&str; 14] = [
    "authorization",
    "x-amz-date",
    "x-amz-target",
    "content-type",
    "host",
    "date",
    "x-amz-content-sha256",
    "x-amz-security-token",
    "origin",
    "access-control-request-method",
    "access-control-request-headers",
    "expect",
    "content-length",
    "x-amz-meta",
];

fn unsigned(input: &mut Input<'_>) {
    let mut builder = Request::builder().method(METHODS[usize::from(input.byte()) % METHODS.len()].clone());
    if input.byte() & 1 != 0 {
        builder = builder.version(Version::HTTP_2);
    }
    builder = builder.uri(input.short());
    for _ in 0..input.byte() % 16 {
        let name = NAMES.get(usize::from(input.byte()) % (NAMES.len() + 1));
        let name = name.map_or_else(|| input.short(), |name| name.as_bytes());
        builder = builder.header(name, input.short());
    }
    let Ok(request) = builder.body(Full::new(Bytes::copy_from_slice(input.rest()))) else { return };
    let (shown, is_head) = (format!("{request:?}"), request.method() == "HEAD");
    let (response, calls) = send(request);
    assert_eq!(calls, 0, "{shown} reached the service");
    let (head, bytes) = response.into_parts();
    let length = head.headers.get("content-length").and_then(|length| length.to_str().ok()?.parse().ok());
    assert_eq!(if is_head { 0 } else { length.unwrap_or(0) }, bytes.len(), "{head:?}");
}

/// Replaces control characters with spaces. That includes tabs, for which SigV4 is unspecified.
fn header_value(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().map(|byte| if *byte < b' ' || *byte == 0x7f { b' ' } else { *byte }).collect()
}

/// A date within five minutes of the server's clock.
fn date(input: &mut Input<'_>) -> String {
    let second = u64::from(input.u16()) % 601;
    format!("20150830T12{:02}{:02}Z", 31 + second / 60, second % 60)
}

fn parts(input: &mut Input<'_>, has_host: bool) -> RequestParts {
    let flags = input.byte();
    let segments = (0..flags & 3).map(|_| input.short().to_vec());
    let dots = |segment: &Vec<u8>| matches!(&segment[..], b"" | b"." | b"..");
    let segments = segments.collect::<Vec<_>>().into_iter().filter(|segment| !dots(segment)).collect();
    let mut pairs = Vec::new();
    for _ in 0..flags >> 2 & 3 {
        let pair = (input.short().to_vec(), input.short().to_vec());
        // These parameters are reserved for presigned requests.
        if !pair.0.starts_with(b"X-Amz-") {
            pairs.push(pair);
        }
    }
    let mut headers: Vec<(String, Vec<u8>)> =
        [("content-type", &b"application/x-amz-json-1.1"[..]), ("x-amz-target", b"Kinesis_20131202.ListStreams")]
            .map(|(name, value)| (name.to_owned(), value.to_vec()))
            .into();
    if has_host {
        headers.push(("host".to_owned(), b"broker".to_vec()));
    }
    for _ in 0..flags >> 4 & 3 {
        let name = ["x-amz-meta", "accept", "x-custom"][usize::from(input.byte()) % 3];
        headers.push((name.to_owned(), header_value(input.short())));
    }
    let body = b"{}".to_vec();
    if flags & 64 != 0 {
        headers.push(("x-amz-content-sha256".to_owned(), sha256(&body).into_bytes()));
    }
    RequestParts { segments, is_open: flags & 128 != 0, pairs, headers, body }
}

/// A request as it is sent. With HTTP/2 its host is in the URI.
struct Sent {
    parts: RequestParts,
    authorization: Option<String>,
    over_http2: bool,
}

impl Sent {
    fn request(&self) -> Option<Request<Full<Bytes>>> {
        let mut builder = Request::post(self.parts.target());
        if self.over_http2 {
            builder = Request::post(format!("http://broker{}", self.parts.target())).version(Version::HTTP_2);
        }
        for (name, value) in &self.parts.headers {
            let value = HeaderValue::from_bytes(value).ok()?;
            builder = builder.header(HeaderName::try_from(name).ok()?, value);
        }
        if let Some(authorization) = &self.authorization {
            builder = builder.header("authorization", authorization);
        }
        builder.body(Full::new(Bytes::from(self.parts.body.clone()))).ok()
    }
}

fn signed(input: &mut Input<'_>, presigned: bool) {
    let (change, at, over_http2) = (input.byte() % 12, input.byte(), input.byte() & 1 != 0);
    let date = date(input);
    let mut parts = parts(input, !over_http2);
    let (access_key, secret) = match change {
        1 => ("AKIDANOTHER", SECRET),
        2 => (ACCESS_KEY, "another"),
        _ => (ACCESS_KEY, SECRET),
    };
    let credential = format!("{access_key}/{SCOPE}");
    if presigned {
        let names = signed_names(&parts, over_http2);
        for (name, value) in [
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Credential", &credential),
            ("X-Amz-Date", &date),
            ("X-Amz-Expires", "600"),
            ("X-Amz-SignedHeaders", &names),
        ] {
            parts.pairs.push((name.into(), value.into()));
        }
    } else {
        parts.headers.push(("x-amz-date".to_owned(), date.clone().into_bytes()));
    }
    let mut as_signed = parts.clone();
    if over_http2 {
        as_signed.headers.push(("host".to_owned(), b"broker".to_vec()));
    }
    let (names, mut signature) = (as_signed.names(), as_signed.signature(&date, secret));
    if change == 3 {
        signature = with_another_digit(&signature, at);
    }
    let authorization = if presigned {
        parts.pairs.push((b"X-Amz-Signature".to_vec(), signature.into()));
        None
    } else {
        Some(format!("AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}"))
    };
    let mut sent = Sent { parts, authorization, over_http2 };
    let is_changed = change >= 1 && (change <= 3 || changed(&mut sent.parts, change, at));
    let Some(request) = sent.request() else { return };
    let (response, calls) = send(request);
    if is_changed {
        assert_eq!(calls, 0, "accepted despite change {change}: {:?}", sent.parts);
    } else {
        assert_eq!(calls, 1, "rejected despite a valid signature: {:?}: {}", sent.parts, response.status());
    }
}

fn signed_names(parts: &RequestParts, over_http2: bool) -> String {
    let mut with_host = parts.clone();
    if over_http2 {
        with_host.headers.push(("host".to_owned(), Vec::new()));
    }
    with_host.names()
}

/// Changes one digit of the signature.
fn with_another_digit(signature: &str, at: u8) -> String {
    let mut digits = signature.as_bytes().to_vec();
    let at = usize::from(at) % digits.len();
    digits[at] = if digits[at] == b'0' { b'1' } else { b'0' };
    String::from_utf8(digits).expect("digits are ASCII")
}

/// Changes a signed part. Returns whether there was anything to change.
fn changed(parts: &mut RequestParts, change: u8, at: u8) -> bool {
    let header = usize::from(at) % parts.headers.len();
    match change {
        4 => parts.body = b"{ }".to_vec(),
        5 => drop(parts.headers.remove(header)),
        6 => parts.headers[header].1.push(b'x'),
        7 => parts.pairs.push((vec![at], Vec::new())),
        8 => parts.segments.push(vec![b'a', at]),
        9 => parts.headers.push(("x-amz-more".to_owned(), Vec::new())),
        10 => {
            let (name, _) = parts.headers[header].clone();
            parts.headers.push((name, vec![b'y']));
        }
        _ => match parts.pairs.first_mut() {
            Some((_, value)) => value.push(b'z'),
            None => return false,
        },
    }
    true
}
