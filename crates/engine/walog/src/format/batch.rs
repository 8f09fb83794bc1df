//! The header of a batch, the unit of writing and syncing.
//!
//! ```text
//! 0  magic "WBAT"   4  crc32c of 8..64 at this position   8  batch bytes u32 (header and frames)
//! 12 frames u32     16 ordinal u64 (no gaps)          24 synced ordinal u64   32 zero
//! ```

use crate::format::layout::{BLOCK_BYTES, COUNT_MAX, Checksummer, correct_one_bit, u32_at, u64_at};

pub(crate) const BATCH_HEADER_BYTES: u64 = 64;
const MAGIC: &[u8; 4] = b"WBAT";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    /// Header and frames, without the padding that follows.
    pub bytes: u32,
    pub frames: u32,
    /// The batch's sequence number in the log. Consecutive batches differ by one.
    pub ordinal: u64,
    /// Every batch up to this ordinal was synced before this one was written.
    pub synced: u64,
}

impl BatchHeader {
    /// Writes the header to the start of `batch`, which will be stored at `position`.
    pub(crate) fn write_to(&self, batch: &mut [u8], checksummer: Checksummer, position: u64) {
        batch[..4].copy_from_slice(MAGIC);
        batch[8..12].copy_from_slice(&self.bytes.to_le_bytes());
        batch[12..16].copy_from_slice(&self.frames.to_le_bytes());
        batch[16..24].copy_from_slice(&self.ordinal.to_le_bytes());
        batch[24..32].copy_from_slice(&self.synced.to_le_bytes());
        let crc = checksummer.crc(position, &batch[8..BATCH_HEADER_BYTES as usize]);
        batch[4..8].copy_from_slice(&crc.to_le_bytes());
    }

    /// Reads the header at `position` of a segment, if it is valid.
    pub(crate) fn read(segment: &[u8], position: u64, checksummer: Checksummer) -> Option<Self> {
        debug_assert!(position.is_multiple_of(BLOCK_BYTES));
        let at = usize::try_from(position).ok()?;
        let raw = segment.get(at..at.checked_add(BATCH_HEADER_BYTES as usize)?)?;
        Self::decode(raw, position, segment.len() as u64, checksummer)
    }

    /// Reads a header in which one bit has flipped.
    pub(crate) fn corrected(segment: &[u8], position: u64, checksummer: Checksummer) -> Option<Self> {
        let raw = segment.get(position as usize..)?.get(..BATCH_HEADER_BYTES as usize)?;
        correct_one_bit(raw, |raw| Self::decode(raw, position, segment.len() as u64, checksummer))
    }

    fn decode(raw: &[u8], position: u64, segment_bytes: u64, checksummer: Checksummer) -> Option<Self> {
        if &raw[..4] != MAGIC || checksummer.crc(position, &raw[8..]) != u32_at(raw, 4) {
            return None;
        }
        let header =
            Self { bytes: u32_at(raw, 8), frames: u32_at(raw, 12), ordinal: u64_at(raw, 16), synced: u64_at(raw, 24) };
        let fits = u64::from(header.bytes) >= BATCH_HEADER_BYTES
            && position.checked_add(u64::from(header.bytes))? <= segment_bytes;
        (fits && header.ordinal <= COUNT_MAX && header.synced < header.ordinal).then_some(header)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_reads_back_unless_its_ordinals_are_invalid() {
        let checksummer = Checksummer::new(1, 2);
        for (ordinal, synced, is_valid) in
            [(1, 0, true), (9, 8, true), (0, 0, false), (9, 9, false), (u64::MAX, 8, false), (COUNT_MAX, 8, true)]
        {
            let header = BatchHeader { bytes: 64, frames: 0, ordinal, synced };
            let mut segment = vec![0; 8192];
            header.write_to(&mut segment[4096..], checksummer, 4096);
            let expected = is_valid.then_some(header);
            assert_eq!(BatchHeader::read(&segment, 4096, checksummer), expected, "{ordinal} {synced}");
        }
    }
}
