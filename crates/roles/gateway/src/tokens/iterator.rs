//! Shard iterators: a position in a shard and the time of issue.
//!
//! ```text
//! contents = version u8 = 1 | stream uid u64 | shard u32 | counter u64 | issued ms u64 | stream name
//! ```
//!
//! Integers are little-endian. The uid keeps an iterator of a deleted stream from reading a new stream of the same name
//! (D17).

use super::cipher::{self, InvalidToken, Purpose, TokenError};
use anabranch_catalog::{TokenKey, TokenKeys};
use anabranch_runtime::Random;
use anabranch_types::{Counter, ShardId, StreamName, StreamUid, Timestamp};
use bytes::{Buf, BufMut};

const VERSION: u8 = 1;

/// The contents of a shard iterator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Position {
    pub stream: StreamUid,
    /// Used in messages. The uid identifies the stream.
    pub name: StreamName,
    pub shard: ShardId,
    /// The first unread counter.
    pub next: Counter,
    pub issued: Timestamp,
}

impl Position {
    pub(crate) fn encrypt(&self, key: &TokenKey, random: &dyn Random) -> String {
        let mut contents = Vec::with_capacity(29 + self.name.as_str().len());
        contents.put_u8(VERSION);
        contents.put_u64_le(self.stream.0);
        contents.put_u32_le(self.shard.0);
        contents.put_u64_le(self.next.bits());
        contents.put_u64_le(self.issued.as_millis());
        contents.put_slice(self.name.as_str().as_bytes());
        cipher::encrypt(Purpose::Iterator, &contents, key, random)
    }

    /// # Errors
    /// [`TokenError`] if `text` is not an iterator under a key that is valid at `now`.
    pub(crate) fn decrypt(text: &str, keys: &TokenKeys, now: Timestamp) -> Result<Self, TokenError> {
        let contents = cipher::decrypt(Purpose::Iterator, text, keys, now)?;
        let mut rest = &contents[..];
        if rest.remaining() < 29 || rest.get_u8() != VERSION {
            return Err(InvalidToken.into());
        }
        Ok(Position {
            stream: StreamUid(rest.get_u64_le()),
            shard: ShardId(rest.get_u32_le()),
            next: Counter::from_bits(rest.get_u64_le()).ok_or(InvalidToken)?,
            issued: Timestamp::from_millis(rest.get_u64_le()),
            name: std::str::from_utf8(rest).ok().and_then(|n| StreamName::new(n).ok()).ok_or(InvalidToken)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_catalog::TokenSecret;
    use anabranch_runtime::SeededRandom;
    use proptest::prelude::*;

    const INVALID_TOKEN: Result<Position, TokenError> = Err(TokenError::InvalidToken(InvalidToken));

    fn key(id: u32) -> TokenKey {
        TokenKey { id, secret: TokenSecret::new([id as u8; 32]), created: Timestamp::EPOCH }
    }

    fn keys(current: u32) -> TokenKeys {
        TokenKeys { current: key(current), previous: (current > 1).then(|| key(current - 1)) }
    }

    fn decrypt(text: &str, keys: &TokenKeys) -> Result<Position, TokenError> {
        Position::decrypt(text, keys, Timestamp::from_millis(1_000))
    }

    fn position() -> Position {
        Position {
            stream: StreamUid(7),
            name: StreamName::new(&"n".repeat(128)).expect("valid"),
            shard: ShardId(3),
            next: Counter::new(0, 99, 5),
            issued: Timestamp::from_millis(1_000),
        }
    }

    #[test]
    fn an_iterator_decrypts_under_the_current_and_the_previous_key() {
        let token = position().encrypt(&key(1), &SeededRandom::new(1));
        assert!(token.len() <= 512, "an iterator has at most 512 characters");
        assert_eq!(decrypt(&token, &keys(2)), Ok(position()));
        assert_eq!(decrypt(&token, &keys(1)), Ok(position()));
    }

    #[test]
    fn an_iterator_of_a_forgotten_key_has_expired() {
        let token = position().encrypt(&key(1), &SeededRandom::new(1));
        assert!(matches!(decrypt(&token, &keys(3)), Err(TokenError::KeyExpired(_))));
    }

    #[test]
    fn an_iterator_of_another_secret_or_an_unknown_key_is_invalid() {
        let never_made = position().encrypt(&key(4), &SeededRandom::new(1));
        assert_eq!(decrypt(&never_made, &keys(3)), INVALID_TOKEN);
        let token = position().encrypt(&key(1), &SeededRandom::new(1));
        let forged = TokenKey { secret: TokenSecret::new([9; 32]), ..key(1) };
        assert_eq!(decrypt(&token, &TokenKeys { current: forged, previous: None }), INVALID_TOKEN);
    }

    #[test]
    fn a_page_token_is_invalid_as_an_iterator() {
        let page = cipher::encrypt(Purpose::Page, &[1; 40], &key(1), &SeededRandom::new(1));
        assert_eq!(decrypt(&page, &keys(1)), INVALID_TOKEN);
    }

    proptest! {
        #[test]
        fn a_modified_or_truncated_iterator_is_invalid(at in 0usize..200, bit in 0u8..8) {
            let mut token = position().encrypt(&key(1), &SeededRandom::new(1)).into_bytes();
            let at = at % token.len();
            token[at] ^= 1 << bit;
            if let Ok(text) = std::str::from_utf8(&token) {
                prop_assert_eq!(decrypt(text, &keys(1)), INVALID_TOKEN);
            }
            let whole = position().encrypt(&key(1), &SeededRandom::new(1));
            prop_assert_eq!(decrypt(&whole[..at], &keys(1)), INVALID_TOKEN);
        }

        #[test]
        fn any_text_is_rejected_without_panic(text in ".{0,600}") {
            prop_assert_eq!(decrypt(&text, &keys(1)), INVALID_TOKEN);
        }
    }
}
