//! The layout of a segment file, and checksums that bind bytes to their location.
//!
//! ```text
//! segment file = header block (4096) | batch | batch | ... | zeros or older bytes
//! batch        = batch header (64) | frame | frame | ... | zeros up to a multiple of 4096
//! frame        = frame header (48) | body | zeros up to a multiple of 8
//! ```
//!
//! All numbers are little-endian.

/// Batches are aligned to this, so that a torn write cannot affect an older batch. Common disks write 512 or 4096 bytes
/// atomically.
pub(crate) const BLOCK_BYTES: u64 = 4096;
/// Where the first batch of a segment begins.
pub(crate) const SEGMENT_START: u64 = BLOCK_BYTES;
/// Frames begin at multiples of this.
pub(crate) const FRAME_ALIGN: u64 = 8;
/// The highest segment number, batch ordinal or frame ordinal. They count up from 1, so a higher value is invalid and
/// every valid one has a successor.
pub(crate) const COUNT_MAX: u64 = u64::MAX >> 1;
/// The highest entry index that has a successor.
pub(crate) const INDEX_MAX: u64 = u64::MAX - 1;

/// Rounds up to whole blocks.
pub(crate) fn whole_blocks(bytes: u64) -> u64 {
    bytes.next_multiple_of(BLOCK_BYTES)
}

/// Computes checksums that are valid only in one segment of one log.
///
/// Every checksum covers the position and the segment number, which is never reused. Stale bytes in a recycled file and
/// misplaced bytes therefore fail verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Checksummer {
    base: u32,
}

impl Checksummer {
    pub(crate) fn new(salt: u64, segment: u64) -> Self {
        Self { base: crc_fast::crc32_iscsi([salt, segment].map(u64::to_le_bytes).as_flattened()) }
    }

    pub(crate) fn crc(self, position: u64, bytes: &[u8]) -> u32 {
        // The state of a CRC-32C is its inverted value.
        let state = !self.base;
        let mut digest = crc_fast::Digest::new_with_init_state(crc_fast::CrcAlgorithm::Crc32Iscsi, state.into());
        digest.update(&position.to_le_bytes());
        digest.update(bytes);
        digest.finalize() as u32
    }
}

/// Returns what `read` accepts after one bit of `bytes` is flipped back.
///
/// CRC-32C never mistakes two flipped bits for one. Random bytes pass with a probability of 2⁻³² per bit, so `bytes`
/// must be short.
pub(crate) fn correct_one_bit<T>(bytes: &[u8], read: impl Fn(&[u8]) -> Option<T>) -> Option<T> {
    let mut candidate = bytes.to_vec();
    (0..bytes.len() * 8).find_map(|bit| {
        candidate[bit / 8] ^= 1 << (bit % 8);
        let found = read(&candidate);
        candidate[bit / 8] = bytes[bit / 8];
        found
    })
}

/// A location in the log, in log order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    pub segment: u64,
    pub position: u64,
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checksum_is_the_crc32c_of_salt_segment_position_and_bytes() {
        let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(5_000).collect();
        let checksums = [0, 9, 5_000].map(|length| Checksummer::new(7, 3).crc(4_096, &bytes[..length]));
        assert_eq!(checksums, [0x2283_a002, 0xb6c7_21d6, 0x9df5_26db]);
    }
}
