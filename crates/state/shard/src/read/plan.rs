//! Finds the key ranges that hold a shard's records from a given position.

use crate::chunk::{self, CHUNK_HEADER_BYTES, ChunkError};
use crate::chunk_key::{CHUNK_KEY_BYTES, ChunkKey, ShardNo};
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
use anabranch_types::{CheckedChunk, Chunk, Counter, RecordMark, Timestamp};

/// A range of keys of one bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadStep {
    pub bucket: BucketId,
    /// No chunk in the range ends below this counter.
    pub start: Counter,
    /// Above the counter of every record in the range.
    pub end: Counter,
    /// The first key.
    pub from: [u8; CHUNK_KEY_BYTES],
    /// Above the last key.
    pub to: [u8; CHUNK_KEY_BYTES],
}

impl ReadStep {
    /// The chunks of `shard` in `bucket`, from the one that holds `start`.
    pub(crate) fn new(bucket: BucketId, shard: ShardNo, start: Counter, end: Counter) -> Self {
        ReadStep { bucket, start, end, from: ChunkKey::seek(shard, start), to: ChunkKey::end_of(shard) }
    }
}

/// The key ranges to scan for a read. Decode each chunk with [`ReadPlan::open`].
///
/// A plan covers the records that were applied when it was created. Those that become invisible may be removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadPlan {
    pub shard: ShardNo,
    /// No earlier record is served.
    pub from: Counter,
    /// No record that arrived earlier is served (I11).
    pub visible_from: Timestamp,
    /// Oldest first. Only a step in an unindexed bucket can be empty.
    pub steps: Vec<ReadStep>,
}

impl ReadPlan {
    /// Verifies a compressed chunk without expanding it. `None` unless it is compressed and this plan serves all of it.
    ///
    /// # Errors
    /// [`ChunkError`] when the chunk is not what was written.
    pub fn open_compressed<'a>(&self, key: &[u8], value: &'a [u8]) -> Result<Option<CheckedChunk<'a>>, ChunkError> {
        if !chunk::is_compressed(value) {
            return Ok(None);
        }
        let (ChunkKey { arrival, .. }, counter, count) = chunk::verify(key, value)?;
        let chunk = CheckedChunk::compressed(RecordMark { counter, arrival }, count, &value[CHUNK_HEADER_BYTES..])?;
        Ok((arrival >= self.visible_from && counter >= self.from).then_some(chunk))
    }

    /// Verifies a stored chunk, and returns the part that this plan serves. `None` if the chunk has expired.
    /// A compressed chunk is expanded into `buffer`.
    ///
    /// # Errors
    /// [`ChunkError`] when the chunk is not what was written.
    pub fn open<'a>(
        &self,
        key: &[u8],
        value: &'a [u8],
        buffer: &'a mut Vec<u8>,
    ) -> Result<Option<Chunk<'a>>, ChunkError> {
        let (ChunkKey { arrival, .. }, counter, count) = chunk::verify(key, value)?;
        if arrival < self.visible_from {
            return Ok(None);
        }
        let first = RecordMark { counter, arrival };
        let records = if chunk::is_compressed(value) {
            buffer.clear();
            chunk::compressed_records(value)?.expand(buffer)?;
            &buffer[..]
        } else {
            &value[CHUNK_HEADER_BYTES..]
        };
        let mut chunk = Chunk::new(first, chunk::is_encrypted(value), count, records)?;
        chunk.split_while(|record| record.counter < self.from)?;
        Ok(Some(chunk))
    }
}

impl GroupState {
    /// Plans a read of `shard` from the first visible record at or above `from`. `None` if the group has no such shard.
    /// [`Counter::ZERO`] is TRIM_HORIZON and [`latest`](Self::latest) is LATEST.
    pub fn read_plan(&self, shard: ShardNo, from: Counter) -> Option<ReadPlan> {
        let found = self.shard_by_no(shard)?;
        let visible_from = self.visible_from(found);
        let from = from.max(found.kept_from());
        let steps = self
            .extents_to_read(found)
            .filter(|extent| extent.last >= from && extent.arrival >= visible_from)
            .map(|extent| ReadStep::new(extent.bucket, shard, from.max(extent.first), extent.last.next()))
            .collect();
        Some(ReadPlan { shard, from, visible_from, steps })
    }
}
