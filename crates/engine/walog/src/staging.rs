//! An aligned buffer for direct I/O.

use std::io;

use anabranch_runtime::fs::File;

use crate::format::layout::BLOCK_BYTES;

/// The size of one direct write. The kernel completes each before the next starts.
const STAGING_BYTES: usize = 4 << 20;

/// A block-aligned buffer for writes that bypass the page cache.
///
/// Copying into it replaces the copy into the page cache, which would be of little use: only a replica that lags behind
/// the entry cache reads the log. With the page cache, a repeatedly dirtied large folio is also written and accounted
/// many times.
pub(crate) struct Staging {
    memory: Vec<u8>,
    start: usize,
}

impl Staging {
    pub(crate) fn new() -> Self {
        let memory = vec![0; STAGING_BYTES + BLOCK_BYTES as usize];
        // If alignment fails, writes use the page cache, which is slower but correct.
        let start = memory.as_ptr().align_offset(BLOCK_BYTES as usize).min(BLOCK_BYTES as usize);
        Self { memory, start }
    }

    /// Writes `bytes` at `position`, one buffer at a time.
    pub(crate) fn write(&mut self, file: &dyn File, position: u64, bytes: &[u8]) -> io::Result<()> {
        let mut at = position;
        for piece in bytes.chunks(STAGING_BYTES) {
            let staged = &mut self.memory[self.start..self.start + piece.len()];
            staged.copy_from_slice(piece);
            file.write_at(at, staged)?;
            at += piece.len() as u64;
        }
        Ok(())
    }
}
