//! Extents: which buckets hold a shard's records.
//!
//! ```text
//! version u8 = 1 | first counter u64 | last counter u64 | last arrival ms u48 | bytes u64
//! ```
//!
//! A shard leaves a bucket only when that closes, so its extents never overlap. Nothing relies on the order of counters
//! across shards or buckets.

use crate::chunk_key::{ChunkKey, counter};
use crate::codec::{Malformed, Reader, Writer};
use crate::group_state::GroupState;
use crate::group_state::bucket::{Bucket, BucketId};
use crate::group_state::shard::Shard;
use anabranch_types::{Counter, StreamUid, Timestamp};
use bytes::{BufMut, Bytes};
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) const EXTENT_ROW_VERSION: u8 = 1;

/// The records of one shard in one bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// The bucket.
    pub bucket: BucketId,
    /// At or below the counter of its first record, and above those of the shard's earlier extents.
    pub first: Counter,
    /// The counter of its last record.
    pub last: Counter,
    /// When its last record arrived.
    pub arrival: Timestamp,
    /// Bytes of its chunks. An estimate if [`IndexBucket`](crate::IndexBucket) added the extent, or a trim has cut it.
    pub bytes: u64,
}

impl Extent {
    pub(crate) fn encode(&self) -> [u8; 31] {
        let mut bytes = [0_u8; 31];
        let mut row = &mut bytes[..];
        row.put_u8(EXTENT_ROW_VERSION);
        row.put_u64(self.first.bits());
        row.put_u64(self.last.bits());
        row.timestamp(self.arrival);
        row.put_u64(self.bytes);
        bytes
    }

    pub(crate) fn decode(bucket: BucketId, row: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(row);
        reader.u8("row version")?;
        let extent = Extent {
            bucket,
            first: counter(&mut reader, "first counter")?,
            last: counter(&mut reader, "last counter")?,
            arrival: reader.timestamp("last arrival")?,
            bytes: reader.u64("extent bytes")?,
        };
        reader.end("extent row")?;
        Ok(extent)
    }
}

impl Shard {
    /// Adds newer records to the shard's extents. Returns the extent that holds them.
    pub(crate) fn add_extent(&mut self, added: Extent) -> Extent {
        let earlier = self.extents.pop_if(|newest| newest.bucket == added.bucket);
        let extent = earlier.map_or(added, |earlier| Extent {
            first: earlier.first,
            bytes: earlier.bytes.saturating_add(added.bytes),
            ..added
        });
        self.extents.push(extent);
        extent
    }
}

impl GroupState {
    /// Whether [`EnableExtents`](crate::EnableExtents) was applied.
    pub fn has_extents(&self) -> bool {
        self.buckets.indexed_from.is_some()
    }

    /// The buckets from before [`EnableExtents`](crate::EnableExtents) that have no extents yet, oldest first. They are
    /// older than all others.
    pub fn unindexed_buckets(&self) -> impl Iterator<Item = &Bucket> {
        self.buckets.iter().take_while(|bucket| !self.buckets.is_indexed(bucket.id))
    }

    /// Where the records of `shard` may be, oldest first. An unindexed bucket yields its own bounds, unless it is newer
    /// than the shard's last record.
    pub(crate) fn extents_to_read<'a>(&'a self, shard: &'a Shard) -> impl Iterator<Item = Extent> {
        let indexed_from = shard.extents.first().map_or(Counter::END, |extent| extent.first);
        let assumed = self.unindexed_buckets().filter_map(move |bucket| {
            let newest = shard.newest.filter(|newest| newest.last >= bucket.start && bucket.end <= indexed_from)?;
            let last = newest.last.min(bucket.end.previous());
            let arrival = newest.arrival.min(bucket.last_arrival);
            Some(Extent { bucket: bucket.id, first: bucket.start, last, arrival, bytes: 0 })
        });
        assumed.chain(shard.extents.iter().copied())
    }

    /// The bytes of all extents, by bucket. Omits buckets that have none.
    pub(crate) fn live_bytes(&self) -> BTreeMap<BucketId, u64> {
        let mut live = BTreeMap::new();
        for extent in self.shards.values().flat_map(|shard| &shard.extents) {
            let bytes: &mut u64 = live.entry(extent.bucket).or_default();
            *bytes = bytes.saturating_add(extent.bytes);
        }
        live
    }

    /// The closed buckets that have lost extents, each with the bytes of its remaining ones.
    pub fn buckets_with_garbage(&self) -> BTreeMap<BucketId, u64> {
        let mut live = self.live_bytes();
        live.retain(|id, bytes| {
            self.buckets.get(*id).is_some_and(|bucket| bucket.is_closed() && *bytes < bucket.chunk_bytes)
        });
        live
    }

    /// The ascending ranges of keys that a bucket must keep. Its other chunks are permanently invisible, so a replica
    /// may remove them. `None` unless the bucket is closed and has extents.
    pub fn live_ranges(&self, id: BucketId) -> Option<Vec<Range<Vec<u8>>>> {
        self.buckets.get(id).filter(|bucket| bucket.is_closed() && self.buckets.is_indexed(id))?;
        let mut ranges: Vec<Range<Vec<u8>>> = Vec::new();
        for shard in self.shards.values().filter(|shard| shard.extents.iter().any(|extent| extent.bucket == id)) {
            let keys = ChunkKey::seek(shard.no, shard.kept_from()).to_vec()..ChunkKey::end_of(shard.no).to_vec();
            match ranges.last_mut() {
                Some(previous) if previous.end == keys.start => previous.end = keys.end,
                _ => ranges.push(keys),
            }
        }
        Some(ranges)
    }

    /// The shards that have records, with the bytes of their chunks before compression. Unindexed buckets are divided
    /// evenly among them.
    pub fn shard_bytes(&self) -> impl Iterator<Item = (&Shard, u64)> {
        let written = || self.shards.values().filter(|shard| shard.newest.is_some());
        let unindexed = self.unindexed_buckets().map(|bucket| bucket.chunk_bytes).fold(0, u64::saturating_add);
        let share = unindexed / (written().count() as u64).max(1);
        let bytes =
            move |shard: &Shard| shard.extents.iter().map(|extent| extent.bytes).fold(share, u64::saturating_add);
        written().map(move |shard| (shard, bytes(shard)))
    }

    /// [`GroupState::shard_bytes`] for each stream, by uid.
    pub fn stream_bytes(&self) -> Vec<(StreamUid, u64)> {
        let mut streams: BTreeMap<StreamUid, u64> = self.streams.keys().map(|uid| (*uid, 0)).collect();
        for (shard, bytes) in self.shard_bytes() {
            let sum = streams.entry(shard.stream).or_default();
            *sum = sum.saturating_add(bytes);
        }
        streams.into_iter().collect()
    }
}
