//! Decodes the event stream of SubscribeToShard.

use super::{Fetched, Lane};
use crate::endpoint::{Endpoint, RESPONSE_BYTES_MAX, ResponseBody};
use crate::retry::CallError;
use bytes::Bytes;
use tokio::sync::SemaphorePermit;

/// The length of the message, the length of its headers, and a checksum.
const PRELUDE_BYTES: usize = 12;
/// An event that took this long to arrive was not waiting in a buffer.
const FRESH_AFTER_MS: u64 = 500;

pub(super) struct Subscription<'a> {
    body: ResponseBody,
    unread: Bytes,
    /// The part of the next message that has arrived, and the memory for all of it.
    message: Vec<u8>,
    memory: Option<SemaphorePermit<'a>>,
    read_ms: u64,
}

impl<'a> Subscription<'a> {
    pub fn new(body: ResponseBody, read_ms: u64) -> Self {
        Subscription { body, unread: Bytes::new(), message: Vec::new(), memory: None, read_ms }
    }

    /// `None` when the subscription has ended. Cancelling it loses nothing.
    pub async fn next(&mut self, endpoint: &Endpoint, lane: &'a Lane) -> Result<Option<Fetched<'a>>, CallError> {
        let corrupt = || CallError::new(500, "invalid event", "its length or checksum is wrong");
        loop {
            let waiting_ms = endpoint.now_ms();
            if !self.fill(endpoint, PRELUDE_BYTES).await? {
                return Ok(None);
            }
            if endpoint.now_ms() > waiting_ms + FRESH_AFTER_MS {
                self.read_ms = waiting_ms;
            }

            let length = number(&self.message[..4]);
            if length > RESPONSE_BYTES_MAX {
                return Err(corrupt());
            }
            if self.memory.is_none() {
                self.memory = Some(lane.reserve(length).await);
            }
            self.fill(endpoint, length).await?;

            let message = Bytes::from(std::mem::take(&mut self.message));
            let memory = self.memory.take();
            match decode(&message).ok_or_else(corrupt)? {
                (Ok("SubscribeToShardEvent"), json) => {
                    return Ok(Some((message.slice_ref(json), memory, self.read_ms)));
                }
                (Ok(_), _) => {}
                (Err(code), json) => return Err(CallError::new(400, code, &String::from_utf8_lossy(json))),
            }
        }
    }

    /// Returns false if the body ends first.
    async fn fill(&mut self, endpoint: &Endpoint, length: usize) -> Result<bool, CallError> {
        let message = &mut self.message;
        message.reserve_exact(length.saturating_sub(message.len()));
        while message.len() < length {
            if self.unread.is_empty() {
                let Some(chunk) = self.body.next_chunk(endpoint).await? else { return Ok(false) };
                self.unread = chunk;
            }
            let count = self.unread.len().min(length - message.len());
            message.extend_from_slice(&self.unread.split_to(count));
        }
        Ok(true)
    }
}

fn number(big_endian: &[u8]) -> usize {
    big_endian.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte))
}

/// Splits off a value whose length is in the first `width` bytes.
fn prefixed(bytes: &[u8], width: usize) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_at_checked(width)?;
    rest.split_at_checked(number(length))
}

/// Returns the type of the event or the exception, and the payload.
fn decode(message: &[u8]) -> Option<(Result<&str, &str>, &[u8])> {
    let (checked, _) =
        message.split_last_chunk::<4>().filter(|(rest, sum)| crc32fast::hash(rest).to_be_bytes() == **sum)?;
    let (prelude, rest) = checked.split_at_checked(PRELUDE_BYTES)?;
    let (mut headers, payload) = rest.split_at_checked(number(&prelude[4..8]))?;
    loop {
        let (name, rest) = prefixed(headers, 1)?;
        let (value, rest) = match rest.split_first()? {
            (6 | 7, rest) => prefixed(rest, 2)?,
            // Values of the other types have fixed sizes.
            (kind, rest) => rest.split_at_checked(*[0, 0, 1, 2, 4, 8, 0, 0, 8, 16].get(usize::from(*kind))?)?,
        };
        match name {
            b":event-type" => return Some((Ok(std::str::from_utf8(value).ok()?), payload)),
            b":exception-type" | b":error-code" => return Some((Err(std::str::from_utf8(value).ok()?), payload)),
            _ => headers = rest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn a_changed_message_is_rejected_and_never_panics() {
        let checked = |body: &[u8]| [body, &crc32fast::hash(body).to_be_bytes()[..]].concat();
        let body = b"\0\0\0\x2a\0\0\0\x18....\x01n\x02\x09\x0f:exception-type\x07\0\x01E{}";
        assert_eq!(decode(&checked(body)), Some((Err("E"), &b"{}"[..])));
        for seed in 0..2000 {
            let (random, mut message) = (SeededRandom::new(seed), checked(body));
            message[random.u64() as usize % body.len()] ^= (random.u64() as u8).max(1);
            assert_eq!(decode(&message), None);
            let _ = decode(&checked(&message[..random.u64() as usize % message.len()]));
        }
    }
}
