//! PrepareImport and ImportChunks: add the records of a backup, with their counters and arrival times.
//!
//! ```text
//! kind u8 = 10 | version u8 = 1 | uid u64 | generation u8
//! kind u8 = 11 | version u8 = 1 | uid u64 | shard id u32 | now ms u48 | chunk count u32 | chunks (see stored_chunk.rs)
//! ```

use crate::chunk::plain_chunk_bytes;
use crate::chunk_key::ChunkKey;
use crate::codec::{Malformed, Reader, Writer};
use crate::command;
use crate::command::enable_extents::EnableExtents;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::Newest;
use crate::group_state::buckets::RetentionRules;
use crate::group_state::extent::Extent;
use crate::group_state::shard::ShardState;
use crate::stored_chunk::StoredChunk;
use crate::tier::counter_after;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::{BufMut, Bytes};

/// Precedes the `CreateShards` of a restored stream. It enables extents, because imported counters are not in the
/// order of this log. Repeating it changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PrepareImport {
    /// The stream. A dropped stream of this cluster may have had the same uid.
    pub stream: StreamUid,
    /// The group's generation is raised to this one, at most 127.
    pub generation: u8,
}

impl PrepareImport {
    /// The command's bytes.
    ///
    /// # Panics
    /// When the generation needs more than 7 bits.
    pub fn encode(&self) -> Bytes {
        assert!(self.generation <= Counter::GENERATION_MAX, "generation {} needs more than 7 bits", self.generation);
        let mut out = vec![command::PREPARE_IMPORT, command::VERSION];
        out.put_u64(self.stream.0);
        out.put_u8(self.generation);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let stream = StreamUid(reader.u64("stream uid")?);
        let invalid = reader.malformed("generation");
        let generation = reader.u8("generation")?;
        if generation > Counter::GENERATION_MAX { Err(invalid) } else { Ok(PrepareImport { stream, generation }) }
    }

    pub(crate) fn apply(self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Outcome {
        if let rejected @ Outcome::Rejected(_) = EnableExtents.apply(state, log_index, effects) {
            return rejected;
        }
        state.dropped.forget(self.stream, effects);
        state.remove_tombstones(|stream| stream == self.stream, effects);
        state.generation = state.generation.max(self.generation);
        Outcome::Initialized { generation: state.generation }
    }
}

/// Appends chunks to a shard. It skips those that the shard has and those that have expired, so it is idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportChunks {
    pub stream: StreamUid,
    pub shard: ShardId,
    /// The leader's time, for the age of buckets.
    pub now: Timestamp,
    /// In the order of their counters, which are of earlier generations than the group's.
    pub chunks: Vec<StoredChunk>,
}

impl ImportChunks {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::IMPORT_CHUNKS, command::VERSION];
        out.put_u64(self.stream.0);
        out.put_u32(self.shard.0);
        out.timestamp(self.now);
        out.put_u32(count(&self.chunks));
        self.chunks.iter().for_each(|chunk| chunk.write(&mut out));
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let stream = StreamUid(reader.u64("stream uid")?);
        let shard = ShardId(reader.u32("shard id")?);
        let now = reader.timestamp("now")?;
        let count = reader.u32("chunk count")?;
        let chunks = (0..count).map(|_| StoredChunk::read(reader)).collect::<Result<_, _>>()?;
        Ok(ImportChunks { stream, shard, now, chunks })
    }

    /// Adds all new chunks or none.
    pub(crate) fn apply(mut self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Outcome {
        let Some(policy) = state.policy.filter(|_| state.has_extents()) else {
            return Outcome::Rejected(Rejection::NotInitialized);
        };

        let sent = count(&self.chunks);
        if let Err(rejection) = self.keep_new_chunks(state) {
            return Outcome::Rejected(rejection);
        }
        let outcome = Outcome::Created { new: count(&self.chunks), existing: sent - count(&self.chunks) };
        let (Some(oldest), Some(newest)) = (self.chunks.first(), self.chunks.last()) else { return outcome };

        let no = state.numbers[&(self.stream, self.shard)];
        let shard = state.shards.get_mut(&no).expect("every number has a shard");
        let start = Counter::new(state.generation, log_index, 0);
        let rules = RetentionRules { policy: &policy, streams: &state.streams };
        state.buckets.close_due(start, self.now, rules, effects);
        let bucket = state.buckets.open_for(shard, start, self.now, rules, effects);

        for chunk in &self.chunks {
            let key = ChunkKey { shard: no, last: chunk.last, arrival: chunk.arrival };
            state.digest.add(&key.encode());
            state.digest.add(&chunk.checksum.to_be_bytes());
            bucket.put(key, chunk.value.clone(), effects);
        }

        let first = oldest.first;
        let last = newest.last;
        let arrival = newest.arrival;
        let bytes = self.chunks.iter().map(|chunk| plain_chunk_bytes(&chunk.value) as u64).sum();
        debug_assert!(shard.newest.is_none_or(|newest| newest.last < first), "a shard's counters rise (I3)");
        debug_assert!(last < start, "imported records precede all later puts (I3)");
        shard.newest = Some(Newest { last, arrival });
        effects.put_extent(no, shard.add_extent(Extent { bucket: bucket.id, first, last, arrival, bytes }));
        outcome
    }

    /// Removes the chunks to skip, and checks that the others can follow the shard's records.
    fn keep_new_chunks(&mut self, state: &GroupState) -> Result<(), Rejection> {
        let shard = state.shard(self.stream, self.shard).ok_or(Rejection::NotFound)?;
        let visible_from = state.visible_from(shard);
        let mut previous = shard.newest;
        let is_new = |chunk: &StoredChunk| shard.newest.is_none_or(|newest| chunk.last > newest.last);
        let uploaded_to = counter_after(shard.uploaded());
        self.chunks.retain(|chunk| chunk.arrival >= visible_from && chunk.last >= uploaded_to && is_new(chunk));

        let end = Counter::new(state.generation, 0, 0);
        for chunk in &self.chunks {
            let follows = previous.is_none_or(|before| chunk.first > before.last && chunk.arrival >= before.arrival);
            if !follows || chunk.last >= end || shard.state != ShardState::Open {
                return Err(Rejection::ShardDiffers(self.shard));
            }
            previous = Some(Newest { last: chunk.last, arrival: chunk.arrival });
        }
        Ok(())
    }
}

fn count(chunks: &[StoredChunk]) -> u32 {
    u32::try_from(chunks.len()).expect("an entry is far below 4 GiB")
}
