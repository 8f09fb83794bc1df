//! The writes that RocksDB does not have yet. Values stay in the buffers that their batches shared.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;
use rpds::{ListSync, RedBlackTreeMapSync};

use super::ledger::{FamilyNumber, LEDGER_FAMILY, META_FAMILY};

/// A column family of the database. That of a new bucket exists only after a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Ledger,
    Meta,
    Bucket(FamilyNumber),
}

impl Column {
    pub(super) fn name(self) -> String {
        match self {
            Column::Ledger => LEDGER_FAMILY.to_owned(),
            Column::Meta => META_FAMILY.to_owned(),
            Column::Bucket(number) => number.name(),
        }
    }
}

/// The column families that have changes.
pub(super) type Held = BTreeMap<Column, Changes>;

/// A key with its value, or with `None` if it was deleted.
pub(super) type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

/// The changes to one column family. A clone is a snapshot that copies nothing, so readers and flushes hold no lock.
#[derive(Clone, Default)]
pub(super) struct Changes {
    entries: RedBlackTreeMapSync<Bytes, Option<Bytes>>,
    /// These cover only the database. An entry within one was written after it.
    deleted_ranges: ListSync<Range<Bytes>>,
}

impl Changes {
    /// Sets or deletes `key`. Returns whether it is a new entry.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> bool {
        let before = self.entries.size();
        self.entries.insert_mut(key, value);
        self.entries.size() > before
    }

    pub(super) fn delete_range(&mut self, range: Range<Bytes>) {
        let covered = self.entries.range::<Bytes, _>(range.clone());
        let covered: Vec<Bytes> = covered.map(|(key, _)| key.clone()).collect();
        for key in covered {
            self.entries.remove_mut(&key);
        }
        self.deleted_ranges.push_front_mut(range);
    }

    /// `None` if the database decides, and `Some(None)` if `key` was deleted.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        self.entries.get(key).map(Option::as_ref).or_else(|| self.hides(key).then_some(None))
    }

    /// Whether a range deletion covers the database's entry for `key`.
    pub(super) fn hides(&self, key: &[u8]) -> bool {
        self.deleted_ranges.iter().any(|range| range.start[..] <= *key && *key < range.end[..])
    }

    /// The entries with `from <= key < to`, ascending.
    pub(super) fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8]) -> impl DoubleEndedIterator<Item = Entry<'a>> {
        let bounds = (Bound::Included(from.min(to)), Bound::Excluded(to));
        self.entries.range::<[u8], _>(bounds).map(|(key, value)| (&key[..], value.as_deref()))
    }

    /// All entries, ascending.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.entries.iter().map(|(key, value)| (&key[..], value.as_deref()))
    }

    pub(super) fn deleted_ranges(&self) -> impl Iterator<Item = &Range<Bytes>> {
        self.deleted_ranges.iter()
    }
}
