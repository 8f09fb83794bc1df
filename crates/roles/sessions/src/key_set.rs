//! An issuer's public keys, as a JSON Web Key Set. Source: RFC 7517 and RFC 7518.

use anabranch_types::without_bom;
use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64_simd::URL_SAFE_NO_PAD;
use serde_json::Value;

/// The most signature checks that one token can cause.
const CANDIDATES_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct KeySet(Vec<PublicKey>);

#[derive(Debug)]
struct PublicKey {
    id: Option<String>,
    algorithm: Option<String>,
    material: Material,
}

#[derive(Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An uncompressed point. Its length fits only one curve.
    Point(Vec<u8>),
}

impl KeySet {
    /// Skips the keys that it cannot use, so that they do not disable the others.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(json);
        let set: Value =
            serde_json::from_str(without_bom(&text)).map_err(|error| format!("the key set is not JSON: {error}"))?;
        let keys: Vec<_> = set["keys"].as_array().into_iter().flatten().filter_map(PublicKey::parse).collect();
        if keys.is_empty() {
            return Err("the document has no RSA or EC signing key in \"keys\"".to_owned());
        }
        Ok(KeySet(keys))
    }

    pub fn verifies(&self, id: Option<&str>, algorithm: &str, message: &[u8], tag: &[u8]) -> bool {
        let named = self.0.iter().filter(|key| id.is_none() || key.id.as_deref() == id);
        let candidates = named.filter(|key| key.algorithm.as_deref().is_none_or(|own| own == algorithm));
        candidates.take(CANDIDATES_MAX).any(|key| key.verifies(algorithm, message, tag))
    }
}

impl PublicKey {
    fn parse(key: &Value) -> Option<Self> {
        let text = |name: &str| key[name].as_str().map(str::to_owned);
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode_to_vec(key[name].as_str()?.trim_end_matches('=')).ok();
        let number =
            |name: &str| bytes(name).map(|all| all.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let material = match (key["kty"].as_str()?, key["use"].as_str().unwrap_or("sig")) {
            ("RSA", "sig") => Material::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
            ("EC", "sig") => Material::Point([vec![4], bytes("x")?, bytes("y")?].concat()),
            _ => return None,
        };
        Some(PublicKey { id: text("kid"), algorithm: text("alg"), material })
    }

    /// The algorithm must fit the type of the key, which rules out `none` and HMAC.
    fn verifies(&self, algorithm: &str, message: &[u8], tag: &[u8]) -> bool {
        let ecdsa = |curve: &'static signature::EcdsaVerificationAlgorithm, point: &[u8]| {
            UnparsedPublicKey::new(curve, point).verify(message, tag)
        };
        let verified = match (&self.material, algorithm) {
            (Material::Rsa(key), "RS256") => key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, message, tag),
            (Material::Rsa(key), "RS384") => key.verify(&signature::RSA_PKCS1_2048_8192_SHA384, message, tag),
            (Material::Rsa(key), "RS512") => key.verify(&signature::RSA_PKCS1_2048_8192_SHA512, message, tag),
            (Material::Point(point), "ES256") => ecdsa(&signature::ECDSA_P256_SHA256_FIXED, point),
            (Material::Point(point), "ES384") => ecdsa(&signature::ECDSA_P384_SHA384_FIXED, point),
            (Material::Point(point), "ES512") => ecdsa(&signature::ECDSA_P521_SHA512_FIXED, point),
            _ => return false,
        };
        verified.is_ok()
    }
}
