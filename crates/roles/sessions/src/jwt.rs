//! Verifies a web identity token. Headers that carry or locate a key are ignored. Source: RFC 7515 and RFC 7519.

use crate::issuer::Issuer;
use anabranch_policy::WebIdentity;
use anabranch_service::AssumeError::{self, InvalidToken};
use anabranch_types::{Timestamp, without_bom};
use base64_simd::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// Source: AWS STS API reference.
const TOKEN_BYTES_MAX: usize = 20_000;
/// Holds the longest name of a Kubernetes service account.
const SUBJECT_BYTES_MAX: usize = 512;
/// How far the issuer's clock may be ahead. Expiry has no such allowance.
const SKEW_SECONDS_MAX: f64 = 60.0;
const MALFORMED: &str = "it is not a signed JWT of at most 20000 bytes with the claims iss, sub, aud and exp";

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Payload {
    iss: String,
    sub: String,
    aud: Audiences,
    exp: f64,
    nbf: Option<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audiences {
    One(String),
    Several(Vec<String>),
}

pub(crate) fn verify(token: &str, issuers: &[Issuer], now: Timestamp) -> Result<WebIdentity, AssumeError> {
    let parts = without_bom(token).trim().rsplit_once('.').filter(|_| token.len() <= TOKEN_BYTES_MAX);
    let (message, tag) = parts.ok_or(InvalidToken(MALFORMED))?;
    let (header, payload) = message.split_once('.').ok_or(InvalidToken(MALFORMED))?;
    let header = parse::<Header>(header)?;
    let payload = parse::<Payload>(payload)?;
    if header.crit.is_some() {
        return Err(InvalidToken("critical headers are not supported"));
    }
    let issuer = issuers.iter().find(|issuer| issuer.config.issuer == payload.iss);
    let issuer = issuer.ok_or(InvalidToken("its issuer is not in the users file"))?;
    let keys = issuer.keys.load_full().ok_or(AssumeError::NoIssuerKeys)?;
    if !keys.verifies(header.kid.as_deref(), &header.alg, message.as_bytes(), &decode(tag)?) {
        return Err(InvalidToken("no key of its issuer verifies its signature and algorithm"));
    }
    let seconds = now.as_secs() as f64;
    if payload.exp <= seconds {
        return Err(AssumeError::ExpiredToken);
    }
    if payload.nbf.is_some_and(|start| start > seconds + SKEW_SECONDS_MAX) {
        return Err(InvalidToken("it is not valid yet"));
    }
    if !(1..=SUBJECT_BYTES_MAX).contains(&payload.sub.len()) {
        return Err(InvalidToken("its subject is empty or too long"));
    }
    let audience = issuer.config.audiences.iter().find(|&accepted| match &payload.aud {
        Audiences::One(one) => one == accepted,
        Audiences::Several(several) => several.contains(accepted),
    });
    let audience = audience.ok_or(InvalidToken("its audience is not among the issuer's audiences"))?.clone();
    Ok(WebIdentity { provider: issuer.provider().to_owned(), subject: payload.sub, audience })
}

fn decode(part: &str) -> Result<Vec<u8>, AssumeError> {
    URL_SAFE_NO_PAD.decode_to_vec(part).map_err(|_| InvalidToken(MALFORMED))
}

fn parse<T: DeserializeOwned>(part: &str) -> Result<T, AssumeError> {
    serde_json::from_slice(&decode(part)?).map_err(|_| InvalidToken(MALFORMED))
}
