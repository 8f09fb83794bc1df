//! Turns the records that a rebuilt store lacks into gaps.
//!
//! Without a MANIFEST, only the bytes of an extent show that a file is lost. Its records were before the shard's first
//! chunk in some other file, or at the extent's end. Each such place gets an unreadable chunk, which the export reports
//! as a gap. Most of those gaps are empty.

use anabranch_shard::{ChunkKey, Extent, GroupState, ShardNo, StoredChunk, plain_chunk_bytes};
use anabranch_store::{Batch, Family, Found, RocksStore, Store, StoreError};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Reads every extent of `state`, and marks those that are incomplete. Call it before the log is applied.
pub(super) fn mark_gaps(store: &RocksStore, state: &GroupState) -> Result<(), StoreError> {
    let mut buckets = Batch::new();
    state.buckets().for_each(|bucket| buckets.create_bucket(bucket.id.0));
    store.write(buckets)?;
    for shard in state.shards() {
        shard.extents.iter().try_for_each(|extent| mark_extent(store, shard.no, extent))?;
    }
    Ok(())
}

/// Marks the places where a lost file can have been, unless the store has all the extent's bytes.
fn mark_extent(store: &RocksStore, shard: ShardNo, extent: &Extent) -> Result<(), StoreError> {
    let keys = ChunkKey::range(shard);
    let mut bytes = 0;
    let mut is_corrupt = false;
    store.scan_intact(extent.bucket.0, &keys, &keys.start, &mut |found| {
        match found {
            Found::Entry { value, .. } => bytes += plain_chunk_bytes(value) as u64,
            Found::Gap => is_corrupt = true,
        }
        ControlFlow::Continue(())
    })?;
    // The export reports a corrupt block by itself, and marks would break the order of keys that it needs for that.
    if bytes >= extent.bytes || is_corrupt {
        return Ok(());
    }

    let starts = store.file_starts(extent.bucket.0, &keys.start)?;
    let mut marks = Batch::new();
    let mut mark = |key: ChunkKey| marks.put(Family::Bucket(extent.bucket.0), &key.encode(), &[]);
    let mut next = extent.first;
    store.scan_intact(extent.bucket.0, &keys, &keys.start, &mut |found| {
        if let Found::Entry { key: encoded, value } = found
            && let Ok(key) = ChunkKey::decode(encoded)
            && let Ok(chunk) = StoredChunk::new(key.last, key.arrival, Bytes::copy_from_slice(value))
        {
            if next < chunk.first() && starts.iter().any(|start| start == encoded) {
                mark(ChunkKey { last: chunk.first().previous(), ..key });
            }
            next = key.last.next();
        }
        ControlFlow::Continue(())
    })?;

    if next <= extent.last {
        mark(ChunkKey { shard, last: extent.last, arrival: extent.arrival });
    }
    store.write(marks)
}
