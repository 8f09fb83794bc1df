//! Finds where a replica can continue to read after corruption.
//!
//! The keys in a corrupt block are unknown, so the end of the range is found by seeking. RocksDB positions every file of
//! a bucket in a seek. A corrupt block at the start or the end of a shard's part of a file therefore also hides the
//! shard's earlier or later records in that bucket (docs/internals/adr/0017-repair.md).

use anabranch_shard::{ChunkKey, ChunkReader, ReadPlan, ReadStep};
use anabranch_store::{Direction, Family, Store, StoreError};
use anabranch_types::Counter;
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Weak;

/// The counters of one log entry.
const ENTRY_COUNTERS: u64 = 1 << 16;

/// The end of a corrupt range.
pub(super) struct RangeEnd {
    /// The first counter that can be read, or the end of the step.
    pub next: Counter,
    /// Whether the whole range has expired, so that no reader misses it.
    pub has_expired: bool,
}

/// Finds the end of the range that contains `from`. `None` if `caller` leaves, or the disk fails in another way.
pub(super) fn find_end(
    store: &dyn Store,
    (plan, step): (&ReadPlan, &ReadStep),
    from: Counter,
    caller: &Weak<()>,
) -> Option<RangeEnd> {
    let (mut low, mut end) = (from.bits(), RangeEnd { next: step.end, has_expired: false });
    let mut is_bounded = false;
    // Everything below `low` counts as corrupt.
    while low < end.next.bits() {
        if caller.strong_count() == 0 {
            return None;
        }
        // The stride grows slowly, so that it rarely jumps from one corrupt block over intact ones into the next.
        let passed = low - from.bits();
        let stride = if passed == 0 { 0 } else { (passed / 4).max(ENTRY_COUNTERS) };
        let half = (end.next.bits() - low) / 2;
        let probe = low + if is_bounded { half } else { stride.min(half) };
        let next = Counter::from_bits(probe).expect("it is below another counter");
        match is_expired_at(store, plan, step, next).ok()? {
            Some(has_expired) => (end, is_bounded) = (RangeEnd { next, has_expired }, true),
            None => low = probe + 1,
        }
    }
    Some(end)
}

/// Whether the first chunk from `counter` on has expired. `None` if it is corrupt.
fn is_expired_at(
    store: &dyn Store,
    plan: &ReadPlan,
    step: &ReadStep,
    counter: Counter,
) -> Result<Option<bool>, StoreError> {
    let (from, mut found) = (ChunkKey::seek(plan.shard, counter), Some(false));
    let scanned =
        store.scan(Family::Bucket(step.bucket.0), &from, &step.to, Direction::Ascending, &mut |key, value| {
            let chunk = ChunkReader::open(key, Bytes::copy_from_slice(value)).ok();
            let is_intact = |chunk: &ChunkReader| chunk.clone().all(|record| record.is_ok());
            found = chunk.filter(is_intact).map(|chunk| chunk.key().arrival < plan.visible_from);
            ControlFlow::Break(())
        });
    match scanned {
        Ok(()) => Ok(found),
        Err(StoreError::Corrupt { .. }) => Ok(None),
        Err(StoreError::UnknownBucket { .. }) => Ok(Some(true)),
        Err(error) => Err(error),
    }
}
