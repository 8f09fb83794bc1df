//! Reads a shard's chunks up to a corrupt range, and finds where that ends.
//!
//! The keys in a corrupt block are unknown, so the intact chunks on both sides bound the range. Counters are not
//! consecutive, so the range may hold no record (docs/internals/design/recovery.md#repair).

use anabranch_shard::{ChunkKey, ChunkReader, ReadPlan};
use anabranch_store::{Found, Store, StoreError, Visitor};
use anabranch_types::Counter;
use bytes::Bytes;
use std::ops::{ControlFlow, Range};

/// The end of a corrupt range.
pub(crate) struct RangeEnd {
    /// No counter from here on is in the range.
    pub next: Counter,
    /// Whether the whole range has expired, so that no reader misses it.
    pub has_expired: bool,
}

/// Visits the intact chunks that hold `counters`, which must all be published. Stops at the first corrupt range and
/// returns its end. Returns `None` if there is none, or if `visit` breaks before it.
pub(crate) fn scan_to_range(
    store: &dyn Store,
    (plan, bucket): (&ReadPlan, u32),
    counters: Range<Counter>,
    visit: &mut Visitor<'_>,
) -> Result<Option<RangeEnd>, StoreError> {
    // With the next shard's first key as the bound, RocksDB would read that shard's first block.
    let series = ChunkKey::range(plan.shard).start..ChunkKey::seek(plan.shard, counters.end).to_vec();
    let mut passed = counters.start;
    let mut corrupt_until = None;
    let mut has_expired = false;

    let scanned = store.scan_intact(bucket, &series, &ChunkKey::seek(plan.shard, passed), &mut |found| {
        let Found::Entry { key, value } = found else {
            corrupt_until = Some(counters.end);
            return ControlFlow::Continue(());
        };
        let Some((first, chunk)) = verify(key, value) else {
            corrupt_until = Some(ChunkKey::decode(key).map_or(counters.end, |key| key.last.next()));
            return ControlFlow::Continue(());
        };

        corrupt_until = corrupt_until.map(|until| until.min(first)).filter(|until| *until > passed);
        if corrupt_until.is_some() {
            has_expired = chunk.arrival < plan.visible_from;
            return ControlFlow::Break(());
        }
        passed = chunk.last.next();
        visit(key, value)
    });

    match scanned {
        Ok(()) => Ok(corrupt_until.filter(|until| *until > passed).map(|next| RangeEnd { next, has_expired })),
        Err(StoreError::UnknownBucket { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The first counter and the key of an intact chunk.
fn verify(key: &[u8], value: &[u8]) -> Option<(Counter, ChunkKey)> {
    let mut chunk = ChunkReader::open(key, Bytes::copy_from_slice(value)).ok()?;
    let first = chunk.next()?.ok()?.counter;
    chunk.all(|record| record.is_ok()).then(|| (first, chunk.key()))
}
