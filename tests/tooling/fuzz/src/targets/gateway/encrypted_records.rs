//! The records of an encrypted stream, from storage to the reader.

use super::world::{DATA_KEY, STREAM, World, of_default_account, stream_name};
use crate::input::Input;
use crate::time;
use anabranch_service::{ErrorCode, GetShardIterator, IteratorStart, Kinesis, StreamSelector};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

/// Version 1, data key 1.
const START: [u8; 5] = [1, 0, 0, 0, 1];
const SALT: [u8; 16] = [5; 16];
const NUMBER: [u8; 4] = [0, 0, 0, 3];
/// The bytes of the header and the authentication tag.
const AROUND: usize = 25 + 16;
/// The fake storage's script uses one-byte lengths.
const RECORD_BYTES_MAX: usize = 255;

struct Stored {
    bytes: Vec<u8>,
    /// The data and partition key, unless the record is corrupt.
    opened: Option<(Vec<u8>, Vec<u8>)>,
}

/// Readers get the plaintext up to the first corrupt record. The next read starts at that record.
pub fn encrypted_records(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let count = input.byte() % 8;
    let records: Vec<Stored> = (0..count).map(|_| stored(&mut input)).collect();
    let intact: Vec<_> = records.iter().map_while(|record| record.opened.clone()).collect();
    time::run(async {
        let world = World::new(&script(&records));
        let stream = StreamSelector::by_name(stream_name());
        let start = GetShardIterator { stream, shard: "shardId-0".to_owned(), start: IteratorStart::TrimHorizon };
        let iterator = world.gateway.get_shard_iterator(&of_default_account(), start).await.expect("a shard");
        let slice = match world.read(&iterator.0).await {
            Ok(slice) => slice,
            Err(error) => {
                let starts_corrupt = intact.is_empty() && !records.is_empty();
                return assert!(starts_corrupt && error.code == ErrorCode::InternalFailure, "{error}");
            }
        };
        let returned = slice.records.iter().map(|record| (record.data.to_vec(), record.partition_key.to_vec()));
        assert_eq!(returned.collect::<Vec<_>>(), intact);
        assert_eq!(world.take_read_from(), Some(0));
        let next = slice.next.expect("the shard is open");
        world.read(&next.0).await.expect("storage responds as before");
        assert_eq!(world.take_read_from(), Some(intact.len() as u64 + 1), "where the next read begins");
    });
}

/// Builds a record with arbitrary contents, and may corrupt it.
fn stored(input: &mut Input<'_>) -> Stored {
    let (edits, contents) = (input.byte() % 3, input.short());
    let contents = &contents[..contents.len().min(RECORD_BYTES_MAX - AROUND)];
    let encrypted = encrypt(contents);
    let mut bytes = input.edited(&encrypted, edits);
    bytes.truncate(RECORD_BYTES_MAX);
    let opened = if bytes == encrypted { parts(contents) } else { None };
    Stored { bytes, opened }
}

/// Encrypts according to docs/internals/formats/shard.md, independently of the gateway's code.
fn encrypt(contents: &[u8]) -> Vec<u8> {
    let uid = STREAM.0.to_be_bytes();
    let info = [&b"anabranch record"[..], &uid[..]];
    let secret = Salt::new(HKDF_SHA256, &SALT).extract(&DATA_KEY);
    let record_key = secret.expand(&info, &AES_256_GCM).expect("32 bytes are one block of the digest");
    let mut nonce = [0; NONCE_LEN];
    nonce[8..].copy_from_slice(&NUMBER);
    let head = [&START[..], &SALT, &NUMBER].concat();
    let mut encrypted = contents.to_vec();
    let cipher = LessSafeKey::new(UnboundKey::from(record_key));
    let result = cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&head), &mut encrypted);
    result.expect("a short record");
    [head, encrypted].concat()
}

/// Splits the plaintext: the data, then the partition key, then the key's length.
fn parts(contents: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (both, key_bytes) = contents.split_last_chunk::<2>()?;
    let data_bytes = both.len().checked_sub(usize::from(u16::from_be_bytes(*key_bytes)))?;
    let (data, key) = both.split_at(data_bytes);
    Some((data.to_vec(), key.to_vec()))
}

/// Builds the script that makes storage return `records`, with counters from 1.
fn script(records: &[Stored]) -> Vec<u8> {
    // A counter has 63 bits, and is followed by the time of arrival.
    let counter = |number: usize| ((number as u64) << 1).to_le_bytes();
    let mut script = vec![0, records.len() as u8];
    for (place, record) in records.iter().enumerate() {
        script.extend_from_slice(&counter(place + 1));
        script.extend_from_slice(&[0; 8]);
        // An encrypted record has no separate partition key.
        script.extend_from_slice(&[0, record.bytes.len() as u8]);
        script.extend_from_slice(&record.bytes);
    }
    script.extend_from_slice(&counter(records.len() + 1));
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_is_encrypted_here_decrypts() {
        let record = b"\0\x06dkey\0\x03";
        assert_eq!(stored(&mut Input::new(record)).opened, Some((b"d".to_vec(), b"key".to_vec())));
        encrypted_records(&[&[1], &record[..]].concat());
    }
}
