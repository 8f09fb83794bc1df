//! ForgetShards: removes the rows of shards that have left the catalog.
//!
//! ```text
//! kind u8 = 15 | version u8 = 1 | generation u8 | shards (see split.rs)
//! row: version u8 = 1 | highest forgotten shard id u32
//! ```

use crate::codec::{Malformed, Reader};
use crate::command;
use crate::command::outcome::Outcome;
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::Shard;
use crate::group_state::split::{ShardSet, read_shards, write_shards};
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;

pub(crate) const FORGOTTEN_ROW_VERSION: u8 = 1;

/// Removes shards and tombstones. It skips a shard that may have records, so it never deletes one (D8). Idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgetShards {
    /// That of the catalog that lacks the shards. A group of a later generation ignores the command, because a restore
    /// may have brought them back.
    pub generation: u8,
    pub shards: ShardSet,
}

impl ForgetShards {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::FORGET_SHARDS, command::VERSION, self.generation];
        write_shards(&mut out, &self.shards);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(ForgetShards { generation: reader.u8("generation")?, shards: read_shards(reader)? })
    }

    pub(crate) fn apply(mut self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        if self.generation < state.generation {
            return Outcome::Dropped { shards: 0 };
        }
        self.shards.retain(|&(stream, id)| state.shard(stream, id).is_none_or(|shard| !state.may_have_records(shard)));

        let mut removed = 0;
        // The highest id comes first, so that each stream's row is written once.
        for &(stream, id) in self.shards.iter().rev() {
            if let Some(no) = state.numbers.remove(&(stream, id)) {
                state.shards.remove(&no);
                effects.delete_row(RowKey::Shard(no).encode());
            } else if let Some(no) = state.tombstones.remove(&(stream, id)) {
                effects.delete_row(RowKey::Tombstone(no).encode());
            } else {
                continue;
            }
            removed += 1;
            if !state.has_forgotten(stream, id) {
                state.highest_forgotten.insert(stream, id);
                let row = [&[FORGOTTEN_ROW_VERSION][..], &id.0.to_be_bytes()].concat();
                effects.put_row(RowKey::Forgotten(stream).encode(), row);
            }
        }

        state.remove_streams_without_shards(effects);
        effects.departed.append(&mut self.shards);
        Outcome::Dropped { shards: removed }
    }
}

impl GroupState {
    /// Whether a bucket may hold records of `shard`, or the tier has a visible one.
    pub fn may_have_records(&self, shard: &Shard) -> bool {
        !self.is_indexed()
            || !shard.extents.is_empty()
            || self.released_target(shard, Counter::ZERO, Timestamp::EPOCH).is_some()
    }

    /// Whether the group lacks the shard, and has forgotten it or a later one. A stream has one reshard round at a time
    /// and its ids ascend, so only a late repetition would create such a shard.
    pub fn has_forgotten(&self, stream: StreamUid, shard: ShardId) -> bool {
        self.highest_forgotten.get(&stream) >= Some(&shard) && self.number_of(stream, shard).is_none()
    }

    /// The shards that are here or have moved.
    pub fn known_shards(&self) -> impl Iterator<Item = (StreamUid, ShardId)> {
        self.numbers.keys().chain(self.tombstones.keys()).copied()
    }
}
