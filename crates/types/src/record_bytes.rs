//! What of a record counts against limits.

/// Bytes that sealing adds to data and partition key, which both are inside (docs/internals/formats/shard.md).
pub const ENCRYPTION_OVERHEAD_BYTES: usize = 43;

/// Data and partition key bytes of a record as its client sent it: limits, budgets and sizes of answers
/// count these, whether the record is sealed or not (I8). A sealed record has no partition key beside it.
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
    fn a_record_counts_the_same_sealed_and_plain() {
        assert_eq!(record_bytes(Some(b"key"), &[7; 100]), 103);
        assert_eq!(record_bytes(None, &[7; 103 + ENCRYPTION_OVERHEAD_BYTES]), 103);
        assert_eq!(record_bytes(None, b"no seal is so short"), 0);
    }
}
