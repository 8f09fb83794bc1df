//! Time buckets, which storage drops as a whole once none of their records is visible (D4).
//!
//! Only the log determines when a bucket is closed or dropped. Apply never adds a chunk to a closed one.

use crate::chunk::plain_chunk_bytes;
use crate::chunk_key::{ChunkKey, counter};
use crate::codec::{Malformed, Reader, Writer};
use crate::effects::{Effects, Mutation};
use anabranch_types::{Counter, Timestamp};
use bytes::{BufMut, Bytes};
use std::time::Duration;

/// Identifies a bucket within its group. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketId(pub u32);

/// A sanity limit: larger than any disk, and far from overflowing.
const CHUNK_BYTES_SUM_MAX: u64 = 1 << 60;

/// The chunks that one range of the log added for one retention class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bucket {
    pub id: BucketId,
    /// At or below the counter of every record in it.
    pub start: Counter,
    /// Above the counter of every record in it; [`Counter::END`] while it is open.
    pub end: Counter,
    /// The time of the entry that opened it. Its span counts from here.
    pub opened: Timestamp,
    /// The earliest arrival of a record in it.
    pub first_arrival: Timestamp,
    /// The latest arrival of a record in it.
    pub last_arrival: Timestamp,
    pub chunk_bytes: u64,
}

impl Bucket {
    /// An open bucket for the entry whose counters begin at `start`. The caller must add a chunk.
    pub(crate) fn empty(id: BucketId, start: Counter, opened: Timestamp) -> Self {
        let first_arrival = Timestamp::from_millis(u64::MAX);
        let last_arrival = Timestamp::EPOCH;
        Bucket { id, start, end: Counter::END, opened, first_arrival, last_arrival, chunk_bytes: 0 }
    }

    /// Whether it accepts no more chunks.
    pub fn is_closed(&self) -> bool {
        self.end != Counter::END
    }

    /// Whether the counter and the arrival of a chunk are within its bounds.
    pub(crate) fn covers(&self, key: &ChunkKey) -> bool {
        (self.start..self.end).contains(&key.last) && (self.first_arrival..=self.last_arrival).contains(&key.arrival)
    }

    pub(crate) fn put(&mut self, key: ChunkKey, value: Bytes, effects: &mut Effects) {
        self.first_arrival = self.first_arrival.min(key.arrival);
        self.last_arrival = self.last_arrival.max(key.arrival);
        self.chunk_bytes += plain_chunk_bytes(&value) as u64;
        effects.mutations.push(Mutation::PutChunk { bucket: self.id, key: key.encode(), value });
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_u32(self.id.0);
        out.put_u64(self.start.bits());
        out.put_u64(self.end.bits());
        out.timestamp(self.opened);
        out.timestamp(self.first_arrival);
        out.timestamp(self.last_arrival);
        out.put_u64(self.chunk_bytes);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let invalid = reader.malformed("bucket bytes");
        let bucket = Bucket {
            id: BucketId(reader.u32("bucket")?),
            start: counter(reader, "bucket start")?,
            end: counter(reader, "bucket end")?,
            opened: reader.timestamp("bucket opened")?,
            first_arrival: reader.timestamp("first arrival")?,
            last_arrival: reader.timestamp("last arrival")?,
            chunk_bytes: reader.u64("bucket bytes")?,
        };
        if bucket.chunk_bytes > CHUNK_BYTES_SUM_MAX { Err(invalid) } else { Ok(bucket) }
    }

    /// Whether it is `span` old. A clock set back by a whole span also counts, or the bucket could stay open for years.
    pub(crate) fn is_aged(&self, now: Timestamp, span: Duration) -> bool {
        let distance_ms = now.millis_since(self.opened).max(self.opened.millis_since(now));
        u128::from(distance_ms) >= span.as_millis()
    }
}

/// The newest version of a closed bucket's row.
pub(crate) const BUCKET_ROW_VERSION: u8 = 1;

pub(crate) fn closed_row(bucket: &Bucket) -> Vec<u8> {
    let mut row = vec![BUCKET_ROW_VERSION];
    bucket.write(&mut row);
    row
}

/// The newest record of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Newest {
    pub last: Counter,
    pub arrival: Timestamp,
}
