//! Chunks outside their group: in a backup, and on the way to and from it.
//!
//! ```text
//! list:  chunks, until the end of the bytes
//! chunk: counter of its last record u64 | arrival ms u48 | length u32 | value (see chunk.rs)
//! ```

use crate::chunk::{self, ChunkError, ChunkReader};
use crate::chunk_key::{ChunkKey, ShardNo, counter};
use crate::codec::{Malformed, Reader, Writer};
use anabranch_types::{Counter, Timestamp};
use bytes::{BufMut, Bytes};

/// A chunk with the counter and the arrival time of its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredChunk {
    pub(crate) first: Counter,
    pub(crate) last: Counter,
    pub(crate) arrival: Timestamp,
    pub(crate) checksum: u32,
    pub(crate) value: Bytes,
}

impl StoredChunk {
    /// Reads a chunk's header.
    ///
    /// # Errors
    /// [`Malformed`] if it is truncated, or its records do not fit below `last`.
    pub fn new(last: Counter, arrival: Timestamp, value: Bytes) -> Result<Self, Malformed> {
        let (records, checksum) = chunk::header(&value)?;
        let first = last.bits().checked_sub(u64::from(records) - 1).and_then(Counter::from_bits);
        let first = first.ok_or(Malformed { what: "chunk record count", at: 2 })?;
        Ok(StoredChunk { first, last, arrival, checksum, value })
    }

    /// Like [`StoredChunk::new`], from an entry of a bucket. Copies `value`.
    ///
    /// # Errors
    /// [`Malformed`] if the entry is not a chunk.
    pub fn of_entry(key: &[u8], value: &[u8]) -> Result<Self, Malformed> {
        let key = ChunkKey::decode(key)?;
        StoredChunk::new(key.last, key.arrival, Bytes::copy_from_slice(value))
    }

    /// The chunk without its records below `from`, under the same key. `None` if no record is left.
    ///
    /// # Errors
    /// As [`StoredChunk::verify`], if the chunk must be divided.
    pub fn starting_at(self, from: Counter) -> Result<Option<Self>, ChunkError> {
        if from <= self.first || from > self.last {
            return Ok((from <= self.first).then_some(self));
        }
        self.verify_checksum()?;
        let value = chunk::keep(&self.value, |position| self.first.bits() + position as u64 >= from.bits())?;
        Ok(Some(StoredChunk::new(self.last, self.arrival, value)?))
    }

    pub fn is_compressed(&self) -> bool {
        chunk::is_compressed(&self.value)
    }

    /// Whether a record was compressed before its encryption. Only a gateway with its key can expand it.
    pub fn is_compressed_then_encrypted(&self) -> bool {
        chunk::is_compressed_then_encrypted(&self.value)
    }

    /// The chunk as a gateway would store it at the feature level for compression.
    ///
    /// # Errors
    /// [`ChunkError`] when it is not what was written.
    pub fn compress(self) -> Result<Self, ChunkError> {
        self.verify_checksum()?;
        let compressed = chunk::may_shrink(&self.value).then(|| chunk::compress(&self.value)).flatten();
        Ok(StoredChunk::new(self.last, self.arrival, compressed.unwrap_or(self.value))?)
    }

    /// The same list without compressed chunks, which every build can read.
    ///
    /// # Errors
    /// [`ChunkError`] when the list or a compressed chunk is not what was written.
    pub fn expand_list(list: Bytes) -> Result<Bytes, ChunkError> {
        let chunks = StoredChunk::read_list(&list)?;
        if !chunks.iter().any(StoredChunk::is_compressed) {
            return Ok(list);
        }
        let mut out = Vec::new();
        for stored in chunks {
            stored.verify_checksum()?;
            StoredChunk::new(stored.last, stored.arrival, chunk::expand(&stored.value)?)?.write(&mut out);
        }
        Ok(out.into())
    }

    /// Expands nothing. Call it before a chunk is rewritten, or its new checksum would hide corruption.
    ///
    /// # Errors
    /// [`ChunkError`] when it is not what was written.
    pub fn verify_checksum(&self) -> Result<(), ChunkError> {
        self.records().map(drop)
    }

    pub fn first(&self) -> Counter {
        self.first
    }

    pub fn value(&self) -> &[u8] {
        &self.value
    }

    pub fn into_value(self) -> Bytes {
        self.value
    }

    pub fn last(&self) -> Counter {
        self.last
    }

    pub fn arrival(&self) -> Timestamp {
        self.arrival
    }

    pub fn record_count(&self) -> u64 {
        self.last.bits() - self.first.bits() + 1
    }

    /// Checks its version, its checksum and the layout of its records. A stored chunk that fails any of these would make
    /// every replica count as corrupt.
    ///
    /// # Errors
    /// [`ChunkError`] when it is not what was written.
    pub fn verify(&self) -> Result<(), ChunkError> {
        self.records()?.try_for_each(|record| record.map(drop))
    }

    /// # Errors
    /// As [`StoredChunk::verify`].
    pub fn records(&self) -> Result<ChunkReader, ChunkError> {
        let key = ChunkKey { shard: ShardNo(0), last: self.last, arrival: self.arrival };
        ChunkReader::open(&key.encode(), self.value.clone())
    }

    /// Appends it to a list.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.put_u64(self.last.bits());
        out.timestamp(self.arrival);
        out.put_u32(u32::try_from(self.value.len()).expect("a chunk is far below 4 GiB"));
        out.put_slice(&self.value);
    }

    /// Reads a list. The values are slices of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`] when it does not follow the layout.
    pub fn read_list(bytes: &Bytes) -> Result<Vec<Self>, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut chunks = Vec::new();
        while !reader.is_empty() {
            chunks.push(StoredChunk::read(&mut reader)?);
        }
        Ok(chunks)
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let last = counter(reader, "counter")?;
        let arrival = reader.timestamp("arrival")?;
        let length = reader.u32("chunk length")?;
        StoredChunk::new(last, arrival, reader.slice(length as usize, "chunk")?)
    }
}
