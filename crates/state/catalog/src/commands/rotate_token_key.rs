//! Rotates the token key (D17).

use crate::apply::Apply;
use crate::cluster::token_key::{TokenKey, TokenKeys, TokenSecret};
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use anabranch_types::Timestamp;

command! {
    /// The current key becomes the previous one, and stays valid for ten minutes. Idempotent for the same secret.
    pub struct RotateTokenKey -> Result<TokenKeyRotated, RotateTokenKeyError> {
        /// The new key, from the proposer's random source.
        pub secret: TokenSecret,
        /// The proposer's time.
        pub now: Timestamp,
    }
}

encoded! {
    /// The key is in use.
    #[derive(Copy)]
    pub struct TokenKeyRotated {
        pub id: u32,
    }
}

encoded! {
    #[derive(thiserror::Error)]
    pub enum RotateTokenKeyError {
        /// There is no cluster yet.
        #[error("the cluster is not bootstrapped")]
        1 => NotBootstrapped,
        /// Tokens of the previous key may still be valid, and a rotation would discard it.
        #[error("the previous token key is valid until {until}")]
        2 => TooSoon {
            /// When the previous key expires.
            until: Timestamp,
        },
    }
}

impl Apply for RotateTokenKey {
    fn apply(self, edit: &mut Edit<'_>) -> Result<TokenKeyRotated, RotateTokenKeyError> {
        let keys = edit.catalog().token_keys().ok_or(RotateTokenKeyError::NotBootstrapped)?;
        if keys.current.secret == self.secret {
            return Ok(TokenKeyRotated { id: keys.current.id });
        }
        if let Some(until) = keys.previous_valid_until().filter(|until| self.now < *until) {
            return Err(RotateTokenKeyError::TooSoon { until });
        }
        let previous = keys.current.clone();
        let id = previous.id + 1;
        // A clock behind the last rotation's must not shorten the previous key's ten minutes.
        let created = self.now.max(previous.created);
        let current = TokenKey { id, secret: self.secret, created };
        edit.put_token_keys(TokenKeys { current, previous: Some(previous) });
        Ok(TokenKeyRotated { id })
    }
}
