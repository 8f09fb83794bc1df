//! The chunks that a read carries from the store to a reader.
//!
//! ```text
//! list:   chunks, until the end of the bytes
//! chunk:  first counter u64 | arrival ms u64 | version u8 | flags u8 = 0 | record count u16 | length u32 | records
//! record, version 1: key length varint | partition key | data length varint | data
//! record, version 2: length varint | encrypted record
//! ```
//!
//! Integers are big-endian, and varints are LEB128. The records have the layout of a stored chunk, so a read copies them
//! in one piece. Peers exchange lists, and the packed form of Follow publishes them (docs/reference/grpc.md).

mod builder;
mod chunk;

pub use builder::{CHUNK_LIST_BYTES_MAX, ChunksBuilder};
pub use chunk::{CheckedChunk, Chunk, InvalidChunk, RecordRef};

use crate::record_bytes::record_bytes;
use crate::sequence_number::Counter;
use crate::timestamp::Timestamp;
use bytes::Bytes;
use std::fmt;

/// One record as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordOut {
    /// Its position in the shard.
    pub counter: Counter,
    pub arrival: Timestamp,
    /// Its partition key in UTF-8. `None` if the record is encrypted.
    pub partition_key: Option<Bytes>,
    /// Its data, or the whole encrypted record.
    pub data: Bytes,
}

impl RecordOut {
    /// The bytes that count against limits (I8).
    pub fn counted_bytes(&self) -> u64 {
        record_bytes(self.partition_key.as_deref(), &self.data)
    }
}

/// The position of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordMark {
    pub counter: Counter,
    pub arrival: Timestamp,
}

/// What readers need to know about a list without opening it.
#[derive(Clone, Copy)]
struct Summary {
    first: RecordMark,
    last: RecordMark,
    records: usize,
    counted_bytes: u64,
    has_encrypted: bool,
}

impl Summary {
    fn after(self, earlier: Option<Summary>) -> Summary {
        let Some(earlier) = earlier else { return self };
        Summary {
            first: earlier.first,
            last: self.last,
            records: earlier.records + self.records,
            counted_bytes: earlier.counted_bytes + self.counted_bytes,
            has_encrypted: earlier.has_encrypted || self.has_encrypted,
        }
    }
}

/// One or more well-formed chunks in one buffer.
#[derive(Clone)]
pub struct ChunkList {
    bytes: Bytes,
    summary: Summary,
}

impl ChunkList {
    /// Checks a list from another process. It does not copy.
    ///
    /// # Errors
    /// [`InvalidChunk`] if the list is empty, does not follow the layout, or has a partition key that is not UTF-8.
    pub fn parse(bytes: Bytes) -> Result<Self, InvalidChunk> {
        let (mut rest, mut summary) = (&bytes[..], None);
        while !rest.is_empty() {
            let mut chunk = Chunk::read(&mut rest)?;
            let is_text = |key: &[u8]| key.is_ascii() || std::str::from_utf8(key).is_ok();
            let checked = chunk.split_while(|record| record.partition_key.is_none_or(is_text))?;
            let checked = checked.filter(|_| chunk.is_empty()).ok_or(InvalidChunk("partition key"))?;
            summary = Some(checked.summary().after(summary));
        }
        let summary = summary.ok_or(InvalidChunk("list"))?;
        Ok(ChunkList { bytes, summary })
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn last(&self) -> RecordMark {
        self.summary.last
    }

    /// Unpacks the records, each as slices of the list.
    pub fn into_records(self) -> impl Iterator<Item = RecordOut> {
        let (mut rest, mut records) = (&self.bytes[..], Vec::with_capacity(self.summary.records));
        while !rest.is_empty() {
            let unpacked = Chunk::read(&mut rest).and_then(|mut chunk| {
                chunk.split_while(|&RecordRef { counter, arrival, partition_key, data }| {
                    let partition_key = partition_key.map(|key| self.bytes.slice_ref(key));
                    records.push(RecordOut { counter, arrival, partition_key, data: self.bytes.slice_ref(data) });
                    true
                })
            });
            unpacked.expect("a list is checked when it is created");
        }
        records.into_iter()
    }
}

/// Records of one shard, oldest first.
#[derive(Clone, Default)]
pub struct Chunks(Vec<ChunkList>);

impl Chunks {
    pub fn from_lists(lists: Vec<ChunkList>) -> Self {
        Chunks(lists)
    }

    pub fn into_lists(self) -> Vec<ChunkList> {
        self.0
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.0.iter().map(|list| list.summary.records).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bytes that count against limits (I8).
    pub fn counted_bytes(&self) -> u64 {
        self.0.iter().map(|list| list.summary.counted_bytes).sum()
    }

    pub fn first(&self) -> Option<RecordMark> {
        self.0.first().map(|list| list.summary.first)
    }

    pub fn last(&self) -> Option<RecordMark> {
        self.0.last().map(ChunkList::last)
    }

    pub fn has_encrypted(&self) -> bool {
        self.0.iter().any(|list| list.summary.has_encrypted)
    }

    /// Passes each buffer through `hold`, which must return the same bytes. It can attach a memory charge to them.
    pub fn hold_with(&mut self, mut hold: impl FnMut(Bytes) -> Bytes) {
        for list in &mut self.0 {
            list.bytes = hold(std::mem::take(&mut list.bytes));
        }
    }

    /// Unpacks the records. A buffer is freed with the last of its records.
    pub fn into_records(self) -> impl Iterator<Item = RecordOut> {
        self.0.into_iter().flat_map(ChunkList::into_records)
    }

    pub fn to_vec(&self) -> Vec<RecordOut> {
        self.clone().into_records().collect()
    }
}

/// Copies the records.
impl FromIterator<RecordOut> for Chunks {
    fn from_iter<I: IntoIterator<Item = RecordOut>>(records: I) -> Self {
        let mut builder = ChunksBuilder::default();
        records.into_iter().for_each(|record| builder.push_record(&record));
        builder.finish()
    }
}

/// Shows the records, however they are divided into chunks.
impl fmt::Debug for Chunks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_vec().fmt(f)
    }
}

#[cfg(test)]
mod tests;
