//! Seeded property tests of the parsers. `tests/aws/security/test_sessions.py` covers the behaviour.

use crate::key_set::KeySet;
use crate::token::Claims;
use crate::{Issuer, IssuerConfig, SessionKey, jwt};
use anabranch_runtime::{Random, SeededRandom};
use anabranch_service::AssumeError;
use anabranch_types::Timestamp;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::json;
use std::sync::Arc;

fn encode(bytes: &[u8]) -> String {
    base64_simd::URL_SAFE_NO_PAD.encode_to_string(bytes)
}

/// Changes, inserts or cuts at one position of an ASCII text.
fn mutated(text: &str, seed: u64) -> String {
    let (random, mut bytes) = (SeededRandom::new(seed), text.as_bytes().to_vec());
    let at = random.u64() as usize % bytes.len();
    match random.u64() % 3 {
        0 => bytes[at] ^= 1 + (random.u64() % 127) as u8,
        1 => bytes.insert(at, b'!' + (random.u64() % 94) as u8),
        _ => bytes.truncate(at),
    }
    String::from_utf8(bytes).expect("ASCII")
}

#[test]
fn a_session_token_opens_only_unchanged_and_with_its_own_keys() {
    let (key, other) = (SessionKey::new("one"), SessionKey::new("other"));
    for seed in 0..1000_u64 {
        let expires = Timestamp::from_millis(SeededRandom::new(seed).u64());
        let grant =
            key.issue(Claims { role: seed.to_string(), expires, ..Claims::default() }, seed.into()).expect("valid");
        let token = grant.token.as_bytes();
        assert_eq!(key.open(&grant.access_key, mutated(&grant.token, seed).as_bytes()), None, "{seed}");
        assert_eq!(key.open("ASIA0000000000000000", token), None);
        assert_eq!(other.open(&grant.access_key, token), None);
        assert_eq!(key.open(&grant.access_key, token), Some((grant.secret_key, grant.session)));
    }
}

#[test]
fn a_web_identity_token_is_valid_only_unchanged_and_until_its_expiry() {
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
    let point: &[u8] = pair.public_key().as_ref();
    let key = json!({"kty": "EC", "x": encode(&point[1..33]), "y": encode(&point[33..])});
    let set = json!({"keys": [{"kty": "oct"}, 7, key]}).to_string();
    let config = json!({"issuer": "https://idp", "audiences": ["us"], "jwks_file": "unused"});
    let issuers = [Issuer::new(serde_json::from_value::<IssuerConfig>(config).expect("complete")).expect("valid")];
    let verify =
        |token: &str, millis: u64| jwt::verify(token, &issuers, Timestamp::from_millis(millis)).map(|web| web.subject);

    let payload = encode(br#"{"iss": "https://idp", "sub": "pod", "aud": "us", "exp": 10}"#);
    let message = [encode(br#"{"alg": "ES256"}"#), payload].join(".");
    let tag = encode(pair.sign(&SystemRandom::new(), message.as_bytes()).expect("signed").as_ref());
    let token = format!("{message}.{tag}");
    assert_eq!(verify(&token, 0), Err(AssumeError::NoIssuerKeys));
    issuers[0].keys.store(Some(Arc::new(KeySet::parse(set.as_bytes()).expect("one usable key"))));
    assert_eq!(verify(&token, 9_999), Ok("pod".to_owned()));
    assert_eq!(verify(&format!("\u{feff}{token}\r\n"), 0), Ok("pod".to_owned()));
    assert_eq!(verify(&token, 10_000), Err(AssumeError::ExpiredToken));
    for seed in 0..1000 {
        assert!(matches!(verify(&mutated(&token, seed), 0), Err(AssumeError::InvalidToken(_))), "{seed}");
        let changed = KeySet::parse(mutated(&set, seed).as_bytes());
        assert!(!changed.is_ok_and(|keys| keys.verifies(None, "ES256", message.as_bytes(), &[0; 64])), "{seed}");
    }
}
