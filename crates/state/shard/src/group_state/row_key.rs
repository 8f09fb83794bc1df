//! Keys of the rows that store a group's state.
//!
//! ```text
//! S g                  the group: counters, clock, the open buckets
//! S p                  the policy
//! S t | uid u64        a stream
//! S s | number u32     a shard
//! S b | bucket u32     a closed bucket
//! S q | log index u64  the requests of one Put, with their outcomes
//! S d | log index u64  a dropped stream
//! S x | shard number u32 | bucket u32   an extent
//! S w | counter u64    a receipt
//! S v                  the time up to which receipts were evicted
//! S f                  the latest split
//! S c                  the number of the latest trim
//! S u                  the gaps in the running time
//! S m | number u32     the tombstone of a shard that has moved
//! S r | uid u64        a stream's highest forgotten shard id
//! ```
//!
//! Other users of the meta column family must not use keys that begin with `S`.

use crate::chunk_key::ShardNo;
use crate::group_state::bucket::BucketId;
use anabranch_types::{Counter, StreamUid};
use bytes::Bytes;

/// The first of the keys that belong to a group's state.
pub const ROWS_FROM: &[u8] = b"S";
/// Above the last of the keys that belong to a group's state.
pub const ROWS_TO: &[u8] = b"T";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowKey {
    Group,
    Policy,
    Stream(StreamUid),
    Shard(ShardNo),
    Bucket(BucketId),
    Requests(u64),
    Dropped(u64),
    Extent(ShardNo, BucketId),
    Receipt(Counter),
    Evicted,
    Split,
    Trim,
    RunningTime,
    Tombstone(ShardNo),
    Forgotten(StreamUid),
}

impl RowKey {
    /// Each chunk changes an extent, so this key needs no allocation.
    pub(crate) fn of_extent(shard: ShardNo, bucket: BucketId) -> [u8; 10] {
        let mut key = [ROWS_FROM[0], b'x', 0, 0, 0, 0, 0, 0, 0, 0];
        key[2..6].copy_from_slice(&shard.0.to_be_bytes());
        key[6..].copy_from_slice(&bucket.0.to_be_bytes());
        key
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut key = Vec::with_capacity(10);
        key.extend_from_slice(ROWS_FROM);

        match self {
            RowKey::Group => key.push(b'g'),
            RowKey::Policy => key.push(b'p'),
            RowKey::Stream(uid) => append(&mut key, b't', &uid.0.to_be_bytes()),
            RowKey::Shard(no) => append(&mut key, b's', &no.0.to_be_bytes()),
            RowKey::Bucket(id) => append(&mut key, b'b', &id.0.to_be_bytes()),
            RowKey::Requests(log_index) => append(&mut key, b'q', &log_index.to_be_bytes()),
            RowKey::Dropped(log_index) => append(&mut key, b'd', &log_index.to_be_bytes()),
            RowKey::Receipt(counter) => append(&mut key, b'w', &counter.bits().to_be_bytes()),
            RowKey::Evicted => key.push(b'v'),
            RowKey::Split => key.push(b'f'),
            RowKey::Trim => key.push(b'c'),
            RowKey::RunningTime => key.push(b'u'),
            RowKey::Tombstone(no) => append(&mut key, b'm', &no.0.to_be_bytes()),
            RowKey::Forgotten(uid) => append(&mut key, b'r', &uid.0.to_be_bytes()),
            RowKey::Extent(no, id) => key.extend_from_slice(&RowKey::of_extent(no, id)[ROWS_FROM.len()..]),
        }
        key.into()
    }

    pub(crate) fn decode(key: &[u8]) -> Option<Self> {
        let (kind, id) = key.strip_prefix(ROWS_FROM)?.split_first()?;
        let wide = || id.try_into().ok().map(u64::from_be_bytes);
        let narrow = || id.try_into().ok().map(u32::from_be_bytes);

        match kind {
            b'g' => id.is_empty().then_some(RowKey::Group),
            b'p' => id.is_empty().then_some(RowKey::Policy),
            b't' => wide().map(|uid| RowKey::Stream(StreamUid(uid))),
            b's' => narrow().map(|no| RowKey::Shard(ShardNo(no))),
            b'b' => narrow().map(|id| RowKey::Bucket(BucketId(id))),
            b'q' => wide().map(RowKey::Requests),
            b'd' => wide().map(RowKey::Dropped),
            b'x' => wide().map(|both| RowKey::Extent(ShardNo((both >> 32) as u32), BucketId(both as u32))),
            b'w' => wide().and_then(Counter::from_bits).map(RowKey::Receipt),
            b'v' => id.is_empty().then_some(RowKey::Evicted),
            b'f' => id.is_empty().then_some(RowKey::Split),
            b'c' => id.is_empty().then_some(RowKey::Trim),
            b'u' => id.is_empty().then_some(RowKey::RunningTime),
            b'm' => narrow().map(|no| RowKey::Tombstone(ShardNo(no))),
            b'r' => wide().map(|uid| RowKey::Forgotten(StreamUid(uid))),
            _ => None,
        }
    }
}

fn append(key: &mut Vec<u8>, kind: u8, id: &[u8]) {
    key.push(kind);
    key.extend_from_slice(id);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_reads_back_as_written_and_lies_in_the_range() {
        for key in [
            RowKey::Group,
            RowKey::Policy,
            RowKey::Stream(StreamUid(7)),
            RowKey::Shard(ShardNo(8)),
            RowKey::Bucket(BucketId(9)),
            RowKey::Requests(10),
            RowKey::Dropped(11),
            RowKey::Extent(ShardNo(12), BucketId(13)),
            RowKey::Receipt(Counter::new(1, 14, 15)),
            RowKey::Evicted,
            RowKey::RunningTime,
            RowKey::Forgotten(StreamUid(16)),
        ] {
            let bytes = key.encode();
            assert_eq!(RowKey::decode(&bytes), Some(key));
            assert_eq!(RowKey::decode(&bytes[..bytes.len() - 1]), None);
            assert!(ROWS_FROM <= &bytes[..] && &bytes[..] < ROWS_TO);
        }
    }
}
