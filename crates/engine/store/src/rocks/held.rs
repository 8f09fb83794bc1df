//! The writes that RocksDB does not have yet. Values stay in the buffers that their batches shared.

mod tree;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use tree::Tree;

use super::ledger::{FamilyNumber, LEDGER_FAMILY, META_FAMILY};
use crate::{Direction, StoreError, Visitor};

/// Keys that share this many first bytes form a series, such as the chunks of a shard.
const SERIES_BYTES: usize = 4;

fn series_of(key: &[u8]) -> &[u8] {
    &key[..key.len().min(SERIES_BYTES)]
}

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
    /// A tree per series, so that a chunk is appended to its shard, and an extent is found among few rows.
    series: Tree<Tree<Option<Bytes>>>,
    /// These cover only the database. An entry within one was written after it.
    deleted_ranges: Arc<Vec<Range<Bytes>>>,
}

impl Changes {
    /// Sets or deletes `key`. Returns the number of new entries, which includes that of a new series.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> usize {
        if let Some(entries) = self.series.get_mut(series_of(&key)) {
            return usize::from(entries.insert(key, value));
        }
        let series = key.slice_ref(series_of(&key));
        1 + usize::from(self.series.insert(series, Tree::of_entry(key, value)))
    }

    pub(super) fn delete_range(&mut self, range: Range<Bytes>) {
        let found = self.series.range(series_of(&range.start), Some(&range.end[..]));
        let affected: Vec<Vec<u8>> = found.map(|(series, _)| series.to_vec()).collect();
        for series in affected {
            self.series.get_mut(&series).expect("it was just found").remove_range(&range.start, &range.end);
        }
        Arc::make_mut(&mut self.deleted_ranges).push(range);
    }

    /// `None` if the database decides, and `Some(None)` if `key` was deleted.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        let entry = self.series.get(series_of(key)).and_then(|entries| entries.get(key));
        entry.map(Option::as_ref).or_else(|| self.hides(key).then_some(None))
    }

    /// Whether a range deletion covers the database's entry for `key`.
    fn hides(&self, key: &[u8]) -> bool {
        self.deleted_ranges.iter().any(|range| range.start[..] <= *key && *key < range.end[..])
    }

    /// The entries with `from <= key < to`, ascending.
    pub(super) fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8]) -> impl DoubleEndedIterator<Item = Entry<'a>> {
        let series = self.series.range(series_of(from), Some(to));
        series.flat_map(move |(_, entries)| entries.range(from, Some(to))).map(|(key, value)| (key, value.as_deref()))
    }

    /// Visits the entries of `keys` as these changes leave them. `stored` scans the database in the same direction. No
    /// change is visited after it has failed, because that would hide a gap.
    pub(super) fn merge(
        &self,
        keys: Range<&[u8]>,
        direction: Direction,
        visit: &mut Visitor<'_>,
        stored: impl FnOnce(&mut Visitor<'_>) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        let ascends = direction == Direction::Ascending;
        let mut range = self.range(keys.start, keys.end);
        let mut changes = std::iter::from_fn(|| if ascends { range.next() } else { range.next_back() }).peekable();
        let mut emit = |(key, value): Entry<'_>| value.map_or(ControlFlow::Continue(()), |value| visit(key, value));

        let flow = stored(&mut |key, value| {
            while let Some(change) =
                changes.next_if(|(changed, _)| if ascends { *changed < key } else { *changed > key })
            {
                emit(change)?;
            }
            let change = changes.next_if(|(changed, _)| *changed == key);
            emit(change.unwrap_or_else(|| (key, (!self.hides(key)).then_some(value))))
        })?;
        if flow.is_continue() {
            let _ = changes.try_for_each(emit);
        }
        Ok(())
    }

    /// All entries, ascending.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let series = self.series.range(&[], None);
        series.flat_map(|(_, entries)| entries.range(&[], None)).map(|(key, value)| (key, value.as_deref()))
    }

    pub(super) fn deleted_ranges(&self) -> impl Iterator<Item = &Range<Bytes>> {
        self.deleted_ranges.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 8, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn changes_and_their_clones_are_sorted_across_series(keys in vec(vec(0..3_u8, 0..10), 2_000)) {
            let mut changes = Changes::default();
            let mut map: BTreeMap<&[u8], &[u8]> = BTreeMap::new();
            let mut clones = Vec::new();
            for (step, pair) in keys.windows(2).enumerate() {
                let is_new = changes.set(pair[0].clone().into(), Some(pair[1].clone().into())) > 0;
                assert_eq!(is_new, map.insert(&pair[0][..], &pair[1][..]).is_none());
                if step % 300 == 299 {
                    clones.push((changes.clone(), map.clone()));
                    changes.delete_range(Bytes::from(pair[0].clone())..Bytes::from(pair[1].clone()));
                    map.retain(|key, _| !(&pair[0][..]..&pair[1][..]).contains(key));
                }
            }
            for (changes, map) in &clones {
                let all = map.iter().map(|(key, value)| (*key, Some(*value)));
                assert!(changes.entries().eq(all.clone()));
                for pair in keys.chunks(2).take(50) {
                    assert_eq!(changes.get(&pair[0]).flatten().map(|value| &value[..]), map.get(&pair[0][..]).copied());
                    let expected = all.clone().filter(|(key, _)| (&pair[0][..]..&pair[1][..]).contains(key));
                    assert!(changes.range(&pair[0], &pair[1]).rev().eq(expected.rev()));
                }
            }
        }
    }
}
