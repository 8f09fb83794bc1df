//! The format of an encrypted record.
//!
//! ```text
//! record     = version u8 = 1 | data key u32 | salt 16 | number u32 | ciphertext | tag 16
//!            | version u8 = 2 | data key u32 | salt 16 | number u32 | data and key bytes u32 | ciphertext | tag 16
//! ciphertext = AES-256-GCM of: data | partition key | length of the partition key u16
//! record key = HKDF-SHA256(salt, data key, info = "anabranch record" | stream uid u64)
//! nonce      = 0 u64 | number u32
//! ```
//!
//! In version 2, the data is a Zstandard frame. Its declared size lets a node without the key enforce limits.
//!
//! The header is authenticated. No nonce repeats under one record key: record numbers only increase, and each encryptor
//! derives its own key from a random salt.

use anabranch_kms::DataKey;
use anabranch_runtime::Random;
use anabranch_types::{
    COMPRESSED_RECORD_VERSION, CompressedRecords, DECLARED_BYTES_OFFSET, DataKeyId, ENCRYPTION_OVERHEAD_BYTES,
    StreamUid, expand_frames, record_bytes, write_frame,
};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use bytes::BufMut;

const VERSION: u8 = 1;
const SALT: usize = 16;
/// Version, data key id and salt.
const START: usize = 1 + 4 + SALT;
const HEAD: usize = START + 4;
const COMPRESSED_HEAD: usize = HEAD + 4;
/// Shorter records gain too little. It is below the minimum of chunks, because the store cannot compress these later.
const COMPRESSED_BYTES_MIN: usize = 512;
const TAG: usize = 16;
/// The size of the partition key's length field.
const LENGTH: usize = 2;
const PURPOSE: &[u8] = b"anabranch record";

/// Records per record key. This is at most 160 TiB, far below the limits of GCM. Source: NIST SP 800-38D, at most 2^32
/// invocations and 2^64 blocks.
pub(crate) const RECORDS_MAX: u32 = 1 << 24;

const _: () =
    assert!(HEAD + LENGTH + TAG == ENCRYPTION_OVERHEAD_BYTES, "limits subtract exactly the encryption overhead");
const _: () = assert!(HEAD == DECLARED_BYTES_OFFSET, "limits read the field after the record's number");

/// The header fields from which a record's key is derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RecordKeyId {
    /// The stream's data key.
    pub data_key: DataKeyId,
    salt: [u8; SALT],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecryptError {
    /// A newer build encrypted it.
    #[error(
        "an encrypted record has version {found}, but this node reads up to {COMPRESSED_RECORD_VERSION}: upgrade it"
    )]
    Version { found: u8 },
    /// It was modified, or was encrypted for another stream.
    #[error("an encrypted record failed authentication")]
    Corrupt,
}

/// An AES key. Each record uses it with a different nonce.
pub(crate) struct RecordKey(LessSafeKey);

/// Encrypts records of one stream. The caller must never reuse a record number.
pub(crate) struct Encryptor {
    key: RecordKey,
    id: RecordKeyId,
}

/// The data key of an encrypted record, unless its header is unreadable.
pub fn data_key_of(record: &[u8]) -> Option<DataKeyId> {
    RecordKeyId::of(record).ok().map(|id| id.data_key)
}

impl RecordKeyId {
    /// Parses a record's header.
    ///
    /// # Errors
    /// [`DecryptError`] if the header is truncated or has an unknown version.
    pub fn of(record: &[u8]) -> Result<Self, DecryptError> {
        match record.first() {
            Some(&(VERSION | COMPRESSED_RECORD_VERSION)) if record.len() >= ENCRYPTION_OVERHEAD_BYTES => {}
            Some(&(VERSION | COMPRESSED_RECORD_VERSION)) | None => return Err(DecryptError::Corrupt),
            Some(&found) => return Err(DecryptError::Version { found }),
        }
        let data_key = u32::from_be_bytes(record[1..5].try_into().expect("four bytes"));
        Ok(RecordKeyId {
            data_key: DataKeyId(data_key),
            salt: record[5..START].try_into().expect("the bytes of a salt"),
        })
    }
}

impl RecordKey {
    /// Derives the key of the records of `stream` whose header is `by`.
    pub fn derive(data_key: &DataKey, by: RecordKeyId, stream: StreamUid) -> Self {
        let uid = stream.0.to_be_bytes();
        let info = [PURPOSE, &uid[..]];
        let secret = Salt::new(HKDF_SHA256, &by.salt).extract(data_key.bytes());
        let key = secret.expand(&info, &AES_256_GCM).expect("32 bytes are one block of the digest");
        RecordKey(LessSafeKey::new(UnboundKey::from(key)))
    }

    /// Appends the data of `record` and then its partition key to `out`, and returns the length of the data. It needs
    /// two bytes more than [`record_bytes`] of spare capacity, and reserves no more whatever the record holds.
    ///
    /// # Errors
    /// [`DecryptError::Corrupt`]. The appended bytes are then undefined.
    pub fn decrypt(&self, record: &[u8], out: &mut Vec<u8>) -> Result<usize, DecryptError> {
        if record.first() != Some(&COMPRESSED_RECORD_VERSION) {
            return self.open(record, HEAD, out);
        }

        let mut opened = Vec::new();
        let frame_bytes = self.open(record, COMPRESSED_HEAD, &mut opened)?;
        let (frame, key) = opened.split_at(frame_bytes);
        let data_bytes = (record_bytes(None, record) as usize).checked_sub(key.len()).ok_or(DecryptError::Corrupt)?;
        expand_frames(frame, data_bytes, out).map_err(|_| DecryptError::Corrupt)?;
        out.extend_from_slice(key);
        Ok(data_bytes)
    }

    /// As [`RecordKey::decrypt`], but expands nothing.
    fn open(&self, record: &[u8], head_bytes: usize, out: &mut Vec<u8>) -> Result<usize, DecryptError> {
        let (head, rest) = record.split_at_checked(head_bytes).ok_or(DecryptError::Corrupt)?;
        let (ciphertext, tag) = rest.split_last_chunk::<TAG>().ok_or(DecryptError::Corrupt)?;
        let number = head[START..HEAD].try_into().expect("four bytes");

        let start = out.len();
        out.put_bytes(0, ciphertext.len());
        let opened = self.0.open_separate_gather(nonce(number), Aad::from(head), ciphertext, tag, &mut out[start..]);
        opened.map_err(|_| DecryptError::Corrupt)?;

        let (data_and_key, length) = out[start..].split_last_chunk::<LENGTH>().ok_or(DecryptError::Corrupt)?;
        let key_bytes = usize::from(u16::from_be_bytes(*length));
        let data_bytes = data_and_key.len().checked_sub(key_bytes).ok_or(DecryptError::Corrupt)?;
        out.truncate(out.len() - LENGTH);
        Ok(data_bytes)
    }
}

impl Encryptor {
    /// Creates an encryptor with a new random salt.
    pub fn new(data_key: &DataKey, id: DataKeyId, stream: StreamUid, random: &dyn Random) -> Self {
        let mut salt = [0; SALT];
        random.fill(&mut salt);
        let id = RecordKeyId { data_key: id, salt };
        Encryptor { key: RecordKey::derive(data_key, id, stream), id }
    }

    /// Appends a record that is [`ENCRYPTION_OVERHEAD_BYTES`] longer than the data and key.
    pub fn encrypt(&self, number: u32, partition_key: &[u8], data: &[u8], out: &mut Vec<u8>) {
        self.seal(number, None, partition_key, data, out);
    }

    /// As [`Encryptor::encrypt`], but first compresses data of 512 bytes or more, if it shrinks. The key and other records
    /// stay out of the frame, so its length depends on this data alone.
    pub fn compress_and_encrypt(&self, number: u32, partition_key: &[u8], data: &[u8], out: &mut Vec<u8>) {
        let mut frame = Vec::new();
        if data.len() >= COMPRESSED_BYTES_MIN
            && CompressedRecords::looks_compressible(data)
            && write_frame(data, &mut frame)
        {
            let declared = u32::try_from(data.len() + partition_key.len()).expect("a record has at most 10 MiB");
            self.seal(number, Some(declared), partition_key, &frame, out);
        } else {
            self.encrypt(number, partition_key, data, out);
        }
    }

    /// `declared` is the size before compression, if `data` is a frame.
    fn seal(&self, number: u32, declared: Option<u32>, partition_key: &[u8], data: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.put_u8(if declared.is_some() { COMPRESSED_RECORD_VERSION } else { VERSION });
        out.put_u32(self.id.data_key.0);
        out.put_slice(&self.id.salt);
        out.put_u32(number);
        if let Some(declared) = declared {
            out.put_u32(declared);
        }
        let head_bytes = out.len() - start;

        let length = u16::try_from(partition_key.len()).expect("a partition key has at most 1,024 bytes");
        let trailer = [partition_key, &length.to_be_bytes()].concat();
        out.put_bytes(0, data.len() + trailer.len() + TAG);
        let (head, rest) = out[start..].split_at_mut(head_bytes);
        let (encrypted, trailer_and_tag) = rest.split_at_mut(data.len());

        let nonce = nonce(number.to_be_bytes());
        let aad = Aad::from(&*head);
        let result = self.key.0.seal_out_of_place_scatter(nonce, aad, data, encrypted, &trailer, trailer_and_tag);
        result.expect("a record is far below the cipher's limit, and its buffer has the exact size");
    }
}

fn nonce(number: [u8; 4]) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 4..].copy_from_slice(&number);
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;
    use proptest::prelude::*;

    const STREAM: StreamUid = StreamUid(7);
    const KEY: DataKeyId = DataKeyId(3);

    fn data_key(byte: u8) -> DataKey {
        DataKey::new([byte; DataKey::BYTES])
    }

    fn encryptor() -> Encryptor {
        Encryptor::new(&data_key(1), KEY, STREAM, &SeededRandom::new(1))
    }

    fn encrypt(number: u32, key: &str, data: &[u8]) -> Vec<u8> {
        let mut record = Vec::new();
        encryptor().compress_and_encrypt(number, key.as_bytes(), data, &mut record);
        record
    }

    fn decrypt(record: &[u8], data_key: &DataKey, stream: StreamUid) -> Result<(Vec<u8>, Vec<u8>), DecryptError> {
        let key = RecordKey::derive(data_key, RecordKeyId::of(record)?, stream);
        let mut out = Vec::with_capacity(record_bytes(None, record) as usize + LENGTH);
        let data = key.decrypt(record, &mut out);
        assert_eq!(out.capacity(), record_bytes(None, record) as usize + LENGTH);
        Ok((out[..data?].to_vec(), out[data?..].to_vec()))
    }

    /// About half of them are compressed.
    fn data() -> impl Strategy<Value = Vec<u8>> {
        (prop::collection::vec(any::<u8>(), 0..60), prop_oneof![Just(1), Just(300)])
            .prop_map(|(part, times)| part.repeat(times))
    }

    #[test]
    fn only_records_from_512_bytes_that_shrink_are_compressed() {
        let mut noise = [0; 5_000];
        SeededRandom::new(2).fill(&mut noise);
        assert_eq!([&[7; 511][..], &[7; 512], &noise].map(|data| encrypt(0, "key", data)[0]), [1, 2, 1]);
    }

    #[test]
    fn a_frame_must_hold_exactly_its_declared_size() {
        let mut frame = Vec::new();
        assert!(write_frame(&[7; 100_000], &mut frame));
        for declared in [0, 5_000, 100_002, 100_003, 100_004, u32::MAX] {
            let mut record = Vec::new();
            encryptor().seal(0, Some(declared), b"key", &frame, &mut record);
            assert_eq!(decrypt(&record, &data_key(1), STREAM).is_ok(), declared == 100_003, "{declared}");
        }
    }

    proptest! {
        #[test]
        fn a_record_decrypts_to_its_plaintext(number: u32, key in "\\PC{0,256}", data in data()) {
            let record = encrypt(number, &key, &data);
            prop_assert_eq!(record_bytes(None, &record), (key.len() + data.len()) as u64);
            prop_assert_eq!(RecordKeyId::of(&record).map(|by| by.data_key), Ok(KEY));
            prop_assert_eq!(decrypt(&record, &data_key(1), STREAM), Ok((data, key.into_bytes())));
        }

        #[test]
        fn every_flipped_bit_and_every_cut_is_found(data in data(), at: prop::sample::Index, bit in 0u8..8) {
            let record = encrypt(5, "key", &data);
            let mut flipped = record.clone();
            flipped[at.index(record.len())] ^= 1 << bit;
            prop_assert!(decrypt(&flipped, &data_key(1), STREAM).is_err());
            prop_assert!(decrypt(&record[..at.index(record.len())], &data_key(1), STREAM).is_err());
        }

        #[test]
        fn noise_is_rejected_without_panic(version in 1u8..=2, noise in prop::collection::vec(any::<u8>(), 0..100)) {
            prop_assert!(decrypt(&noise, &data_key(1), STREAM).is_err());
            let noise = [&[version][..], &noise].concat();
            prop_assert!(decrypt(&noise, &data_key(1), STREAM).is_err());
        }
    }

    #[test]
    fn a_record_decrypts_only_with_its_stream_and_key() {
        let record = encrypt(0, "key", b"data");
        assert!(decrypt(&record, &data_key(1), STREAM).is_ok());
        assert_eq!(decrypt(&record, &data_key(1), StreamUid(8)), Err(DecryptError::Corrupt));
        assert_eq!(decrypt(&record, &data_key(2), STREAM), Err(DecryptError::Corrupt));
        let newer = [&[9], &record[1..]].concat();
        assert_eq!(decrypt(&newer, &data_key(1), STREAM), Err(DecryptError::Version { found: 9 }));
    }

    #[test]
    fn equal_records_get_different_ciphertexts_that_hide_their_keys() {
        let random = SeededRandom::new(1);
        let encryptors = [(); 2].map(|()| Encryptor::new(&data_key(1), KEY, STREAM, &random));
        let mut seen = std::collections::BTreeSet::new();
        for encryptor in &encryptors {
            for number in 0..2 {
                let mut record = Vec::new();
                encryptor.encrypt(number, b"customer7", b"hello world", &mut record);
                assert!(!record.windows(5).any(|part| part == b"hello" || part == b"custo"));
                seen.insert(record[HEAD..].to_vec());
            }
        }
        assert_eq!(seen.len(), 4);
    }
}
