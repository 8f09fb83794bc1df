//! Applies a batch to the held writes. Only a flush passes them to RocksDB.

use std::sync::Weak;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;

use super::families::Families;
use super::held::{Changes, Column, Held};
use super::ledger::{FamilyNumber, Record};
use super::{Buckets, RocksStore};
use crate::batch::Change;
use crate::rewrite::Tail;
use crate::{Batch, Family, StoreError};

/// The memory of a held entry, in addition to what [`Batch::bytes`] counts.
const ENTRY_BYTES: usize = 96;

/// The buckets and the held writes. Its lock is never held during a call to RocksDB.
pub(super) struct State {
    pub(super) buckets: Buckets,
    pub(super) families: Families,
    /// The column families of dropped buckets. The next flush makes the drops durable and then removes them.
    pub(super) pending_drops: Vec<FamilyNumber>,
    /// Higher than the number of any column family or record.
    next_number: FamilyNumber,
    /// The writes that are not durable. Readers see them instead of the database's entries.
    pub(super) held: Held,
    /// During a flush, the writes since it began. They replace `held` at its end.
    pub(super) since_flush: Option<Held>,
    pub(super) flushes_begun: u64,
    pub(super) flushes_ended: u64,
    /// The bucket of the latest replacement, and its tail while that is in progress.
    pub(super) replaced: Option<(Column, Weak<Mutex<Tail>>)>,
}

impl State {
    pub(super) fn new(buckets: Buckets, next_number: FamilyNumber) -> Self {
        State {
            buckets,
            families: Families::new(),
            pending_drops: Vec::new(),
            next_number,
            held: Held::new(),
            since_flush: None,
            flushes_begun: 0,
            flushes_ended: 0,
            replaced: None,
        }
    }

    pub(super) fn column(&self, family: Family) -> Result<Column, StoreError> {
        let Family::Bucket(bucket) = family else { return Ok(Column::Meta) };
        self.buckets.get(&bucket).copied().map(Column::Bucket).ok_or(StoreError::UnknownBucket { bucket })
    }

    /// Reserves the number of a new column family.
    pub(super) fn new_family(&mut self) -> FamilyNumber {
        let family = self.next_number;
        self.next_number = family.next();
        family
    }

    /// Enters `family` in the ledger.
    pub(super) fn record(&mut self, family: FamilyNumber, record: Record) {
        self.set(Column::Ledger, &family.key().into(), Some(&Bytes::copy_from_slice(&record.encode())));
    }

    /// Deletes the record of a removed column family.
    pub(super) fn forget(&mut self, family: FamilyNumber) {
        self.pending_drops.retain(|pending| *pending != family);
        self.set(Column::Ledger, &family.key().into(), None);
    }

    /// Makes `family` the column family of `bucket`, and drops the previous one. `None` drops the bucket.
    pub(super) fn assign(&mut self, bucket: u32, family: Option<FamilyNumber>) {
        if let Some(previous) = self.buckets.remove(&bucket) {
            self.record(previous, Record::Dropped(bucket));
            self.pending_drops.push(previous);
            self.each_held().for_each(|held| drop(held.remove(&Column::Bucket(previous))));
        }
        if let Some(family) = family {
            debug_assert!(family < self.next_number, "a column family's number is reserved before its use");
            debug_assert!(!self.pending_drops.contains(&family), "a dropped column family is never used again");
            self.record(family, Record::Live(bucket));
            self.buckets.insert(bucket, family);
        }
    }

    /// Applies a change of a checked batch. Returns the number of entries that it adds.
    fn apply(&mut self, change: Change) -> usize {
        let column = |family| self.column(family).expect("the batch was checked");
        match change {
            Change::Set { family, key, value } => return self.set(column(family), &key, value.as_ref()),
            Change::DeleteRange { family, keys } => {
                self.changes(column(family)).for_each(|changes| changes.delete_range(keys.clone()));
            }
            Change::CreateBucket(bucket) if self.buckets.contains_key(&bucket) => {}
            Change::CreateBucket(bucket) => {
                let family = self.new_family();
                self.assign(bucket, Some(family));
            }
            Change::DropBucket(bucket) => self.assign(bucket, None),
        }
        0
    }

    pub(super) fn set(&mut self, column: Column, key: &Bytes, value: Option<&Bytes>) -> usize {
        if let Some((replaced, tail)) = &self.replaced
            && *replaced == column
            && let Some((tail, value)) = tail.upgrade().zip(value)
        {
            tail.lock().push(key, value);
        }
        self.changes(column).map(|changes| changes.set(key.clone(), value.cloned())).sum()
    }

    fn changes(&mut self, column: Column) -> impl Iterator<Item = &mut Changes> {
        self.each_held().map(move |held| held.entry(column).or_default())
    }

    fn each_held(&mut self) -> impl Iterator<Item = &mut Held> {
        std::iter::once(&mut self.held).chain(&mut self.since_flush)
    }
}

impl RocksStore {
    /// See [`Store::write`](crate::Store::write).
    pub(super) fn write_batch(&self, batch: Batch) -> Result<(), StoreError> {
        if self.charge.is_full() {
            // A running flush usually frees enough.
            let flushing = self.flushing.lock();
            if self.charge.is_full() {
                self.flush_locked(&flushing)?;
            }
        }
        self.check_not_failed()?;

        let mut state = self.state.lock();
        batch.check(|bucket| state.buckets.contains_key(&bucket))?;
        let batch_bytes = batch.bytes();
        let entries: usize = batch.into_changes().map(|change| state.apply(change)).sum();

        let bytes = (batch_bytes + entries * ENTRY_BYTES) as u64;
        self.unflushed_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.charge.add(bytes);
        Ok(())
    }
}
