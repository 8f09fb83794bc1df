//! Receipt handles.
//!
//! ```text
//! handle = base64url of: version u8 = 1 | kind u8 | shard u32 | counter u64 | delivery u64 | 14 bytes of HMAC-SHA256
//! ```
//!
//! The key is the queue's own secret, because a handle outlives the rotation of a token key.

use anabranch_catalog::TokenSecret;
use anabranch_queue::{Kind, RecordKey};
use anabranch_types::{Counter, ShardId};
use aws_lc_rs::{constant_time, hmac};
use base64_simd::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};

const VERSION: u8 = 1;
const BODY_BYTES: usize = 22;
const TAG_BYTES: usize = 14;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Handle {
    pub kind: Kind,
    pub record: RecordKey,
    pub delivery: u64,
}

pub(crate) struct HandleKey(hmac::Key);

impl HandleKey {
    pub fn new(secret: &TokenSecret) -> Self {
        HandleKey(hmac::Key::new(hmac::HMAC_SHA256, secret.bytes()))
    }

    pub fn issue(&self, Handle { kind, record: (shard, counter), delivery }: Handle) -> String {
        let mut bytes: Vec<u8> = Vec::with_capacity(BODY_BYTES + TAG_BYTES);
        bytes.put_slice(&[VERSION, kind as u8]);
        bytes.put_u32(shard.0);
        bytes.put_u64(counter.bits());
        bytes.put_u64(delivery);
        let tag = hmac::sign(&self.0, &bytes);
        bytes.put_slice(&tag.as_ref()[..TAG_BYTES]);
        URL_SAFE_NO_PAD.encode_to_string(bytes)
    }

    /// `None` unless this key has issued `text`.
    pub fn verify(&self, text: &str) -> Option<Handle> {
        let bytes = URL_SAFE_NO_PAD.decode_to_vec(text).ok()?;
        let (body, tag) = bytes.split_at_checked(BODY_BYTES)?;
        constant_time::verify_slices_are_equal(tag, &hmac::sign(&self.0, body).as_ref()[..TAG_BYTES]).ok()?;
        let mut fields = body.strip_prefix(&[VERSION])?;
        let kind = *Kind::ALL.get(usize::from(fields.get_u8()))?;
        let record = (ShardId(fields.get_u32()), Counter::from_bits(fields.get_u64())?);
        Some(Handle { kind, record, delivery: fields.get_u64() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_is_valid_only_unchanged_and_in_its_queue() {
        let [key, other] = [1, 2].map(|byte| HandleKey::new(&TokenSecret::new([byte; 32])));
        let handle = Handle { kind: Kind::DeadLetter, record: (ShardId(3), Counter::new(1, 2, 3)), delivery: 4 };
        let text = key.issue(handle);
        assert_eq!((key.verify(&text), other.verify(&text)), (Some(handle), None));
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed.replace_range(at..=at, if &text[at..=at] == "A" { "B" } else { "A" });
            assert_eq!((key.verify(&changed), key.verify(&text[..at])), (None, None));
        }
    }
}
