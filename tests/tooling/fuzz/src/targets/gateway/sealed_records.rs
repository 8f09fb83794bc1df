//! Records of an encrypted stream: what storage has of them, and what readers get.

use super::world::{DATA_KEY, STREAM, World, of_default_account, stream_name};
use crate::input::Input;
use crate::time;
use anabranch_api::{ErrorCode, GetShardIterator, IteratorStart, Kinesis, StreamSelector};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

/// Version 1, data key 1.
const START: [u8; 5] = [1, 0, 0, 0, 1];
const SALT: [u8; 16] = [5; 16];
const NUMBER: [u8; 4] = [0, 0, 0, 3];
/// Bytes before the contents and behind them.
const AROUND: usize = 25 + 16;
/// What storage says here has lengths of one byte.
const RECORD_BYTES_MAX: usize = 255;

struct Stored {
    bytes: Vec<u8>,
    /// Data and partition key, unless the record is damaged.
    opened: Option<(Vec<u8>, Vec<u8>)>,
}

/// Readers get what was sealed, up to the first record that is damaged; the next read begins with that one.
pub fn sealed_records(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let count = input.byte() % 8;
    let records: Vec<Stored> = (0..count).map(|_| stored(&mut input)).collect();
    let sound: Vec<_> = records.iter().map_while(|record| record.opened.clone()).collect();
    time::run(async {
        let world = World::new(&answer(&records));
        let stream = StreamSelector::by_name(stream_name());
        let start = GetShardIterator { stream, shard: "shardId-0".to_owned(), start: IteratorStart::TrimHorizon };
        let iterator = world.gateway.get_shard_iterator(&of_default_account(), start).await.expect("a shard");
        let slice = match world.read(&iterator.0).await {
            Ok(slice) => slice,
            Err(error) => {
                let begins_with_damage = sound.is_empty() && !records.is_empty();
                return assert!(begins_with_damage && error.code == ErrorCode::InternalFailure, "{error}");
            }
        };
        let told = slice.records.iter().map(|record| (record.data.to_vec(), record.partition_key.to_vec()));
        assert_eq!(told.collect::<Vec<_>>(), sound);
        assert_eq!(world.take_read_from(), Some(0));
        let next = slice.next.expect("the shard is open");
        world.read(&next.0).await.expect("storage answers as before");
        assert_eq!(world.take_read_from(), Some(sound.len() as u64 + 1), "where the next read begins");
    });
}

/// A record with any contents, damaged or not.
fn stored(input: &mut Input<'_>) -> Stored {
    let (edits, contents) = (input.byte() % 3, input.short());
    let contents = &contents[..contents.len().min(RECORD_BYTES_MAX - AROUND)];
    let sealed = seal(contents);
    let mut bytes = input.edited(&sealed, edits);
    bytes.truncate(RECORD_BYTES_MAX);
    let opened = if bytes == sealed { parts(contents) } else { None };
    Stored { bytes, opened }
}

/// Seals by docs/internals/formats/shard.md, and not by the gateway's code.
fn seal(contents: &[u8]) -> Vec<u8> {
    let uid = STREAM.0.to_be_bytes();
    let info = [&b"anabranch record"[..], &uid[..]];
    let secret = Salt::new(HKDF_SHA256, &SALT).extract(&DATA_KEY);
    let record_key = secret.expand(&info, &AES_256_GCM).expect("32 bytes are one block of the digest");
    let mut nonce = [0; NONCE_LEN];
    nonce[8..].copy_from_slice(&NUMBER);
    let head = [&START[..], &SALT, &NUMBER].concat();
    let mut sealed = contents.to_vec();
    let cipher = LessSafeKey::new(UnboundKey::from(record_key));
    let sealing = cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&head), &mut sealed);
    sealing.expect("a short record");
    [head, sealed].concat()
}

/// The data, and the partition key behind it, whose length comes last.
fn parts(contents: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (both, key_bytes) = contents.split_last_chunk::<2>()?;
    let data_bytes = both.len().checked_sub(usize::from(u16::from_be_bytes(*key_bytes)))?;
    let (data, key) = both.split_at(data_bytes);
    Some((data.to_vec(), key.to_vec()))
}

/// Has storage answer with `records`, whose counters are 1, 2 and so on.
fn answer(records: &[Stored]) -> Vec<u8> {
    // A counter has 63 bits, and is followed by the time of arrival.
    let counter = |number: usize| ((number as u64) << 1).to_le_bytes();
    let mut answer = vec![0, records.len() as u8];
    for (place, record) in records.iter().enumerate() {
        answer.extend_from_slice(&counter(place + 1));
        answer.extend_from_slice(&[0; 8]);
        // There is no partition key beside a sealed record.
        answer.extend_from_slice(&[0, record.bytes.len() as u8]);
        answer.extend_from_slice(&record.bytes);
    }
    answer.extend_from_slice(&counter(records.len() + 1));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_is_sealed_here_opens() {
        let record = b"\0\x06dkey\0\x03";
        assert_eq!(stored(&mut Input::new(record)).opened, Some((b"d".to_vec(), b"key".to_vec())));
        sealed_records(&[&[1], &record[..]].concat());
    }
}
