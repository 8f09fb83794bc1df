//! A group's latest split, and the tombstones of the shards that have left it.
//!
//! ```text
//! split:     version u8 = 1 | child u32 | stage u8 | shards (see command/split.rs)
//! tombstone: version u8 = 1 | uid u64 | shard id u32
//! ```
//!
//! A tombstone keeps the shard's number, so that a retried put still finds its receipts (I13).

use crate::chunk_key::ShardNo;
use crate::codec::{Malformed, Reader};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::row_key::RowKey;
use anabranch_types::{Counter, GroupId, ShardId, StreamUid};
use bytes::BufMut;
use std::cmp::Ordering;
use std::collections::BTreeSet;

pub(crate) const SPLIT_ROW_VERSION: u8 = 1;

pub type ShardSet = BTreeSet<(StreamUid, ShardId)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SplitStage {
    Frozen = 1,
    Finished = 2,
    Cancelled = 3,
}

#[derive(Debug, Clone)]
pub(crate) struct LatestSplit {
    pub child: GroupId,
    pub stage: SplitStage,
    /// Empty after the verdict.
    pub shards: ShardSet,
}

impl LatestSplit {
    pub fn encode(&self) -> Vec<u8> {
        let mut row = vec![SPLIT_ROW_VERSION];
        row.put_u32(self.child.0);
        row.put_u8(self.stage as u8);
        write_shards(&mut row, &self.shards);
        row
    }

    /// Reads what follows the row's version.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let child = GroupId(reader.u32("child")?);
        let invalid = reader.malformed("split stage");
        let stage = match reader.u8("split stage")? {
            1 => SplitStage::Frozen,
            2 => SplitStage::Finished,
            3 => SplitStage::Cancelled,
            _ => return Err(invalid),
        };
        Ok(LatestSplit { child, stage, shards: read_shards(reader)? })
    }
}

impl GroupState {
    /// The child of the split that awaits its verdict. [`GroupState::applied`] stays at its `Freeze`.
    pub fn frozen_for(&self) -> Option<GroupId> {
        self.split.as_ref().filter(|split| split.stage == SplitStage::Frozen).map(|split| split.child)
    }

    /// `None` if the split can still begin. An older split than the latest counts as cancelled, because the catalog
    /// records each verdict before it begins the next split.
    pub fn split_stage(&self, child: GroupId) -> Option<SplitStage> {
        let latest = self.split.as_ref()?;
        match child.cmp(&latest.child) {
            Ordering::Less => Some(SplitStage::Cancelled),
            Ordering::Equal => Some(latest.stage),
            Ordering::Greater => None,
        }
    }

    /// Whether extents describe every bucket.
    pub fn is_indexed(&self) -> bool {
        self.has_extents() && self.unindexed_buckets().next().is_none()
    }

    /// Whether a split has moved any shard to another group.
    pub fn has_moved_shards(&self) -> bool {
        !self.tombstones.is_empty()
    }

    /// Whether a split has moved the shard to another group.
    pub fn has_moved(&self, stream: StreamUid, shard: ShardId) -> bool {
        self.tombstones.contains_key(&(stream, shard))
    }

    /// The number of a shard that is here or has moved.
    pub fn number_of(&self, stream: StreamUid, shard: ShardId) -> Option<ShardNo> {
        self.numbers.get(&(stream, shard)).or_else(|| self.tombstones.get(&(stream, shard))).copied()
    }

    pub(crate) fn set_split(&mut self, child: GroupId, stage: SplitStage, shards: ShardSet, effects: &mut Effects) {
        let split = self.split.insert(LatestSplit { child, stage, shards });
        effects.put_row(RowKey::Split.encode(), split.encode());
    }

    pub(crate) fn release(&mut self, shards: &ShardSet, effects: &mut Effects) {
        for key in shards {
            // Its stream may have been dropped.
            let Some(&no) = self.numbers.get(key) else { continue };
            self.tombstones.insert(*key, no);
            effects.put_row(RowKey::Tombstone(no).encode(), tombstone_row(*key));
        }
        self.remove_shards(|key| shards.contains(key), effects);
    }

    pub(crate) fn adopt(&mut self, shards: &ShardSet, effects: &mut Effects) {
        effects.delete_row(RowKey::Split.encode());
        self.remove_tombstones(|_| true, effects);
        self.remove_shards(|key| !shards.contains(key), effects);
    }

    /// Lets the moved and the forgotten shards of some streams be created again.
    pub(crate) fn remove_tombstones(&mut self, is_removed: impl Fn(StreamUid) -> bool, effects: &mut Effects) {
        for (_, no) in self.tombstones.extract_if(.., |(stream, _), _| is_removed(*stream)) {
            effects.delete_row(RowKey::Tombstone(no).encode());
        }
        for (stream, _) in self.highest_forgotten.extract_if(.., |stream, _| is_removed(*stream)) {
            effects.delete_row(RowKey::Forgotten(stream).encode());
        }
    }

    fn remove_shards(&mut self, is_removed: impl Fn(&(StreamUid, ShardId)) -> bool, effects: &mut Effects) {
        for (key, no) in self.numbers.extract_if(.., |key, _| is_removed(key)) {
            for extent in self.shards.remove(&no).into_iter().flat_map(|shard| shard.extents) {
                effects.delete_extent(no, extent.bucket);
                effects.departed_bytes = effects.departed_bytes.saturating_add(extent.bytes);
            }
            effects.delete_row(RowKey::Shard(no).encode());
            effects.departed.insert(key);
        }
        self.remove_streams_without_shards(effects);
        // Rewrites and snapshots leave out the other half only of a closed bucket.
        self.buckets.close_if(Counter::new(self.generation, self.applied, 0), effects, |_| true);
        self.remove_expired(effects);
    }

    /// Only the groups that have a stream's shards are certain to get its changes and its deletion.
    pub(crate) fn remove_streams_without_shards(&mut self, effects: &mut Effects) {
        let remaining: BTreeSet<StreamUid> = self.numbers.keys().map(|(stream, _)| *stream).collect();
        for (uid, _) in self.streams.extract_if(.., |uid, _| !remaining.contains(uid)) {
            effects.delete_row(RowKey::Stream(uid).encode());
        }
    }
}

pub(crate) fn tombstone_row(key: (StreamUid, ShardId)) -> Vec<u8> {
    let mut row = vec![SPLIT_ROW_VERSION];
    write_key(&mut row, key);
    row
}

fn write_key(out: &mut Vec<u8>, (stream, shard): (StreamUid, ShardId)) {
    out.put_u64(stream.0);
    out.put_u32(shard.0);
}

pub(crate) fn read_key(reader: &mut Reader<'_>) -> Result<(StreamUid, ShardId), Malformed> {
    Ok((StreamUid(reader.u64("stream uid")?), ShardId(reader.u32("shard id")?)))
}

pub(crate) fn write_shards(out: &mut Vec<u8>, shards: &ShardSet) {
    out.put_u32(u32::try_from(shards.len()).expect("shards are numbered in 32 bits"));
    shards.iter().for_each(|key| write_key(out, *key));
}

pub(crate) fn read_shards(reader: &mut Reader<'_>) -> Result<ShardSet, Malformed> {
    let mut shards = ShardSet::new();
    for _ in 0..reader.u32("shard count")? {
        let invalid = reader.malformed("shards (must ascend)");
        let key = read_key(reader)?;
        if shards.last() >= Some(&key) {
            return Err(invalid);
        }
        shards.insert(key);
    }
    Ok(shards)
}
