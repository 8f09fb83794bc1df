//! Wire format of the fetches of pages. The notation is that of `message.rs`.
//!
//! ```text
//! page fetch   head | snapshot id | the machine's request, to the end
//! response     version u8 = 1 | kind u8 | crc32c of the page u32 | the page, to the end
//! ```

use super::manifest::SnapshotId;
use super::message::{put_id, response_head, take_id};
use crate::message::{Envelope, MessageError, TRUNCATED, head, take_head, take_version_and_kind};
use bytes::{Buf, BufMut, Bytes};

const KIND_PAGE_FETCH: u8 = 9;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PageFetch {
    pub id: SnapshotId,
    pub request: Bytes,
}

/// Whether `fetch` requests a page instead of a piece.
pub(crate) fn is_page_fetch(fetch: &[u8]) -> bool {
    fetch.get(1) == Some(&KIND_PAGE_FETCH)
}

pub(crate) fn page_fetch(envelope: Envelope, fetch: &PageFetch) -> Bytes {
    let mut out = head(envelope, KIND_PAGE_FETCH);
    put_id(&mut out, fetch.id);
    out.put_slice(&fetch.request);
    out.freeze()
}

pub(crate) fn decode_page_fetch(mut bytes: Bytes) -> Result<(Envelope, PageFetch), MessageError> {
    let envelope = take_head(&mut bytes, KIND_PAGE_FETCH)?;
    let id = take_id(&mut bytes)?;
    Ok((envelope, PageFetch { id, request: bytes }))
}

pub(crate) fn page_response(page: &[u8]) -> Bytes {
    let mut out = response_head(KIND_PAGE_FETCH);
    out.put_u32_le(crc_fast::crc32_iscsi(page));
    out.put_slice(page);
    out.freeze()
}

/// Returns the page, or `None` if its checksum does not match.
pub(crate) fn decode_page_response(mut bytes: Bytes) -> Result<Option<Bytes>, MessageError> {
    take_version_and_kind(&mut bytes, KIND_PAGE_FETCH)?;
    let crc = bytes.try_get_u32_le().map_err(|_| TRUNCATED)?;
    Ok((crc == crc_fast::crc32_iscsi(&bytes)).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::{GroupId, ReplicaId};
    use anabranch_walog::LogId;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_page_fetch_reads_back_as_written(request: Vec<u8>, index: u64, manifest_crc: u32) {
            let envelope = Envelope { group: GroupId(1), from: ReplicaId(2), to: ReplicaId(3) };
            let id = SnapshotId { origin: ReplicaId(3), last: LogId { term: 4, index }, manifest_crc };
            let original = PageFetch { id, request: request.into() };
            let bytes = page_fetch(envelope, &original);
            prop_assert!(is_page_fetch(&bytes));
            prop_assert_eq!(decode_page_fetch(bytes), Ok((envelope, original)));
        }

        #[test]
        fn a_page_reads_back_as_written_unless_a_byte_is_flipped(page: Vec<u8>, at: prop::sample::Index, flip in 1u8..) {
            let good = page_response(&page);
            let mut bad = good.to_vec();
            bad[at.index(good.len())] ^= flip;
            prop_assert_eq!(decode_page_response(bad.into()).ok().flatten(), None);
            prop_assert_eq!(decode_page_response(good), Ok(Some(Bytes::from(page))));
        }
    }
}
