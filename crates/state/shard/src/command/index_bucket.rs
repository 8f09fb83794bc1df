//! IndexBucket: adds the extents of a bucket from before `EnableExtents`.
//!
//! ```text
//! kind u8 = 9 | version u8 = 1 | bucket u32 | shard count u32 | shards, ascending
//! shard: key of its last chunk in the bucket (see chunk_key.rs) | bytes u64
//! ```
//!
//! Apply cannot read chunks, so the leader reads its copy of the bucket and logs the result.

use crate::chunk_key::ChunkKey;
use crate::codec::{Malformed, Reader};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
use crate::group_state::extent::Extent;
use bytes::{BufMut, Bytes};

/// Indexes the newest unindexed bucket. It changes nothing if it names another bucket, or a chunk outside its bounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexBucket {
    pub bucket: BucketId,
    /// For every shard with chunks in the bucket, ascending: the key of its last chunk, and an estimate of its bytes.
    /// The records of an omitted shard are lost.
    pub shards: Vec<(ChunkKey, u64)>,
}

impl IndexBucket {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::INDEX_BUCKET, command::VERSION];
        out.put_u32(self.bucket.0);
        out.put_u32(u32::try_from(self.shards.len()).expect("shards are numbered in 32 bits"));
        for (key, bytes) in &self.shards {
            out.put_slice(&key.encode());
            out.put_u64(*bytes);
        }
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let bucket = BucketId(reader.u32("bucket")?);
        let mut shards: Vec<(ChunkKey, u64)> = Vec::new();
        for _ in 0..reader.u32("shard count")? {
            let invalid = reader.malformed("shard number (must ascend)");
            let key = ChunkKey::read(reader)?;
            if shards.last().is_some_and(|(previous, _)| previous.shard >= key.shard) {
                return Err(invalid);
            }
            shards.push((key, reader.u64("extent bytes")?));
        }
        Ok(IndexBucket { bucket, shards })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        let Some(from) = state.buckets.indexed_from else {
            return Outcome::Rejected(Rejection::NotInitialized);
        };
        let Some(bucket) = state.unindexed_buckets().last().copied().filter(|bucket| bucket.id == self.bucket) else {
            return Outcome::Indexed { from };
        };

        let fits = |key: &ChunkKey| {
            let next = state.shard_by_no(key.shard).and_then(|shard| shard.extents.first());
            bucket.covers(key) && next.is_none_or(|next| key.last < next.first)
        };
        if !self.shards.iter().all(|(key, _)| fits(key)) {
            return Outcome::Indexed { from };
        }

        for (key, bytes) in self.shards {
            // The shard's stream may have been dropped.
            let Some(shard) = state.shards.get_mut(&key.shard) else { continue };
            let extent = Extent { bucket: bucket.id, first: bucket.start, last: key.last, arrival: key.arrival, bytes };
            shard.extents.insert(0, extent);
            effects.put_extent(key.shard, extent);
        }

        state.buckets.indexed_from = Some(bucket.id);
        state.remove_expired(effects);
        Outcome::Indexed { from: bucket.id }
    }
}
