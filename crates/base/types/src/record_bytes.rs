//! The size of a record for the purpose of limits.

/// The bytes that encryption adds to a record's data and partition key (docs/internals/formats/shard.md).
pub const ENCRYPTION_OVERHEAD_BYTES: usize = 43;

/// The size of a record's data and partition key as the client sent them. Limits, budgets and response sizes use it
/// whether or not the record is encrypted (I8).
///
/// An encrypted record has no separate partition key, because the key is inside the ciphertext.
#[inline]
pub fn record_bytes(partition_key: Option<&[u8]>, data: &[u8]) -> u64 {
    match partition_key {
        Some(key) => (key.len() + data.len()) as u64,
        None => data.len().saturating_sub(ENCRYPTION_OVERHEAD_BYTES) as u64,
    }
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
}
