//! A cache of signing keys by access key, region and service.
//!
//! Deriving a key takes four HMACs. A key is cached only after it has verified a signature, so a client without a
//! secret cannot fill the cache.

use super::credentials::SecretKey;
use super::scope::Scope;
use anabranch_types::Region;
use aws_lc_rs::hmac::Key;
use parking_lot::Mutex;
use std::collections::HashMap;

/// The cache is cleared when it reaches this size. Each key is then derived again on its next use.
const KEYS_MAX: usize = 4096;

#[derive(Clone, PartialEq, Eq, Hash)]
struct CacheKey {
    access_key: String,
    region: Region,
    service: &'static str,
}

struct CachedKey {
    day: String,
    /// The secret that `key` is derived from. A rotated secret must not match the old key.
    secret: SecretKey,
    key: Key,
}

/// Holds one day's key per entry.
#[derive(Default)]
pub(super) struct SigningKeys {
    cache: Mutex<HashMap<CacheKey, CachedKey>>,
}

impl SigningKeys {
    /// The key for `scope`, from the cache or derived.
    pub(super) fn get(&self, secret: &SecretKey, scope: &Scope) -> Key {
        let cache = self.cache.lock();
        match cache.get(&cache_key(scope)) {
            Some(found) if found.day == scope.day && found.secret == *secret => found.key.clone(),
            _ => {
                drop(cache);
                derive(secret, scope)
            }
        }
    }

    /// Caches a key that has verified a signature.
    pub(super) fn insert(&self, secret: &SecretKey, scope: &Scope, key: Key) {
        let mut cache = self.cache.lock();
        let name = cache_key(scope);
        if cache.get(&name).is_some_and(|found| found.day == scope.day && found.secret == *secret) {
            return;
        }
        if cache.len() >= KEYS_MAX && !cache.contains_key(&name) {
            cache.clear();
        }
        cache.insert(name, CachedKey { day: scope.day.clone(), secret: secret.clone(), key });
    }
}

fn cache_key(scope: &Scope) -> CacheKey {
    CacheKey { access_key: scope.access_key.clone(), region: scope.region.clone(), service: scope.service }
}

pub(super) fn derive(secret: &SecretKey, scope: &Scope) -> Key {
    anabranch_sigv4::derive_key(secret.as_bytes(), &scope.day, scope.region.as_str(), scope.service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::hmac::{HMAC_SHA256, sign};

    fn scope(access_key: &str, day: &str) -> Scope {
        let date = format!("{day}T000000Z");
        Scope::read(&format!("{access_key}/{day}/us-east-1/kinesis/aws4_request"), &date, None, "kinesis")
            .expect("scope is valid")
    }

    fn tag(key: &Key) -> Vec<u8> {
        sign(key, b"message").as_ref().to_vec()
    }

    #[test]
    fn a_cached_key_is_the_derived_key() {
        let (keys, secret, scope) = (SigningKeys::default(), SecretKey::new("s"), scope("A", "20130524"));
        let derived = keys.get(&secret, &scope);
        keys.insert(&secret, &scope, derived.clone());
        assert_eq!(tag(&keys.get(&secret, &scope)), tag(&derived));
        assert_eq!(keys.cache.lock().len(), 1);
    }

    #[test]
    fn a_changed_secret_or_day_derives_a_new_key() {
        let (keys, scope) = (SigningKeys::default(), scope("A", "20130524"));
        let old = keys.get(&SecretKey::new("old"), &scope);
        keys.insert(&SecretKey::new("old"), &scope, old.clone());
        assert_ne!(tag(&keys.get(&SecretKey::new("new"), &scope)), tag(&old));
        assert_ne!(tag(&keys.get(&SecretKey::new("old"), &self::scope("A", "20130525"))), tag(&old));
    }

    #[test]
    fn the_cache_never_outgrows_its_bound() {
        let (keys, secret) = (SigningKeys::default(), SecretKey::new("s"));
        let key = Key::new(HMAC_SHA256, b"any");
        for index in 0..=KEYS_MAX {
            keys.insert(&secret, &scope(&format!("A{index}"), "20130524"), key.clone());
        }
        assert_eq!(keys.cache.lock().len(), 1);
    }
}
