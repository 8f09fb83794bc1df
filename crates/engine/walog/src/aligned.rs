//! Buffers for direct I/O.
//!
//! The page cache would be of little use: only a replica that lags behind the entry cache reads the log. With the page
//! cache, a repeatedly dirtied large folio is also written and accounted many times.

use anabranch_runtime::fs::DIRECT_ALIGN;
use bytes::{Buf, BytesMut};

/// Creates an empty buffer that starts at an aligned address and holds at least `capacity` bytes.
///
/// A buffer that outgrows its capacity moves. Its writes then use the page cache, which is slower but correct.
pub(crate) fn aligned_buffer(capacity: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(capacity + DIRECT_ALIGN);
    let skipped = buffer.as_ptr().addr().wrapping_neg() % DIRECT_ALIGN;
    buffer.resize(skipped, 0);
    buffer.advance(skipped);
    buffer
}
