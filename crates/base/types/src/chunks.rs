//! The chunks that a read carries from the store to a reader.
//!
//! ```text
//! list:   chunks, until the end of the bytes
//! chunk:  first counter u64 | arrival ms u64 | version u8 | flags u8 = 0 | record count u16 | length u32 | records
//! record, version 1: key length varint | partition key | data length varint | data
//! record, version 2: length varint | encrypted record
//! version 3: the records of version 1, compressed (see chunks/compressed.rs)
//! ```
//!
//! Integers are big-endian, and varints are LEB128. The records have the layout of a stored chunk, so a read copies them
//! in one piece. Peers exchange lists, and the packed form of Follow publishes them (docs/reference/grpc.md).

mod builder;
mod chunk;
mod compressed;

pub use builder::{CHUNK_LIST_BYTES_MAX, ChunksBuilder};
pub use chunk::{CheckedChunk, Chunk, InvalidChunk, RecordRef};
pub use compressed::{CompressedRecords, expand_frames, write_frame};

use crate::record_bytes::record_bytes;
use crate::sequence_number::Counter;
use crate::timestamp::Timestamp;
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;

/// Maximum size of a chunk before compression, unless it holds a single larger record.
pub const CHUNK_BYTES_MAX: usize = 64 << 10;
/// The largest read with its headers is smaller.
const EXPANDED_LIST_BYTES_MAX: usize = 16 << 20;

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
    plain_bytes: usize,
    has_encrypted: bool,
    has_compressed: bool,
    /// Whether its records are stored encrypted. The layout does not show that, so it holds for all of a list or none.
    is_decrypted: bool,
}

impl Summary {
    fn after(self, earlier: Option<Summary>) -> Summary {
        let Some(earlier) = earlier else { return self };
        Summary {
            first: earlier.first,
            last: self.last,
            records: earlier.records + self.records,
            counted_bytes: earlier.counted_bytes + self.counted_bytes,
            plain_bytes: earlier.plain_bytes.saturating_add(self.plain_bytes),
            has_encrypted: earlier.has_encrypted || self.has_encrypted,
            has_compressed: earlier.has_compressed || self.has_compressed,
            is_decrypted: self.is_decrypted,
        }
    }
}

/// One or more well-formed chunks in one buffer.
#[derive(Clone)]
pub struct ChunkList {
    bytes: Bytes,
    summary: Summary,
    /// Passes from `bytes` to their expanded form.
    charge: Option<Arc<dyn Send + Sync>>,
}

struct Charged {
    bytes: Bytes,
    _charge: Arc<dyn Send + Sync>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ChunkList {
    /// Checks a list from another process. It neither copies nor expands.
    ///
    /// # Errors
    /// [`InvalidChunk`] if the list is empty, does not follow the layout, or has a partition key that is not UTF-8.
    pub fn parse(bytes: Bytes) -> Result<Self, InvalidChunk> {
        let mut rest = &bytes[..];
        let mut summary = None;
        while !rest.is_empty() {
            summary = Some(CheckedChunk::read(&mut rest)?.summary().after(summary));
        }
        let summary = summary.ok_or(InvalidChunk("list"))?;
        if summary.has_compressed && summary.plain_bytes > EXPANDED_LIST_BYTES_MAX {
            return Err(InvalidChunk("expanded length"));
        }
        Ok(ChunkList { bytes, summary, charge: None })
    }

    /// The same records without compressed chunks.
    ///
    /// # Errors
    /// [`InvalidChunk`] if a compressed chunk does not hold what it declares.
    pub fn expand(self) -> Result<Self, InvalidChunk> {
        if !self.summary.has_compressed {
            return Ok(self);
        }
        let mut rest = &self.bytes[..];
        let mut plain = Vec::with_capacity(self.summary.plain_bytes);
        while !rest.is_empty() {
            CheckedChunk::read(&mut rest)?.write_expanded(&mut plain)?;
        }
        let summary = Summary { has_compressed: false, ..self.summary };
        let mut list = ChunkList { bytes: plain.into(), summary, charge: None };
        if let Some(charge) = self.charge {
            list.hold(charge);
        }
        Ok(list)
    }

    fn hold(&mut self, charge: Arc<dyn Send + Sync>) {
        self.charge = Some(Arc::clone(&charge));
        self.bytes = Bytes::from_owner(Charged { bytes: std::mem::take(&mut self.bytes), _charge: charge });
    }

    /// Its size once it is expanded.
    pub fn plain_bytes(&self) -> usize {
        self.summary.plain_bytes
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn last(&self) -> RecordMark {
        self.summary.last
    }

    /// Whether [`ChunksBuilder::push_decrypted`] has decrypted its records.
    pub fn is_decrypted(&self) -> bool {
        self.summary.is_decrypted
    }

    pub fn chunks(&self) -> impl Iterator<Item = CheckedChunk<'_>> {
        let mut rest = &self.bytes[..];
        let next = move || (!rest.is_empty()).then(|| CheckedChunk::read(&mut rest));
        std::iter::from_fn(next).map(|chunk| chunk.expect("a list is checked when it is created"))
    }

    /// Unpacks the records, each as slices of the expanded list.
    ///
    /// # Errors
    /// As [`ChunkList::expand`].
    pub fn into_records(self) -> Result<impl Iterator<Item = RecordOut>, InvalidChunk> {
        self.expand().map(ChunkList::unpack_expanded)
    }

    fn unpack_expanded(self) -> impl Iterator<Item = RecordOut> {
        let mut rest = &self.bytes[..];
        let mut records = Vec::with_capacity(self.summary.records);
        while !rest.is_empty() {
            let unpacked = Chunk::read(&mut rest).and_then(|(mut chunk, _)| {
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

    pub fn lists(&self) -> &[ChunkList] {
        &self.0
    }

    /// Splits off the first list, and those that fit with it in `plain_bytes`. `None` if that would be all.
    pub fn split_off_first(&mut self, plain_bytes: usize) -> Option<Chunks> {
        let mut bytes = 0;
        let beyond = self.0.iter().position(|list| {
            bytes += list.plain_bytes();
            bytes > plain_bytes
        });
        let count = beyond?.max(1);
        (count < self.0.len()).then(|| Chunks(self.0.drain(..count).collect()))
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

    /// The size of the lists as they are.
    pub fn list_bytes(&self) -> usize {
        self.0.iter().map(|list| list.bytes.len()).sum()
    }

    /// The size of the lists once they are expanded. Memory is charged by this.
    pub fn plain_bytes(&self) -> usize {
        self.0.iter().map(ChunkList::plain_bytes).sum()
    }

    /// Attaches a memory charge to each list. It lasts as long as any slice of the list or of its expanded form.
    pub fn hold_with<C: Send + Sync + 'static>(&mut self, mut charge: impl FnMut() -> C) {
        self.0.iter_mut().for_each(|list| list.hold(Arc::new(charge())));
    }

    /// The same records without compressed chunks.
    ///
    /// # Errors
    /// As [`ChunkList::expand`].
    pub fn expand(self) -> Result<Self, InvalidChunk> {
        self.0.into_iter().map(ChunkList::expand).collect::<Result<_, _>>().map(Chunks)
    }

    /// Expands and unpacks the records. A buffer is freed with the last of its records.
    ///
    /// # Errors
    /// As [`ChunkList::expand`].
    pub fn into_records(self) -> Result<impl Iterator<Item = RecordOut>, InvalidChunk> {
        Ok(self.expand()?.0.into_iter().flat_map(ChunkList::unpack_expanded))
    }

    /// # Panics
    /// If a compressed chunk is invalid. Call [`Chunks::expand`] first to rule that out.
    pub fn to_vec(&self) -> Vec<RecordOut> {
        self.clone().into_records().expect("the chunks are expanded or known to be valid").collect()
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
        match self.clone().into_records() {
            Ok(records) => f.debug_list().entries(records).finish(),
            Err(error) => error.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests;
