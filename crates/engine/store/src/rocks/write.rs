//! Writes a batch's entries and its ledger changes in one RocksDB write batch.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use parking_lot::RwLockUpgradableReadGuard;
use rocksdb::WriteBatch;

use super::ledger::{FamilyNumber, META_FAMILY, Record};
use super::{Buckets, FamilyPool, Handle, RocksStore};
use crate::{Batch, Family, Operation, StoreError};

/// The header size of a write batch. Source: RocksDB, write_batch.cc, kHeader.
const BATCH_HEADER_BYTES: usize = 12;

impl RocksStore {
    /// See [`Store::write`](crate::Store::write).
    pub(super) fn write_batch(&self, batch: &Batch) -> Result<(), StoreError> {
        self.check_not_failed()?;
        loop {
            let mut pool = self.pool.lock();
            let creates = {
                let buckets = self.buckets.read();
                batch.check(|bucket| buckets.contains_key(&bucket))?
            };
            if creates <= pool.spares.len() {
                return self.apply(batch, &mut pool);
            }
            // Creating spares takes `flushing`, which precedes `pool` in the lock order.
            drop(pool);
            self.create_spares(creates)?;
        }
    }

    fn apply(&self, batch: &Batch, pool: &mut FamilyPool) -> Result<(), StoreError> {
        let buckets = self.buckets.upgradable_read();
        let (engine_batch, after, dropped) = {
            let mut plan = Plan::new(self, &buckets, batch.bytes());
            for operation in batch.operations() {
                plan.add(operation, pool);
            }
            let after = match plan.buckets {
                Cow::Borrowed(_) => None,
                Cow::Owned(after) => Some(after),
            };
            (plan.engine_batch, after, plan.dropped)
        };
        if let Some(after) = after {
            // Block readers, so that any reader that sees the batch also sees its buckets.
            let mut buckets = RwLockUpgradableReadGuard::upgrade(buckets);
            self.db.write_opt(engine_batch, &self.write_options).map_err(|error| self.fail("write", error))?;
            *buckets = after;
        } else {
            self.db.write_opt(engine_batch, &self.write_options).map_err(|error| self.fail("write", error))?;
        }
        pool.pending_drops.extend(dropped);
        self.unflushed_bytes.fetch_add(batch.bytes() as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// A write batch under construction, and the buckets that will exist after it.
struct Plan<'store, 'lock> {
    store: &'store RocksStore,
    engine_batch: WriteBatch,
    buckets: Cow<'lock, Buckets>,
    dropped: Vec<FamilyNumber>,
    /// Caches lookups, since a batch uses few column families repeatedly.
    handles: Vec<(Option<FamilyNumber>, Handle<'store>)>,
}

impl<'store, 'lock> Plan<'store, 'lock> {
    /// Preallocates `bytes`, because a write batch copies its content each time it grows.
    fn new(store: &'store RocksStore, buckets: &'lock Buckets, bytes: usize) -> Self {
        Self {
            store,
            engine_batch: WriteBatch::with_capacity_bytes(bytes + BATCH_HEADER_BYTES),
            buckets: Cow::Borrowed(buckets),
            dropped: Vec::new(),
            handles: Vec::new(),
        }
    }

    /// Adds an operation. The batch must be checked and there must be enough spares.
    fn add(&mut self, operation: Operation<'_>, pool: &mut FamilyPool) {
        match operation {
            Operation::Put { family, key, value } => {
                let handle = self.handle(family);
                self.engine_batch.put_cf(&handle, key, value);
            }
            Operation::Delete { family, key } => {
                let handle = self.handle(family);
                self.engine_batch.delete_cf(&handle, key);
            }
            Operation::DeleteRange { family, from, to } => {
                let handle = self.handle(family);
                self.engine_batch.delete_range_cf(&handle, from, to);
            }
            Operation::CreateBucket(bucket) => self.create_bucket(bucket, pool),
            Operation::DropBucket(bucket) => self.drop_bucket(bucket),
        }
    }

    fn create_bucket(&mut self, bucket: u32, pool: &mut FamilyPool) {
        if self.buckets.contains_key(&bucket) {
            return;
        }
        let family = pool.spares.pop().expect("spares were counted before");
        self.engine_batch.put(family.key(), Record::Live(bucket).encode());
        self.buckets.to_mut().insert(bucket, family);
    }

    fn drop_bucket(&mut self, bucket: u32) {
        if !self.buckets.contains_key(&bucket) {
            return;
        }
        let family = self.buckets.to_mut().remove(&bucket).expect("checked above");
        self.engine_batch.put(family.key(), Record::Dropped(bucket).encode());
        self.dropped.push(family);
    }

    fn handle(&mut self, family: Family) -> Handle<'store> {
        let number = match family {
            Family::Meta => None,
            Family::Bucket(bucket) => Some(*self.buckets.get(&bucket).expect("the batch was checked")),
        };
        if let Some((_, handle)) = self.handles.iter().find(|(known, _)| *known == number) {
            return handle.clone();
        }
        let name = number.map_or_else(|| META_FAMILY.to_owned(), FamilyNumber::name);
        let handle = self.store.db.cf_handle(&name).expect("recorded column families exist");
        self.handles.push((number, handle.clone()));
        handle
    }
}
