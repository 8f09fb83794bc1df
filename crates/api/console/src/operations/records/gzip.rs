//! Decompresses the start of a gzip record.

use flate2::bufread::MultiGzDecoder;
use std::io::Read;

const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
/// How much of a record's content is searched or shown.
pub(super) const CONTENT_BYTES_MAX: usize = 1 << 20;

pub(super) struct Content {
    pub data: Vec<u8>,
    /// False if there is more, or if the rest is corrupt.
    pub is_whole: bool,
}

/// `None` if `packed` does not start as gzip does.
pub(super) fn content(packed: &[u8], bytes_max: usize) -> Option<Content> {
    if !packed.starts_with(&MAGIC) {
        return None;
    }
    let bytes_max = bytes_max.min(CONTENT_BYTES_MAX);
    // Empty blocks and members cost time without any output, so the input has a limit too.
    let input = &packed[..packed.len().min(2 * bytes_max + 1024)];
    let mut data = Vec::new();
    let is_valid = MultiGzDecoder::new(input).take(bytes_max as u64 + 1).read_to_end(&mut data).is_ok();
    let is_whole = is_valid && input.len() == packed.len() && data.len() <= bytes_max;
    data.truncate(bytes_max);
    (is_whole || !data.is_empty()).then_some(Content { data, is_whole })
}
