//! The format of an encrypted record.
//!
//! ```text
//! record     = version u8 = 1 | data key u32 | salt 16 | number u32 | ciphertext | tag 16
//! ciphertext = AES-256-GCM of: data | partition key | length of the partition key u16
//! record key = HKDF-SHA256(salt, data key, info = "anabranch record" | stream uid u64)
//! nonce      = 0 u64 | number u32
//! ```
//!
//! The 25-byte header is authenticated. No nonce repeats under one record key: record numbers only increase, and each
//! encryptor derives its own key from a random salt.

use anabranch_kms::DataKey;
use anabranch_runtime::Random;
use anabranch_types::{DataKeyId, ENCRYPTION_OVERHEAD_BYTES, StreamUid};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

const VERSION: u8 = 1;
const SALT: usize = 16;
/// Version, data key id and salt, which all records of an encryptor share.
const START: usize = 1 + 4 + SALT;
const HEAD: usize = START + 4;
const TAG: usize = 16;
/// The size of the partition key's length field.
const LENGTH: usize = 2;
const PURPOSE: &[u8] = b"anabranch record";

/// Records per record key. This is at most 160 TiB, far below the limits of GCM. Source: NIST SP 800-38D, at most 2^32
/// invocations and 2^64 blocks.
pub(crate) const RECORDS_MAX: u32 = 1 << 24;

const _: () =
    assert!(HEAD + LENGTH + TAG == ENCRYPTION_OVERHEAD_BYTES, "limits subtract exactly the encryption overhead");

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
    #[error("an encrypted record has version {found}, but this node supports version {VERSION}: upgrade this node")]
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
    start: [u8; START],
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
            Some(&VERSION) if record.len() >= ENCRYPTION_OVERHEAD_BYTES => {}
            Some(&VERSION) | None => return Err(DecryptError::Corrupt),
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

    /// Decrypts `record` into `out`, whose length must be [`plaintext_bytes`]. Returns the lengths of the data and of
    /// the partition key that follows it.
    ///
    /// # Errors
    /// [`DecryptError::Corrupt`]. The contents of `out` are then undefined.
    pub fn decrypt(&self, record: &[u8], out: &mut [u8]) -> Result<(usize, usize), DecryptError> {
        let (head, rest) = record.split_at_checked(HEAD).ok_or(DecryptError::Corrupt)?;
        let encrypted = rest.len().checked_sub(TAG).ok_or(DecryptError::Corrupt)?;
        let (encrypted, tag) = rest.split_at(encrypted);
        let number = head[START..].try_into().expect("four bytes");
        let plaintext = self.0.open_separate_gather(nonce(number), Aad::from(head), encrypted, tag, out);
        plaintext.map_err(|_| DecryptError::Corrupt)?;
        let (plaintext, length) = out.split_last_chunk::<LENGTH>().ok_or(DecryptError::Corrupt)?;
        let key = usize::from(u16::from_be_bytes(*length));
        let data = plaintext.len().checked_sub(key).ok_or(DecryptError::Corrupt)?;
        Ok((data, key))
    }
}

/// The buffer size needed to decrypt `record`.
pub(crate) fn plaintext_bytes(record: &[u8]) -> usize {
    record.len().saturating_sub(HEAD + TAG)
}

impl Encryptor {
    /// Creates an encryptor with a new random salt.
    pub fn new(data_key: &DataKey, id: DataKeyId, stream: StreamUid, random: &dyn Random) -> Self {
        let mut salt = [0; SALT];
        random.fill(&mut salt);
        let mut start = [0; START];
        start[0] = VERSION;
        start[1..5].copy_from_slice(&id.0.to_be_bytes());
        start[5..].copy_from_slice(&salt);
        Encryptor { key: RecordKey::derive(data_key, RecordKeyId { data_key: id, salt }, stream), start }
    }

    /// Encrypts a record into `out`, which must be [`ENCRYPTION_OVERHEAD_BYTES`] longer than the data and key.
    ///
    /// # Panics
    /// If `out` has another length.
    pub fn encrypt(&self, number: u32, partition_key: &[u8], data: &[u8], out: &mut [u8]) {
        let (head, rest) = out.split_at_mut(HEAD);
        head[..START].copy_from_slice(&self.start);
        head[START..].copy_from_slice(&number.to_be_bytes());
        let length = u16::try_from(partition_key.len()).expect("a partition key has at most 1,024 bytes");
        let trailer = [partition_key, &length.to_be_bytes()].concat();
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

    fn encrypt(number: u32, key: &str, data: &[u8]) -> Vec<u8> {
        let mut record = vec![0; data.len() + key.len() + ENCRYPTION_OVERHEAD_BYTES];
        Encryptor::new(&data_key(1), KEY, STREAM, &SeededRandom::new(1)).encrypt(
            number,
            key.as_bytes(),
            data,
            &mut record,
        );
        record
    }

    fn decrypt(record: &[u8], data_key: &DataKey, stream: StreamUid) -> Result<(Vec<u8>, Vec<u8>), DecryptError> {
        let key = RecordKey::derive(data_key, RecordKeyId::of(record)?, stream);
        let mut out = vec![0; plaintext_bytes(record)];
        let (data, key) = key.decrypt(record, &mut out)?;
        Ok((out[..data].to_vec(), out[data..data + key].to_vec()))
    }

    proptest! {
        #[test]
        fn a_record_decrypts_to_its_plaintext(number: u32, key in "\\PC{0,256}", data in prop::collection::vec(any::<u8>(), 0..400)) {
            let record = encrypt(number, &key, &data);
            prop_assert_eq!(RecordKeyId::of(&record).map(|by| by.data_key), Ok(KEY));
            prop_assert_eq!(decrypt(&record, &data_key(1), STREAM), Ok((data, key.into_bytes())));
        }

        #[test]
        fn every_flipped_bit_and_every_cut_is_found(data in prop::collection::vec(any::<u8>(), 0..40), at: prop::sample::Index, bit in 0u8..8) {
            let record = encrypt(5, "key", &data);
            let mut flipped = record.clone();
            flipped[at.index(record.len())] ^= 1 << bit;
            prop_assert!(decrypt(&flipped, &data_key(1), STREAM).is_err());
            prop_assert!(decrypt(&record[..at.index(record.len())], &data_key(1), STREAM).is_err());
        }

        #[test]
        fn noise_is_rejected_without_panic(noise in prop::collection::vec(any::<u8>(), 0..100)) {
            prop_assert!(decrypt(&noise, &data_key(1), STREAM).is_err());
            let noise = [&[VERSION][..], &noise].concat();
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
                let mut record = vec![0; 11 + 9 + ENCRYPTION_OVERHEAD_BYTES];
                encryptor.encrypt(number, b"customer7", b"hello world", &mut record);
                assert!(!record.windows(5).any(|part| part == b"hello" || part == b"custo"));
                seen.insert(record[HEAD..].to_vec());
            }
        }
        assert_eq!(seen.len(), 4);
    }
}
