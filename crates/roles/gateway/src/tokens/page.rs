//! Page tokens of the List operations.
//!
//! ```text
//! contents = version u8 = 1 | kind u8 | issued ms u64 | rest
//!   kind 1, shards   stream uid u64 | after u32 | as of ms u64 | filter u8 | filter value u64
//!   kind 2, streams  the name the page starts after
//!   kind 3, consumers  stream uid u64 | the name the page starts after
//!   kind 4, queues, and kind 5, channels  id u128 | the name the page starts after
//! ```
//! All integers little-endian. Filters: 1 after shard id, 2 at trim horizon, 3 from trim horizon,
//! 4 at latest, 5 at timestamp, 6 from timestamp.

use super::cipher::{self, InvalidToken, Purpose, TokenError};
use anabranch_catalog::{ShardFilter, TokenKey, TokenKeys};
use anabranch_runtime::Random;
use anabranch_service::{ApiError, messages};
use anabranch_types::{AttachmentId, AttachmentKind, ConsumerName, ShardId, StreamName, StreamUid, Timestamp, limits};
use bytes::{Buf, BufMut};

const VERSION: u8 = 1;
const KIND_SHARDS: u8 = 1;
const KIND_STREAMS: u8 = 2;
const KIND_CONSUMERS: u8 = 3;
const KIND_QUEUES: u8 = 4;
const KIND_CHANNELS: u8 = 5;

/// Where a listing continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cursor {
    /// The shards after `after` that `filter` selects as of the first page.
    Shards {
        stream: StreamUid,
        after: ShardId,
        as_of: Timestamp,
        filter: ShardFilter,
    },
    Streams {
        after: StreamName,
    },
    Consumers {
        stream: StreamUid,
        after: ConsumerName,
    },
    Attachments {
        kind: AttachmentKind,
        id: AttachmentId,
        after: ConsumerName,
    },
}

/// A cursor and when its token was issued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Page {
    pub issued: Timestamp,
    pub cursor: Cursor,
}

impl Page {
    pub(crate) fn encrypt(&self, key: &TokenKey, random: &dyn Random) -> String {
        let mut contents = vec![VERSION];
        match &self.cursor {
            Cursor::Shards { stream, after, as_of, filter } => {
                contents.put_u8(KIND_SHARDS);
                contents.put_u64_le(self.issued.as_millis());
                contents.put_u64_le(stream.0);
                contents.put_u32_le(after.0);
                contents.put_u64_le(as_of.as_millis());
                let (kind, value) = filter_out(*filter);
                contents.put_u8(kind);
                contents.put_u64_le(value);
            }
            Cursor::Streams { after } => {
                contents.put_u8(KIND_STREAMS);
                contents.put_u64_le(self.issued.as_millis());
                contents.put_slice(after.as_str().as_bytes());
            }
            Cursor::Consumers { stream, after } => {
                contents.put_u8(KIND_CONSUMERS);
                contents.put_u64_le(self.issued.as_millis());
                contents.put_u64_le(stream.0);
                contents.put_slice(after.as_str().as_bytes());
            }
            Cursor::Attachments { kind, id, after } => {
                contents.put_u8(if *kind == AttachmentKind::Queue { KIND_QUEUES } else { KIND_CHANNELS });
                contents.put_u64_le(self.issued.as_millis());
                contents.put_u128_le(id.0);
                contents.put_slice(after.as_str().as_bytes());
            }
        }

        cipher::encrypt(Purpose::Page, &contents, key, random)
    }

    /// # Errors
    /// [`TokenError`] if `text` is not a page token under a key that is valid at `now`.
    pub(crate) fn decrypt(text: &str, keys: &TokenKeys, now: Timestamp) -> Result<Self, TokenError> {
        let contents = cipher::decrypt(Purpose::Page, text, keys, now)?;
        let mut rest = &contents[..];
        if rest.remaining() < 10 || rest.get_u8() != VERSION {
            return Err(InvalidToken.into());
        }

        let kind = rest.get_u8();
        let issued = Timestamp::from_millis(rest.get_u64_le());
        let cursor = match kind {
            KIND_SHARDS if rest.remaining() == 29 => Cursor::Shards {
                stream: StreamUid(rest.get_u64_le()),
                after: ShardId(rest.get_u32_le()),
                as_of: Timestamp::from_millis(rest.get_u64_le()),
                filter: filter_in(rest.get_u8(), rest.get_u64_le())?,
            },
            KIND_STREAMS => {
                let name = std::str::from_utf8(rest).map_err(|_| InvalidToken)?;
                Cursor::Streams { after: StreamName::new(name).map_err(|_| InvalidToken)? }
            }
            KIND_CONSUMERS if rest.remaining() > 8 => {
                let stream = StreamUid(rest.get_u64_le());
                let name = std::str::from_utf8(rest).map_err(|_| InvalidToken)?;
                Cursor::Consumers { stream, after: ConsumerName::new(name).map_err(|_| InvalidToken)? }
            }
            KIND_QUEUES | KIND_CHANNELS if rest.remaining() > 16 => {
                let kind = if kind == KIND_QUEUES { AttachmentKind::Queue } else { AttachmentKind::Channel };
                let id = AttachmentId(rest.get_u128_le());
                let name = std::str::from_utf8(rest).map_err(|_| InvalidToken)?;
                Cursor::Attachments { kind, id, after: ConsumerName::new(name).map_err(|_| InvalidToken)? }
            }
            _ => return Err(InvalidToken.into()),
        };
        Ok(Page { issued, cursor })
    }
}

/// Decrypts a client's page token.
///
/// # Errors
/// `ExpiredNextToken` if it is older than [`limits::NEXT_TOKEN_VALID`] or its key has expired. `InvalidArgument` if it
/// is not a page token.
pub(crate) fn decrypt_cursor(token: &str, keys: &TokenKeys, now: Timestamp) -> Result<Cursor, ApiError> {
    match Page::decrypt(token, keys, now) {
        Ok(page) if now > page.issued.plus(limits::NEXT_TOKEN_VALID) => Err(messages::next_token_expired()),
        Ok(page) => Ok(page.cursor),
        Err(TokenError::KeyExpired(_)) => Err(messages::next_token_expired()),
        Err(TokenError::InvalidToken(_)) => Err(messages::invalid_next_token()),
    }
}

fn filter_out(filter: ShardFilter) -> (u8, u64) {
    match filter {
        ShardFilter::AfterShardId(id) => (1, u64::from(id.0)),
        ShardFilter::AtTrimHorizon => (2, 0),
        ShardFilter::FromTrimHorizon => (3, 0),
        ShardFilter::AtLatest => (4, 0),
        ShardFilter::AtTimestamp(at) => (5, at.as_millis()),
        ShardFilter::FromTimestamp(at) => (6, at.as_millis()),
    }
}

fn filter_in(kind: u8, value: u64) -> Result<ShardFilter, InvalidToken> {
    match kind {
        1 => u32::try_from(value).map(|id| ShardFilter::AfterShardId(ShardId(id))).map_err(|_| InvalidToken),
        2 => Ok(ShardFilter::AtTrimHorizon),
        3 => Ok(ShardFilter::FromTrimHorizon),
        4 => Ok(ShardFilter::AtLatest),
        5 => Ok(ShardFilter::AtTimestamp(Timestamp::from_millis(value))),
        6 => Ok(ShardFilter::FromTimestamp(Timestamp::from_millis(value))),
        _ => Err(InvalidToken),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_catalog::TokenSecret;
    use anabranch_runtime::SeededRandom;
    use proptest::prelude::*;

    fn keys() -> TokenKeys {
        let current = TokenKey { id: 1, secret: TokenSecret::new([3; 32]), created: Timestamp::EPOCH };
        TokenKeys { current, previous: None }
    }

    proptest! {
        #[test]
        fn a_consumer_page_token_round_trips(uid: u64, name in "[a-zA-Z0-9_.-]{1,128}", issued in 0u64..1 << 40) {
            let cursor = Cursor::Consumers { stream: StreamUid(uid), after: ConsumerName::new(&name).expect("valid") };
            let page = Page { issued: Timestamp::from_millis(issued), cursor };
            let token = page.encrypt(&keys().current, &SeededRandom::new(uid));
            prop_assert_eq!(Page::decrypt(&token, &keys(), Timestamp::EPOCH), Ok(page));
        }

        #[test]
        fn a_shard_page_token_round_trips(uid: u64, after in 0u32..1 << 31, kind in 1u8..7, value in 0u64..1 << 31) {
            let filter = filter_in(kind, value).expect("known kind");
            let as_of = Timestamp::from_millis(value / 2);
            let cursor = Cursor::Shards { stream: StreamUid(uid), after: ShardId(after), as_of, filter };
            let page = Page { issued: Timestamp::from_millis(value), cursor };
            let token = page.encrypt(&keys().current, &SeededRandom::new(uid));
            prop_assert_eq!(Page::decrypt(&token, &keys(), Timestamp::EPOCH), Ok(page));
        }
    }

    #[test]
    fn a_page_of_a_forgotten_key_has_expired() {
        let cursor = Cursor::Streams { after: StreamName::new("orders").expect("valid") };
        let token = Page { issued: Timestamp::EPOCH, cursor }.encrypt(&keys().current, &SeededRandom::new(1));
        let key = |id: u32| TokenKey { id, ..keys().current };
        let later = TokenKeys { current: key(3), previous: Some(key(2)) };
        assert_eq!(decrypt_cursor(&token, &later, Timestamp::EPOCH), Err(messages::next_token_expired()));
    }

    #[test]
    fn a_stream_page_token_round_trips() {
        let cursor = Cursor::Streams { after: StreamName::new("orders").expect("valid") };
        let page = Page { issued: Timestamp::from_millis(5), cursor };
        let token = page.encrypt(&keys().current, &SeededRandom::new(1));
        assert_eq!(Page::decrypt(&token, &keys(), Timestamp::EPOCH), Ok(page));
    }
}
