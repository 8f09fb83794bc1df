//! The size of a record for the purpose of limits.

use crate::limits::RECORD_BYTES_MAX;

/// The bytes that encryption adds to a record's data and partition key (docs/internals/formats/shard.md).
pub const ENCRYPTION_OVERHEAD_BYTES: usize = 43;
/// The first byte of an encrypted record whose data was compressed.
pub const COMPRESSED_RECORD_VERSION: u8 = 2;
/// The offset at which such a record declares its [`record_bytes`], as a `u32`.
pub const DECLARED_BYTES_OFFSET: usize = 25;

/// The size of a record's data and partition key as the client sent them. Limits, budgets and response sizes use it
/// whether or not the record is encrypted (I8).
///
/// An encrypted record has no separate partition key, because the key is inside the ciphertext.
#[inline]
pub fn record_bytes(partition_key: Option<&[u8]>, data: &[u8]) -> u64 {
    match partition_key {
        Some(key) => (key.len() + data.len()) as u64,
        None => (data.len() + saved_bytes(data)).saturating_sub(ENCRYPTION_OVERHEAD_BYTES) as u64,
    }
}

/// How much longer an `encrypted` record would be without compression. It needs no key. A declared size that no
/// record can have gives 0, so the result is bounded.
#[inline]
pub fn saved_bytes(encrypted: &[u8]) -> usize {
    if encrypted.first() != Some(&COMPRESSED_RECORD_VERSION) {
        return 0;
    }
    let field = encrypted.get(DECLARED_BYTES_OFFSET..).and_then(<[u8]>::first_chunk);
    let declared = field.copied().map(u32::from_be_bytes).filter(|bytes| u64::from(*bytes) <= RECORD_BYTES_MAX);
    declared.map_or(0, |bytes| (bytes as usize + ENCRYPTION_OVERHEAD_BYTES).saturating_sub(encrypted.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_the_same_size_encrypted_and_plain() {
        assert_eq!(record_bytes(Some(b"key"), &[7; 100]), 103);
        assert_eq!(record_bytes(None, &[7; 103 + ENCRYPTION_OVERHEAD_BYTES]), 103);
        assert_eq!(record_bytes(None, b"no seal is so short"), 0);
    }

    #[test]
    fn a_compressed_record_has_its_declared_size_if_that_is_possible() {
        let size = |declared: u64| {
            let mut record = [COMPRESSED_RECORD_VERSION; 100 + ENCRYPTION_OVERHEAD_BYTES];
            record[DECLARED_BYTES_OFFSET..][..4].copy_from_slice(&(declared as u32).to_be_bytes());
            record_bytes(None, &record)
        };
        assert_eq!([5_000, RECORD_BYTES_MAX, RECORD_BYTES_MAX + 1, 99].map(size), [5_000, RECORD_BYTES_MAX, 100, 100]);
    }
}
