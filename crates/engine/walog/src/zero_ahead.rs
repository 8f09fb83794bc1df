//! Makes the syncs of small batches cheaper in a new segment.
//!
//! The first write of an allocated block changes the file's extents, and the sync must write those too. While batches
//! are small, one write therefore also fills the following blocks with zeros. The next batches only overwrite data.

use crate::format::layout::BLOCK_BYTES;

/// A larger batch covers so many blocks that writing them twice costs more than it saves.
const SMALL_BATCH_BYTES: u64 = 16 << 10;
/// Zeros are written only after this many small batches in a row, so that a bulk load is written once.
const SMALL_BATCHES_MIN: u64 = 16;
/// The most zeros in one write. They delay the batch that carries them.
const ZERO_BYTES_MAX: u64 = 256 << 10;

/// Tracks the written part of a segment that was not recycled.
#[derive(Debug)]
pub(crate) struct ZeroAhead {
    segment_bytes: u64,
    /// The end of the blocks that have been written.
    written: u64,
    /// The number of small batches since the last large one.
    small_batches: u64,
}

impl ZeroAhead {
    pub(crate) fn new(segment_bytes: u64) -> Self {
        Self { segment_bytes, written: 0, small_batches: 0 }
    }

    /// Returns the length of the write for a padded batch of `bytes` at `position`. Its buffer holds `capacity` bytes.
    pub(crate) fn write_bytes(&mut self, position: u64, bytes: u64, capacity: u64) -> u64 {
        self.small_batches = if bytes <= SMALL_BATCH_BYTES { self.small_batches + 1 } else { 0 };
        if position + bytes <= self.written {
            return bytes;
        }
        let zeros = if self.small_batches >= SMALL_BATCHES_MIN { ZERO_BYTES_MAX } else { 0 };
        let bytes_max = (capacity - capacity % BLOCK_BYTES).min(self.segment_bytes - position);
        let write_bytes = (bytes + zeros).min(bytes_max).max(bytes);
        self.written = position + write_bytes;
        write_bytes
    }
}
