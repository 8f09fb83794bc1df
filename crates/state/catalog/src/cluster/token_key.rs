//! The keys that encrypt iterators and page tokens (D17).
//!
//! They are in the catalog because every gateway must decrypt the tokens of every other. The proposer supplies the
//! random bytes.

use crate::codec::fields;
use crate::limits::{PREVIOUS_TOKEN_KEY_VALID, TOKEN_KEY_PROPAGATION};
use anabranch_types::Timestamp;
use std::fmt;

/// 32 secret bytes. Never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenSecret {
    bytes: [u8; 32],
}

impl TokenSecret {
    /// `bytes` come from the proposer's random source.
    pub fn new(bytes: [u8; 32]) -> Self {
        TokenSecret { bytes }
    }

    pub fn bytes(&self) -> &[u8; 32] {
        &self.bytes
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSecret(..)")
    }
}

fields!(TokenSecret { bytes });

/// One key; tokens name it by its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenKey {
    /// Starts at 1 and increases with each rotation.
    pub id: u32,
    pub secret: TokenSecret,
    /// When it came into use.
    pub created: Timestamp,
}

fields!(TokenKey { id, secret, created });

/// The result of looking up a key id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyLookup<'k> {
    /// The key can decrypt tokens.
    Valid(&'k TokenKey),
    Expired {
        /// The latest time at which it can have issued a token.
        issued_until: Timestamp,
    },
    /// No key ever had this id.
    Unknown,
}

/// The newest key, and its predecessor, which stays valid for ten minutes after a rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenKeys {
    /// Decrypts tokens at once, and issues them once it has propagated. Its id is `previous.id + 1`.
    pub current: TokenKey,
    /// `None` until the first rotation.
    pub previous: Option<TokenKey>,
}

fields!(TokenKeys { current, previous });

impl TokenKeys {
    /// When the previous key expires, if there is one: ten minutes after the current key was created.
    pub fn previous_valid_until(&self) -> Option<Timestamp> {
        self.previous.as_ref().map(|_| self.current.created.plus(PREVIOUS_TOKEN_KEY_VALID))
    }

    /// The key that issues tokens at `now`. For one minute after a rotation this is still the previous key, so a
    /// gateway whose catalog lags by less than that can decrypt every token.
    pub fn issuing_key(&self, now: Timestamp) -> &TokenKey {
        let spread = now >= self.current.created.plus(TOKEN_KEY_PROPAGATION);
        self.previous.as_ref().filter(|_| !spread).unwrap_or(&self.current)
    }

    /// Looks up the key `id` at `now`.
    ///
    /// A replaced key outlives its tokens, so every token of an expired key has expired too.
    pub fn find(&self, id: u32, now: Timestamp) -> KeyLookup<'_> {
        if id == 0 || id > self.current.id {
            return KeyLookup::Unknown;
        }
        let replaced = match &self.previous {
            _ if id == self.current.id => return KeyLookup::Valid(&self.current),
            Some(previous) if previous.id == id => {
                if now < self.current.created.plus(PREVIOUS_TOKEN_KEY_VALID) {
                    return KeyLookup::Valid(previous);
                }
                self.current.created
            }
            // Older keys were replaced no later than when the previous key was created.
            Some(previous) => previous.created,
            None => self.current.created,
        };
        KeyLookup::Expired { issued_until: replaced.plus(TOKEN_KEY_PROPAGATION) }
    }
}
