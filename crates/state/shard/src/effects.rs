//! The storage changes of applied commands, for the caller to write atomically and in order.

use crate::chunk_key::{CHUNK_KEY_BYTES, ShardNo};
use crate::group_state::bucket::BucketId;
use crate::group_state::extent::Extent;
use crate::group_state::row_key::RowKey;
use crate::group_state::split::ShardSet;
use anabranch_types::{Counter, StreamUid, Timestamp};
use bytes::Bytes;

/// One storage change. Rows live in the meta column family, and chunks in their bucket's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mutation {
    PutRow {
        key: Bytes,
        value: Bytes,
    },
    /// Removes a row, if it exists.
    DeleteRow {
        key: Bytes,
    },
    /// Removes the rows of a range of keys.
    DeleteRows {
        /// The first key.
        from: Bytes,
        /// Above the last key.
        to: Bytes,
    },
    /// Writes a chunk; its bytes are a slice of the command.
    PutChunk {
        /// The bucket, which already exists.
        bucket: BucketId,
        /// The encoded [`ChunkKey`](crate::ChunkKey).
        key: [u8; CHUNK_KEY_BYTES],
        value: Bytes,
    },
    /// Creates an empty bucket, unless it exists.
    CreateBucket(BucketId),
    /// Removes a bucket and its chunks, if it exists.
    DropBucket(BucketId),
}

/// Records that became readable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub shard: ShardNo,
    /// The newest of the records.
    pub last: Counter,
    pub arrival: Timestamp,
    pub records: u32,
    /// Bytes of the chunks that hold them.
    pub chunk_bytes: u64,
}

/// Collects what one or more commands change. One `Effects` serves one atomic write batch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Effects {
    /// The changes, in order.
    pub mutations: Vec<Mutation>,
    /// Records that became readable.
    pub appended: Vec<Appended>,
    pub sealed: Vec<ShardNo>,
    pub dropped: Vec<StreamUid>,
    /// The shards that were forgotten, or that a split has left to the other group.
    pub departed: ShardSet,
    /// The bytes of their extents.
    pub departed_bytes: u64,
    /// The changes of extents, in order. A batch writes only the latest of each. `None` deletes the row.
    extents: Vec<((ShardNo, BucketId), Option<Extent>)>,
    /// The group row after the latest command. Each command replaces it.
    pub(crate) group_row: Option<(Bytes, Bytes)>,
}

impl Effects {
    pub fn new() -> Self {
        Effects::default()
    }

    /// Takes the mutations, ending with a single write of the group row.
    pub fn take_mutations(&mut self) -> Vec<Mutation> {
        let mut mutations = std::mem::take(&mut self.mutations);
        self.take_extent_rows(|key, row| {
            let key = Bytes::copy_from_slice(key);
            mutations.push(match row {
                Some(row) => Mutation::PutRow { key, value: Bytes::copy_from_slice(row) },
                None => Mutation::DeleteRow { key },
            });
        });
        mutations.extend(self.group_row.take().map(|(key, value)| Mutation::PutRow { key, value }));
        mutations
    }

    /// Takes the keys and rows of the changed extents without allocating them. `None` deletes a row. They must be
    /// written after [`Effects::mutations`].
    pub fn take_extent_rows(&mut self, mut write: impl FnMut(&[u8], Option<&[u8]>)) {
        // The sort is stable, and fast on the ascending shards of each request.
        self.extents.sort_by_key(|(key, _)| *key);
        for changes in self.extents.chunk_by(|one, next| one.0 == next.0) {
            let ((shard, bucket), extent) = changes[changes.len() - 1];
            let row = extent.map(|extent| extent.encode());
            write(&RowKey::of_extent(shard, bucket), row.as_ref().map(|row| row.as_slice()));
        }
        self.extents.clear();
    }

    pub(crate) fn put_row(&mut self, key: Bytes, value: Vec<u8>) {
        self.mutations.push(Mutation::PutRow { key, value: value.into() });
    }

    pub(crate) fn put_extent(&mut self, shard: ShardNo, extent: Extent) {
        self.extents.push(((shard, extent.bucket), Some(extent)));
    }

    pub(crate) fn delete_extent(&mut self, shard: ShardNo, bucket: BucketId) {
        self.extents.push(((shard, bucket), None));
    }

    pub(crate) fn delete_row(&mut self, key: Bytes) {
        self.mutations.push(Mutation::DeleteRow { key });
    }
}
