//! The receiver's side: completes a store, bucket by bucket, until it equals the sender's copy.
//!
//! Until it is complete, the store has no applied row. It has a progress row per bucket instead, which is written in the
//! same batch as the chunks. The rows do not depend on the sender, so an import resumes with any copy of the group.
//!
//! ```text
//! key     00 "pulled" | bucket u32, big-endian
//! value   unused u8 | chunk bytes u64 | counters below u64 | during a pass: until u64, bytes u64, next key
//! ```
//!
//! A bucket is complete when it has as many chunk bytes as the summary lists. If the counts still differ after the last
//! pass, as when the sender has removed invisible records or imported chunks with old counters, the bucket is pulled
//! whole.

use super::wire::{Malformed, Page, Request, Summary};
use super::{KEYS_END, SnapshotError, failed, summarise};
use crate::machine::load;
use anabranch_consensus::{AppliedState, Import, ImportProgress, ImportStep, MachineError};
use anabranch_shard::plain_chunk_bytes;
use anabranch_store::{Batch, Direction, Family, Store, StoreError};
use bytes::{Buf, BufMut, Bytes};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

const ROWS_FROM: &[u8] = b"\x00pulled";
const ROWS_TO: &[u8] = b"\x00pullee";
/// Bounds the memtables of an import, and what a crash makes it pull again.
const FLUSH_BYTES: u64 = 32 << 20;
/// The end of a bucket ends an SST file anyway, so less is worth a flush there.
const BUCKET_FLUSH_BYTES: u64 = 1 << 20;

/// What the store holds of one bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Held {
    bytes: u64,
    /// It has every chunk whose counter is below this.
    below: u64,
    pass: Option<Pass>,
}

/// An unfinished scan of the sender's bucket for the chunks from [`Held::below`] on.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Pass {
    /// The latest counter of the copy with which it began. It pulls the chunks below.
    until: u64,
    /// The bucket's chunk bytes in that copy.
    bytes: u64,
    /// The key at which it continues.
    from: Bytes,
}

impl Held {
    fn write(&self, bucket: u32, batch: &mut Batch) {
        let mut row = vec![0];
        row.put_u64_le(self.bytes);
        row.put_u64_le(self.below);
        if let Some(pass) = &self.pass {
            row.put_u64_le(pass.until);
            row.put_u64_le(pass.bytes);
            row.put_slice(&pass.from);
        }
        batch.put(Family::Meta, &[ROWS_FROM, bucket.to_be_bytes().as_slice()].concat(), &row);
    }

    fn read(key: &[u8], mut row: &[u8]) -> Result<(u32, Held), Malformed> {
        let mut bucket = key.strip_prefix(ROWS_FROM).unwrap_or_default();
        row.try_get_u8()?;
        let bytes = row.try_get_u64_le()?;
        let below = row.try_get_u64_le()?;
        let mut pass = None;
        if !row.is_empty() {
            let until = row.try_get_u64_le()?;
            let bytes = row.try_get_u64_le()?;
            pass = Some(Pass { until, bytes, from: Bytes::copy_from_slice(row) });
        }
        Ok((bucket.try_get_u32()?, Held { bytes, below, pass }))
    }

    /// Adapts it to a copy with the counter `latest`, in which the bucket has `bytes`. `None` if it may have chunks
    /// that the copy lacks: a new leader's copy can be older than the one that an earlier import pulled from.
    fn within(mut self, bytes: u64, latest: u64) -> Option<Self> {
        match &mut self.pass {
            Some(pass) if pass.bytes == bytes => pass.until = latest,
            Some(pass) if pass.until > latest => return None,
            Some(_) | None => {}
        }
        (self.bytes <= bytes).then_some(self)
    }
}

/// One bucket of the sender's copy.
struct Wanted {
    id: u32,
    /// Its chunk bytes according to the summary.
    bytes: u64,
    held: Held,
    /// The bytes that were held when this import began.
    reused_bytes: u64,
    /// Whether a single pass pulls all of it. The byte counts may then differ.
    is_pulled_whole: bool,
}

pub(super) struct Importer {
    store: Arc<dyn Store>,
    summary: Summary,
    buckets: Vec<Wanted>,
    /// The index of the first incomplete bucket. The metadata follows the last one.
    at: usize,
    /// The key at which the metadata continues. `None` after its last page.
    metadata_from: Option<Bytes>,
    /// Written last, because it marks the store as complete.
    applied_row: Option<Bytes>,
}

impl Importer {
    /// Prepares `store`, which is empty, a complete state or an unfinished import, for the copy that `summary`
    /// describes.
    pub fn open(store: Arc<dyn Store>, summary: &Summary) -> Result<Self, SnapshotError> {
        if store.stats().corrupt {
            return Err(SnapshotError::Corrupt);
        }

        let mut found = held_buckets(&store)?;
        let mut unwanted: BTreeSet<u32> = store.buckets().into_iter().collect();
        let mut batch = Batch::new();
        let mut buckets = Vec::new();
        batch.delete_range(Family::Meta, &[], KEYS_END);
        for (&id, &bytes) in &summary.buckets {
            let held = found.remove(&id).and_then(|held| held.within(bytes, summary.latest));
            let held = held.filter(|_| unwanted.remove(&id)).unwrap_or_default();
            held.write(id, &mut batch);
            let is_pulled_whole = held.below == 0 && held.pass.as_ref().is_some_and(|pass| pass.bytes == bytes);
            buckets.push(Wanted { id, bytes, reused_bytes: held.bytes, held, is_pulled_whole });
        }

        unwanted.into_iter().for_each(|id| batch.drop_bucket(id));
        store.write(batch)?;
        Ok(Importer {
            store,
            summary: summary.clone(),
            buckets,
            at: 0,
            metadata_from: Some(Bytes::new()),
            applied_row: None,
        })
    }

    fn advance(&mut self, page: Option<Bytes>) -> Result<ImportStep, SnapshotError> {
        if let Some(page) = page {
            self.write_page(Page::decode(page)?)?;
        }

        let latest = self.summary.latest;
        let Some(bucket) = self.buckets.get_mut(self.at) else {
            return match self.metadata_from.clone() {
                Some(from) => Ok(ImportStep::Fetch(Request::Metadata { from }.encode())),
                None => self.finish().map(|()| ImportStep::Done),
            };
        };

        if let Some(Pass { until, from, .. }) = bucket.held.pass.clone() {
            let until = if until == latest { u64::MAX } else { until };
            let request = Request::Chunks { bucket: bucket.id, since: bucket.held.below, until, from };
            return Ok(ImportStep::Fetch(request.encode()));
        } else if bucket.held.bytes == bucket.bytes || bucket.is_pulled_whole {
            self.complete()?;
        } else if bucket.held.below < latest {
            bucket.is_pulled_whole = bucket.held.below == 0;
            bucket.held.pass = Some(Pass { until: latest, bytes: bucket.bytes, from: Bytes::new() });
        } else {
            self.discard()?;
        }
        Ok(ImportStep::Continue)
    }

    fn write_page(&mut self, page: Page) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        if let Some(Wanted { id, held, .. }) = self.buckets.get_mut(self.at) {
            let pass = held.pass.take().expect("a page responds to the request of a pass");
            batch.create_bucket(*id);
            for (key, value) in page.entries {
                held.bytes += plain_chunk_bytes(&value) as u64;
                batch.put_shared(Family::Bucket(*id), &key, value);
            }
            match page.next {
                Some(from) => held.pass = Some(Pass { from, ..pass }),
                None => held.below = pass.until,
            }
            held.write(*id, &mut batch);
        } else {
            for (key, value) in page.entries {
                if key == AppliedState::ROW_KEY {
                    self.applied_row = Some(Bytes::copy_from_slice(&value));
                } else {
                    batch.put_shared(Family::Meta, &key, value);
                }
            }
            self.metadata_from = page.next;
        }

        self.write(batch, FLUSH_BYTES)
    }

    /// Removes the current bucket, so that it is pulled whole.
    fn discard(&mut self) -> Result<(), StoreError> {
        let bucket = &mut self.buckets[self.at];
        let mut batch = Batch::new();
        bucket.held = Held::default();
        bucket.reused_bytes = 0;
        batch.drop_bucket(bucket.id);
        bucket.held.write(bucket.id, &mut batch);
        // The flush frees the space of its files.
        self.write(batch, 0)
    }

    /// Records that the current bucket equals the sender's, and turns to the next one.
    fn complete(&mut self) -> Result<(), StoreError> {
        let bucket = &mut self.buckets[self.at];
        let mut batch = Batch::new();
        bucket.held.bytes = bucket.bytes;
        batch.create_bucket(bucket.id);
        bucket.held.write(bucket.id, &mut batch);
        self.at += 1;
        self.write(batch, BUCKET_FLUSH_BYTES)
    }

    fn finish(&mut self) -> Result<(), SnapshotError> {
        let row = self.applied_row.take().ok_or(Malformed("the metadata has no applied row"))?;
        let mut batch = Batch::new();
        batch.delete_range(Family::Meta, ROWS_FROM, ROWS_TO);
        batch.put(Family::Meta, AppliedState::ROW_KEY, &row);
        Ok(self.write(batch, 0)?)
    }

    /// Writes `batch`, and flushes if at least `flush_bytes` are unflushed.
    fn write(&self, batch: Batch, flush_bytes: u64) -> Result<(), StoreError> {
        self.store.write(batch)?;
        if self.store.unflushed_bytes() >= flush_bytes { self.store.flush() } else { Ok(()) }
    }
}

impl Import for Importer {
    fn step(&mut self, page: Option<Bytes>) -> Result<ImportStep, MachineError> {
        self.advance(page).map_err(failed)
    }

    fn flush(&mut self) -> Result<(), MachineError> {
        self.store.flush().map_err(failed)
    }

    fn progress(&self) -> ImportProgress {
        let mut progress = ImportProgress::default();
        let mut missing_bytes = 0_u128;
        for bucket in &self.buckets {
            let held_bytes = bucket.held.bytes.min(bucket.bytes);
            progress.done_bytes += held_bytes;
            progress.reused_bytes += bucket.reused_bytes;
            missing_bytes += u128::from(bucket.bytes - held_bytes);
        }

        // The missing chunks are assumed to compress like the others.
        let on_disk = missing_bytes.saturating_mul(self.summary.table_bytes.into());
        let on_disk = on_disk / u128::from(self.summary.total_bytes().max(1));
        ImportProgress { space_bytes: u64::try_from(on_disk).unwrap_or(u64::MAX), ..progress }
    }
}

/// What `store` holds, according to its state if that is complete, and otherwise to its progress rows.
fn held_buckets(store: &Arc<dyn Store>) -> Result<BTreeMap<u32, Held>, SnapshotError> {
    if store.get(Family::Meta, AppliedState::ROW_KEY)?.is_some() {
        let own = summarise(&load(Arc::clone(store))?.0);
        let held = |bytes| Held { bytes, below: own.latest, pass: None };
        return Ok(own.buckets.iter().map(|(id, bytes)| (*id, held(*bytes))).collect());
    }
    let mut rows = Vec::new();
    store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, row| {
        rows.push(Held::read(key, row));
        ControlFlow::Continue(())
    })?;
    Ok(rows.into_iter().collect::<Result<_, Malformed>>()?)
}
