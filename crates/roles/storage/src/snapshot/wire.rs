//! What the two sides of a snapshot exchange (docs/internals/formats/replication.md). Integers are little-endian.
//!
//! ```text
//! summary   version u8 = 1 | latest counter u64 | SST bytes u64 | per bucket, to the end: id u32, chunk bytes u64
//! request   0 | first key, to the end                                                          metadata
//!           1 | bucket u32 | counters from u64 | counters below u64 | first key, to the end    chunks
//! page      per entry: 1 | key bytes u32 | key | value bytes u32 | value
//!           then 0 after the last entry, or 2 | the next page's first key, to the end
//! ```

use bytes::{Buf, BufMut, Bytes, TryGetError};
use std::collections::BTreeMap;

const VERSION: u8 = 1;
const REQUEST_METADATA: u8 = 0;
const REQUEST_CHUNKS: u8 = 1;
const PAGE_LAST: u8 = 0;
const PAGE_ENTRY: u8 = 1;
const PAGE_NEXT: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("snapshot data is malformed: {0}")]
pub(super) struct Malformed(pub &'static str);

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Self {
        Malformed("truncated")
    }
}

/// What a copy of the state holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Summary {
    /// The bits of a counter above all its chunks.
    pub latest: u64,
    /// Its size on the sender's disk.
    pub table_bytes: u64,
    /// The bytes of all chunks that were ever put into each bucket.
    pub buckets: BTreeMap<u32, u64>,
}

impl Summary {
    pub fn total_bytes(&self) -> u64 {
        self.buckets.values().fold(0, |sum, bytes| sum.saturating_add(*bytes))
    }

    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        out.put_u64_le(self.latest);
        out.put_u64_le(self.table_bytes);
        for (bucket, bytes) in &self.buckets {
            out.put_u32_le(*bucket);
            out.put_u64_le(*bytes);
        }
        out.into()
    }

    pub fn decode(mut bytes: Bytes) -> Result<Self, Malformed> {
        if bytes.try_get_u8()? != VERSION {
            return Err(Malformed("the summary is from a newer build"));
        }
        let latest = bytes.try_get_u64_le()?;
        let table_bytes = bytes.try_get_u64_le()?;
        let mut buckets = BTreeMap::new();
        while bytes.has_remaining() {
            buckets.insert(bytes.try_get_u32_le()?, bytes.try_get_u64_le()?);
        }
        Ok(Summary { latest, table_bytes, buckets })
    }
}

/// A request for the entries from the key `from` on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Request {
    Metadata {
        from: Bytes,
    },
    /// The chunks whose counter is at least `since` and below `until`.
    Chunks {
        bucket: u32,
        since: u64,
        until: u64,
        from: Bytes,
    },
}

impl Request {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            Request::Metadata { from } => {
                out.put_u8(REQUEST_METADATA);
                out.put_slice(from);
            }
            Request::Chunks { bucket, since, until, from } => {
                out.put_u8(REQUEST_CHUNKS);
                out.put_u32_le(*bucket);
                out.put_u64_le(*since);
                out.put_u64_le(*until);
                out.put_slice(from);
            }
        }
        out.into()
    }

    pub fn decode(mut bytes: Bytes) -> Result<Self, Malformed> {
        match bytes.try_get_u8()? {
            REQUEST_METADATA => Ok(Request::Metadata { from: bytes }),
            REQUEST_CHUNKS => {
                let bucket = bytes.try_get_u32_le()?;
                let since = bytes.try_get_u64_le()?;
                let until = bytes.try_get_u64_le()?;
                Ok(Request::Chunks { bucket, since, until, from: bytes })
            }
            _ => Err(Malformed("unknown request")),
        }
    }
}

#[derive(Default)]
pub(super) struct PageWriter(Vec<u8>);

impl PageWriter {
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.0.put_u8(PAGE_ENTRY);
        for part in [key, value] {
            self.0.put_u32_le(u32::try_from(part.len()).expect("an entry of a store is far below 4 GiB"));
            self.0.put_slice(part);
        }
    }

    /// `next` is the key at which the next page begins, if there is one.
    pub fn finish(mut self, next: Option<&[u8]>) -> Bytes {
        self.0.put_u8(if next.is_some() { PAGE_NEXT } else { PAGE_LAST });
        self.0.put_slice(next.unwrap_or_default());
        self.0.into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Page {
    pub entries: Vec<(Bytes, Bytes)>,
    pub next: Option<Bytes>,
}

impl Page {
    /// Keys and values are slices of `bytes`.
    pub fn decode(mut bytes: Bytes) -> Result<Self, Malformed> {
        let mut entries = Vec::new();
        loop {
            match bytes.try_get_u8()? {
                PAGE_ENTRY => entries.push((take_part(&mut bytes)?, take_part(&mut bytes)?)),
                PAGE_NEXT => return Ok(Page { entries, next: Some(Bytes::copy_from_slice(&bytes)) }),
                PAGE_LAST if bytes.is_empty() => return Ok(Page { entries, next: None }),
                _ => return Err(Malformed("unknown part of a page")),
            }
        }
    }
}

fn take_part(bytes: &mut Bytes) -> Result<Bytes, Malformed> {
    let length = bytes.try_get_u32_le()? as usize;
    if length <= bytes.len() { Ok(bytes.split_to(length)) } else { Err(Malformed("truncated")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_summary_reads_back_as_written(latest: u64, table_bytes: u64, buckets: BTreeMap<u32, u64>) {
            let summary = Summary { latest, table_bytes, buckets };
            prop_assert_eq!(Summary::decode(summary.encode()), Ok(summary));
        }

        #[test]
        fn a_request_reads_back_as_written(bucket: u32, since: u64, until: u64, from: Vec<u8>) {
            let from = Bytes::from(from);
            for request in [Request::Metadata { from: from.clone() }, Request::Chunks { bucket, since, until, from }] {
                prop_assert_eq!(Request::decode(request.encode()), Ok(request));
            }
        }

        #[test]
        fn a_page_reads_back_as_written(entries: [(Vec<u8>, Vec<u8>); 3], next: Option<Vec<u8>>) {
            let mut page = PageWriter::default();
            entries.iter().for_each(|(key, value)| page.push(key, value));
            let decoded = Page::decode(page.finish(next.as_deref()));
            let entries = entries.into_iter().map(|(key, value)| (Bytes::from(key), Bytes::from(value))).collect();
            prop_assert_eq!(decoded, Ok(Page { entries, next: next.map(Bytes::from) }));
        }

        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(first in 0u8..3, mut bytes: Vec<u8>) {
            bytes.insert(0, first);
            let bytes = Bytes::from(bytes);
            let _ = (Summary::decode(bytes.clone()), Request::decode(bytes.clone()), Page::decode(bytes));
        }
    }
}
