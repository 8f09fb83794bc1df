//! The sender's side: serves pages from a copy of the store.
//!
//! Little more than the requested chunks is read. RocksDB verifies each block as it reads it, so corruption is never sent.

use super::wire::{PageWriter, Request};
use super::{KEYS_END, SCAN_BYTES_MAX, SnapshotError, failed, summarise};
use crate::machine::load;
use crate::shared_state::SharedState;
use anabranch_consensus::{Export, MachineError};
use anabranch_shard::{CHUNK_KEY_BYTES, ChunkKey, GroupState, ShardNo, StoredChunk};
use anabranch_store::{Direction, Family, KeyRange, Store, StoreError, StoreProvider};
use anabranch_types::Counter;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

/// A page ends at this size. A larger chunk gets a page of its own.
const PAGE_BYTES: usize = 2 << 20;
/// A seek reads a block of each of the bucket's files, so fewer unwanted bytes are scanned instead.
const SEEK_AFTER_BYTES: usize = 256 << 10;

/// Copies the store of `shared` to `dir` and opens the copy.
pub(super) fn create(shared: Arc<SharedState>, home: &dyn StoreProvider, dir: &Path) -> Result<Export, MachineError> {
    if let Some(corruption) = shared.faults().corruption.get() {
        return Err(MachineError(corruption.clone()));
    }

    let open = || -> Result<_, SnapshotError> {
        shared.store.fork(dir)?;
        Ok(load(home.open_copy(dir)?)?)
    };
    let (copy, applied) = open().map_err(|error| match error {
        SnapshotError::Store(error) => hand_over(&shared, error),
        other => hand_over(&shared, StoreError::Engine { operation: "checkpoint", reason: other.to_string() }),
    })?;

    let mut summary = summarise(&copy);
    summary.table_bytes = summary.table_bytes.min(shared.live_disk_bytes());
    let live = live_ranges(&copy.state.read());
    let cuts: Cuts = copy.state.read().shards().filter_map(|shard| Some((shard.no, shard.cut?.counter))).collect();

    let copy = copy.store;
    let read_page = Box::new(move |request: Bytes| -> Result<Bytes, MachineError> {
        read_page(&*copy, &live, &cuts, Request::decode(request).map_err(failed)?).map_err(|error| match error {
            // The request is at fault.
            StoreError::UnknownBucket { .. } => failed(error),
            _ => hand_over(&shared, error),
        })
    });
    Ok(Export { applied, summary: summary.encode(), total_bytes: summary.total_bytes(), read_page })
}

/// The keys to send of each bucket that has garbage, such as the other half of a split.
type LiveRanges = BTreeMap<u32, Vec<KeyRange>>;

fn live_ranges(state: &GroupState) -> LiveRanges {
    state.buckets_with_garbage().into_keys().filter_map(|id| Some((id.0, state.live_ranges(id)?))).collect()
}

/// The last trimmed record of each shard that has one.
type Cuts = BTreeMap<ShardNo, Counter>;

/// The value to send for a chunk of a trimmed shard. The receiver's node may have finished its erasure.
fn without_trimmed(cuts: &Cuts, key: &[u8], value: &[u8]) -> Option<Bytes> {
    let cut = cuts.get(&ChunkKey::decode(key).ok()?.shard)?;
    StoredChunk::of_entry(key, value).ok()?.starting_at(cut.next()).ok()?.map(StoredChunk::into_value)
}

/// Records `error`, so that another replica takes the lead and sends its state.
fn hand_over(shared: &SharedState, error: StoreError) -> MachineError {
    let reported = failed(&error);
    *shared.checkpoint_error.lock() = Some(error);
    reported
}

fn read_page(copy: &dyn Store, live: &LiveRanges, cuts: &Cuts, request: Request) -> Result<Bytes, StoreError> {
    let (family, counters, from) = match request {
        Request::Metadata { from } => (Family::Meta, None, from),
        Request::Chunks { bucket, since, until, from } => (Family::Bucket(bucket), Some(since..until), from),
    };
    let live = if let Family::Bucket(bucket) = family { live.get(&bucket) } else { None };

    let mut page = PageWriter::default();
    let mut scanned_bytes = 0;
    let mut is_full = false;
    let mut next = Some(from.to_vec());
    while !is_full && let Some(from) = next.take() {
        let mut skipped_bytes = 0;
        copy.scan(family, &from, KEYS_END, Direction::Ascending, &mut |key, value| {
            is_full = scanned_bytes >= SCAN_BYTES_MAX || (page.bytes() > 0 && page.bytes() + value.len() > PAGE_BYTES);
            if is_full {
                next = Some(key.to_vec());
                return ControlFlow::Break(());
            }

            scanned_bytes += key.len() + value.len();
            let wanted = counters.as_ref().and_then(|counters| next_wanted(key, counters));
            let after_garbage = live.and_then(|ranges| next_live(key, ranges));
            let Some(wanted) = after_garbage.or(wanted.as_ref().map(|key| &key[..])) else {
                page.push(key, live.and_then(|_| without_trimmed(cuts, key, value)).as_deref().unwrap_or(value));
                skipped_bytes = 0;
                return ControlFlow::Continue(());
            };

            skipped_bytes += key.len() + value.len();
            if skipped_bytes < SEEK_AFTER_BYTES {
                return ControlFlow::Continue(());
            }
            next = Some(wanted.to_vec());
            ControlFlow::Break(())
        })?;
    }
    Ok(page.finish(next.as_deref()))
}

/// Returns the key to continue at if `key` is outside `ranges`.
fn next_live<'a>(key: &[u8], ranges: &'a [KeyRange]) -> Option<&'a [u8]> {
    let next = ranges.get(ranges.partition_point(|range| range.end.as_slice() <= key));
    Some(next.map_or(KEYS_END, |range| &range.start)).filter(|start| key < *start)
}

/// Returns the key to continue at if the chunk at `key` is outside `counters`. A key that does not decode is sent,
/// which leaves the receiver with the same content.
fn next_wanted(key: &[u8], counters: &Range<u64>) -> Option<[u8; CHUNK_KEY_BYTES]> {
    let key = ChunkKey::decode(key).ok().filter(|key| !counters.contains(&key.last.bits()))?;
    let since = Counter::from_bits(counters.start).filter(|since| key.last < *since);
    Some(since.map_or_else(|| ChunkKey::end_of(key.shard), |since| ChunkKey::seek(key.shard, since)))
}
