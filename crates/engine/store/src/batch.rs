//! An ordered, atomic set of changes.
//!
//! Keys and short values are copied into one buffer, and operations record only their lengths. Large values are shared
//! instead of copied.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::StoreError;

/// A column family of a group's store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Applied index, membership, shard rows, deduplication windows and leases. Always exists.
    Meta,
    /// Records of one time bucket; keys start with a 4-byte shard number. A flush may delete the empty key.
    Bucket(u32),
}

/// One change, borrowed from its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Sets `key` to `value`.
    Put { family: Family, key: &'a [u8], value: &'a [u8] },
    /// Removes `key` if it exists.
    Delete { family: Family, key: &'a [u8] },
    /// Removes every key with `from <= key < to`.
    DeleteRange {
        family: Family,
        /// First key of the range.
        from: &'a [u8],
        /// First key after the range.
        to: &'a [u8],
    },
    /// Creates an empty bucket unless it exists.
    CreateBucket(u32),
    /// Removes a bucket and its contents, if it exists.
    DropBucket(u32),
}

/// One change that owns its bytes.
pub(crate) enum Change {
    /// A value of `None` deletes the key.
    Set {
        family: Family,
        key: Bytes,
        value: Option<Bytes>,
    },
    DeleteRange {
        family: Family,
        keys: Range<Bytes>,
    },
    CreateBucket(u32),
    DropBucket(u32),
}

/// An operation, with the lengths of its byte strings in the buffer.
#[derive(Debug, Clone)]
enum Recorded {
    Put { family: Family, key: usize, value: usize },
    PutShared { family: Family, key: usize, value: Bytes },
    Delete { family: Family, key: usize },
    DeleteRange { family: Family, from: usize, to: usize },
    CreateBucket(u32),
    DropBucket(u32),
}

/// Changes that are applied together, in the order they were added.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    recorded: Vec<Recorded>,
    data: Vec<u8>,
    shared_bytes: usize,
}

/// The approximate overhead of one entry.
const OPERATION_OVERHEAD_BYTES: usize = 32;

impl Batch {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        self.recorded.push(Recorded::Put { family, key: key.len(), value: value.len() });
    }

    /// Sets `key` to `value` without copying the value. The store may keep the whole buffer of `value` until a flush, so
    /// the caller reports the rest of that buffer with [`Batch::count_pinned`].
    pub fn put_shared(&mut self, family: Family, key: &[u8], value: Bytes) {
        self.data.extend_from_slice(key);
        self.shared_bytes += value.len();
        self.recorded.push(Recorded::PutShared { family, key: key.len(), value });
    }

    /// Counts `bytes` that shared values keep in memory in addition to their own.
    pub fn count_pinned(&mut self, bytes: usize) {
        self.shared_bytes += bytes;
    }

    /// Removes `key` if it exists.
    pub fn delete(&mut self, family: Family, key: &[u8]) {
        self.data.extend_from_slice(key);
        self.recorded.push(Recorded::Delete { family, key: key.len() });
    }

    /// Removes every key with `from <= key < to_exclusive`. An empty range is ignored.
    ///
    /// Each range tombstone slows later reads of the column family slightly. Use this only for rare events such as
    /// deleting a stream (docs/internals/design/storage.md#the-store).
    pub fn delete_range(&mut self, family: Family, from: &[u8], to_exclusive: &[u8]) {
        if from >= to_exclusive {
            return;
        }
        self.data.extend_from_slice(from);
        self.data.extend_from_slice(to_exclusive);
        self.recorded.push(Recorded::DeleteRange { family, from: from.len(), to: to_exclusive.len() });
    }

    /// Creates an empty bucket unless it exists.
    pub fn create_bucket(&mut self, bucket: u32) {
        self.recorded.push(Recorded::CreateBucket(bucket));
    }

    /// Removes a bucket and its contents, if it exists.
    pub fn drop_bucket(&mut self, bucket: u32) {
        self.recorded.push(Recorded::DropBucket(bucket));
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.recorded.len()
    }

    /// Whether there is nothing to apply.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.recorded.is_empty()
    }

    /// Keys, values and pinned memory in bytes, plus a fixed overhead per operation.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.data.len() + self.shared_bytes + self.recorded.len() * OPERATION_OVERHEAD_BYTES
    }

    /// The operations in the order they were added.
    pub fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        let mut rest = self.data.as_slice();
        self.recorded.iter().map(move |recorded| {
            let mut take = |length: usize| {
                let (head, tail) = rest.split_at(length);
                rest = tail;
                head
            };

            match *recorded {
                Recorded::Put { family, key, value } => Operation::Put { family, key: take(key), value: take(value) },
                Recorded::PutShared { family, key, ref value } => Operation::Put { family, key: take(key), value },
                Recorded::Delete { family, key } => Operation::Delete { family, key: take(key) },
                Recorded::DeleteRange { family, from, to } => {
                    Operation::DeleteRange { family, from: take(from), to: take(to) }
                }
                Recorded::CreateBucket(bucket) => Operation::CreateBucket(bucket),
                Recorded::DropBucket(bucket) => Operation::DropBucket(bucket),
            }
        })
    }

    /// The operations in the order they were added. Their keys and copied values share one buffer.
    pub(crate) fn into_changes(self) -> impl Iterator<Item = Change> {
        let mut rest = Bytes::from(self.data.into_boxed_slice());
        self.recorded.into_iter().map(move |recorded| {
            let mut take = |length: usize| rest.split_to(length);

            match recorded {
                Recorded::Put { family, key, value } => {
                    Change::Set { family, key: take(key), value: Some(take(value)) }
                }
                Recorded::PutShared { family, key, value } => {
                    Change::Set { family, key: take(key), value: Some(value) }
                }
                Recorded::Delete { family, key } => Change::Set { family, key: take(key), value: None },
                Recorded::DeleteRange { family, from, to } => {
                    Change::DeleteRange { family, keys: take(from)..take(to) }
                }
                Recorded::CreateBucket(bucket) => Change::CreateBucket(bucket),
                Recorded::DropBucket(bucket) => Change::DropBucket(bucket),
            }
        })
    }

    /// Checks that every operation's bucket exists, given which ones exist before the batch.
    pub(crate) fn check(&self, exists: impl Fn(u32) -> bool) -> Result<(), StoreError> {
        let mut changed = BTreeMap::new();
        for recorded in &self.recorded {
            match *recorded {
                Recorded::Put { family, .. }
                | Recorded::PutShared { family, .. }
                | Recorded::Delete { family, .. }
                | Recorded::DeleteRange { family, .. } => {
                    if let Family::Bucket(bucket) = family
                        && !changed.get(&bucket).copied().unwrap_or_else(|| exists(bucket))
                    {
                        return Err(StoreError::UnknownBucket { bucket });
                    }
                }
                Recorded::CreateBucket(bucket) => {
                    changed.insert(bucket, true);
                }
                Recorded::DropBucket(bucket) => {
                    changed.insert(bucket, false);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_come_back_as_they_were_added() {
        let mut batch = Batch::new();
        batch.create_bucket(7);
        batch.put(Family::Bucket(7), b"key", b"value");
        batch.put_shared(Family::Bucket(7), b"other", Bytes::from_static(b"shared"));
        batch.delete(Family::Meta, b"gone");
        batch.delete_range(Family::Meta, b"a", b"bb");
        batch.drop_bucket(6);
        let operations: Vec<_> = batch.operations().collect();
        assert_eq!(
            operations,
            [
                Operation::CreateBucket(7),
                Operation::Put { family: Family::Bucket(7), key: b"key", value: b"value" },
                Operation::Put { family: Family::Bucket(7), key: b"other", value: b"shared" },
                Operation::Delete { family: Family::Meta, key: b"gone" },
                Operation::DeleteRange { family: Family::Meta, from: b"a", to: b"bb" },
                Operation::DropBucket(6),
            ]
        );
        assert_eq!(batch.len(), 6);
        assert_eq!(batch.bytes(), 26 + 6 * OPERATION_OVERHEAD_BYTES);
    }

    #[test]
    fn an_empty_range_is_not_recorded() {
        let mut batch = Batch::new();
        batch.delete_range(Family::Meta, b"b", b"a");
        batch.delete_range(Family::Meta, b"a", b"a");
        assert!(batch.is_empty());
    }

    #[test]
    fn a_bucket_exists_between_its_creation_and_its_drop() {
        let mut batch = Batch::new();
        batch.create_bucket(1);
        batch.put(Family::Bucket(1), b"k", b"v");
        batch.drop_bucket(1);
        assert_eq!(batch.check(|_| false), Ok(()));
        batch.put(Family::Bucket(1), b"k", b"v");
        assert_eq!(batch.check(|_| true), Err(StoreError::UnknownBucket { bucket: 1 }));
    }
}
