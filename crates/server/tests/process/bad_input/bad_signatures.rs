//! Invalid signatures. Every node rejects a wrong form or scope. A node with credentials also rejects a wrong
//! date or signature.

use super::attack::BadRequest;
use crate::harness::client::{ACCESS_KEY, SECRET_KEY};
use crate::harness::signer::Signer;

/// One minute more than a clock may be off. Source: AWS Signature Version 4.
const SIX_MINUTES: i64 = 360;

fn valid() -> Signer {
    Signer::new(ACCESS_KEY, SECRET_KEY)
}

fn rejected(signer: Signer, code: &'static str) -> BadRequest {
    BadRequest::signed("ListStreams", b"{}".to_vec(), 400, code).signed_by(signer)
}

/// Replaces the value of the header `name`.
fn set(headers: &mut [(String, String)], name: &str, change: impl Fn(&str) -> String) {
    for (_, value) in headers.iter_mut().filter(|(known, _)| known == name) {
        *value = change(value);
    }
}

/// The requests that `dev` rejects too.
pub fn bad_for_anyone() -> Vec<BadRequest> {
    let invalid = "InvalidSignatureException";
    let incomplete = "IncompleteSignatureException";
    vec![
        rejected(Signer { service: "s3".to_owned(), ..valid() }, invalid).naming("correct service: 'kinesis'"),
        rejected(Signer { region: "Nowhere!".to_owned(), ..valid() }, invalid).naming("valid region"),
        rejected(Signer { region: String::new(), ..valid() }, invalid).naming("valid region"),
        rejected(valid(), "MissingAuthenticationTokenException")
            .forged(|headers| headers.retain(|(name, _)| name != "authorization")),
        rejected(valid(), incomplete).forged(|headers| set(headers, "authorization", |_| "Basic YTpi".to_owned())),
        rejected(valid(), incomplete)
            .forged(|headers| set(headers, "authorization", |value| value.replace("Signature=", "Sign="))),
        rejected(valid(), incomplete)
            .forged(|headers| set(headers, "authorization", |value| value.replace("/aws4_request", ""))),
        rejected(valid(), invalid)
            .forged(|headers| set(headers, "authorization", |value| value.replace("aws4_request", "aws5_request"))),
        rejected(valid(), incomplete).forged(|headers| headers.retain(|(name, _)| name != "x-amz-date")),
    ]
}

/// The requests that only a node with credentials rejects.
pub fn bad_where_verified() -> Vec<BadRequest> {
    let invalid = "InvalidSignatureException";
    let unknown = "UnrecognizedClientException";
    vec![
        rejected(Signer { clock_ahead_seconds: SIX_MINUTES, ..valid() }, invalid).naming("not yet current"),
        rejected(Signer { clock_ahead_seconds: -SIX_MINUTES, ..valid() }, invalid).naming("expired"),
        rejected(Signer { clock_ahead_seconds: -86_400, ..valid() }, invalid).naming("expired"),
        rejected(Signer::new(ACCESS_KEY, "another secret"), invalid),
        rejected(Signer::new(ACCESS_KEY, ""), invalid),
        rejected(Signer::new("unknown", SECRET_KEY), unknown),
        rejected(Signer::new("", SECRET_KEY), unknown),
        rejected(valid(), invalid)
            .forged(|headers| set(headers, "x-amz-target", |_| "Kinesis_20131202.CreateStream".to_owned())),
        rejected(valid(), invalid).forged(|headers| set(headers, "host", |_| "elsewhere".to_owned())),
        rejected(valid(), invalid)
            .forged(|headers| headers.push(("x-amz-content-sha256".to_owned(), "UNSIGNED-PAYLOAD".to_owned()))),
        rejected(valid(), invalid).forged(|headers| {
            set(headers, "authorization", |value| {
                let (before, _) = value.split_once("Signature=").expect("it is signed");
                format!("{before}Signature={}", "0".repeat(64))
            });
        }),
        rejected(valid(), invalid).forged(|headers| {
            set(headers, "authorization", |value| value.replace("content-type;host;", "content-type;"))
        }),
        rejected(valid(), unknown)
            .forged(|headers| headers.push(("x-amz-security-token".to_owned(), "token".to_owned())))
            .or_code(invalid),
        rejected(valid(), invalid).with_body_after_signing(b"{\"Limit\":1}"),
    ]
}
