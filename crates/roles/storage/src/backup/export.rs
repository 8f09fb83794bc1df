//! Reads a shard's chunks from one replica, a page at a time.

use super::PAGE_BYTES;
use crate::error::{corrupt, store_failed};
use crate::local_replica::LocalReplica;
use crate::read::{corrupt_range, scan_permits};
use crate::shared_state::SharedState;
use crate::tier::Lookup;
use anabranch_cluster::{ChunkPage, NodeError, ReadablePage, ShardKey, pack};
use anabranch_shard::{ChunkError, ChunkKey, ReadPlan, ReadStep, StoredChunk};
use anabranch_store::{Direction, Family, Store, StoreError};
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A read of one page.
pub(super) struct Export {
    store: Arc<dyn Store>,
    plan: ReadPlan,
    /// For each step of the plan, a counter above its last record.
    ends: Vec<Counter>,
    tip: Counter,
    kept_from: Counter,
}

/// The chunks of one page, while they are read.
#[derive(Default)]
struct Page {
    /// Whether only checksums are verified, which saves the expansion of each chunk.
    is_copied: bool,
    chunks: Vec<u8>,
    /// Includes expired chunks, so that skipping them is bounded too.
    read_bytes: usize,
    /// The last counter that was read.
    last: Option<Counter>,
    /// The last counter of the first chunk that did not fit.
    rest: Option<Counter>,
}

impl Export {
    /// Returns `None` if the replica has no such shard.
    pub fn plan(shared: &SharedState, stream: StreamUid, shard: ShardId, from: Counter) -> Option<Self> {
        // Read before the plan, so that the plan and the store have everything below it.
        let tip = shared.published();
        let state = shared.state.read();
        let shard = state.shard(stream, shard)?;
        let plan = state.read_plan(shard.no, from)?;

        let end = |step: &ReadStep| {
            let extent = shard.extents.iter().find(|extent| extent.bucket == step.bucket).map(|extent| extent.last);
            extent.or(shard.newest.map(|newest| newest.last)).map_or(tip, Counter::next).min(tip)
        };
        let next_starts = plan.steps.iter().skip(1).map(|step| step.start).chain([tip]);
        let ends = plan.steps.iter().zip(next_starts).map(|(step, next)| end(step).min(next)).collect();

        Some(Export { store: Arc::clone(&shared.store), plan, ends, tip, kept_from: shard.kept_from() })
    }

    /// Runs `read` on the blocking pool, unless the plan is empty.
    pub async fn run(
        replica: &LocalReplica,
        (stream, shard, from): (StreamUid, ShardId, Counter),
        read: fn(&Export) -> Result<Bytes, NodeError>,
    ) -> Result<Bytes, NodeError> {
        let shared = replica.shared();
        let no_such_shard = || NodeError::NoSuchShard { group: replica.id() };
        let export = Export::plan(&shared, stream, shard, from).ok_or_else(no_such_shard)?;

        let key = ShardKey { stream, shard };
        // A bucket that was released, split off or dropped before or during the scan only looks empty.
        let unless_gone = |page: Result<Bytes, NodeError>| {
            if Lookup::released(&shared, key, from, Timestamp::EPOCH).is_some() {
                return Err(NodeError::fetching());
            }
            let has_shard = shared.state.read().shard(stream, shard).is_some();
            replica.unless_moved(key, if has_shard { page } else { Err(no_such_shard()) })
        };
        if export.plan.steps.is_empty() {
            return unless_gone(read(&export));
        }

        let busy = || NodeError::unavailable("the disk is busy with other reads");
        let permit = scan_permits::next(&replica.options().scans, stream).await.ok_or_else(busy)?;
        let read = move || {
            let _permit = permit;
            read(&export)
        };
        unless_gone(replica.read_store(&shared, read).await)
    }

    /// Returns an encoded [`ChunkPage`] with its chunks.
    pub fn whole(&self) -> Result<Bytes, NodeError> {
        self.encoded(Page::default())
    }

    /// Like [`Export::whole`], for chunks that stay as they are stored.
    pub fn copied(&self) -> Result<Bytes, NodeError> {
        self.encoded(Page { is_copied: true, ..Page::default() })
    }

    fn encoded(&self, mut page: Page) -> Result<Bytes, NodeError> {
        self.fill(&mut page).map_err(|(_, error)| error)?;
        Ok(pack(&self.header(page.rest), &page.chunks))
    }

    /// Returns the chunks up to the first unreadable one. If there are none, the page is the unreadable range.
    pub fn readable(&self) -> (ReadablePage, Vec<u8>) {
        let mut page = Page::default();
        let (next, is_gap) = match (self.fill(&mut page), page.last) {
            (Ok(()), _) => (page.rest, false),
            (Err(_), Some(last)) => (Some(last.next()), false),
            (Err((nth, _)), None) => {
                let step = &self.plan.steps[nth];
                let end = self.ends[nth];
                if step.start < end { self.fill_past_corruption(&mut page, step, end) } else { (None, false) }
            }
        };
        (ReadablePage { page: self.header(next), is_gap }, page.chunks)
    }

    fn header(&self, next: Option<Counter>) -> ChunkPage {
        let next = next.unwrap_or(self.tip.max(self.plan.from));
        ChunkPage { next, tip: self.tip, visible_from: self.plan.visible_from }
    }

    /// An error comes with the number of its step.
    fn fill(&self, page: &mut Page) -> Result<(), (usize, NodeError)> {
        for (nth, step) in self.plan.steps.iter().enumerate() {
            let flow = self.scan(step, |key, value| self.add(page, key, value));
            if flow.map_err(|error| (nth, error))?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn scan(
        &self,
        step: &ReadStep,
        mut visit: impl FnMut(ChunkKey, &[u8]) -> Result<ControlFlow<()>, ChunkError>,
    ) -> Result<ControlFlow<()>, NodeError> {
        let family = Family::Bucket(step.bucket.0);
        let mut visited = Ok(ControlFlow::Continue(()));
        let scanned = self.store.scan(family, &step.from, &step.to, Direction::Ascending, &mut |key, value| {
            visited = ChunkKey::decode(key).map_err(ChunkError::from).and_then(|key| visit(key, value));
            *visited.as_ref().unwrap_or(&ControlFlow::Break(()))
        });
        match scanned {
            // An unknown bucket was just dropped or is about to be created. It has no visible records below the tip.
            Ok(()) | Err(StoreError::UnknownBucket { .. }) => visited.map_err(corrupt),
            Err(error) => Err(store_failed(error)),
        }
    }

    fn add(&self, page: &mut Page, key: ChunkKey, value: &[u8]) -> Result<ControlFlow<()>, ChunkError> {
        if key.last >= self.tip {
            return Ok(ControlFlow::Break(()));
        }
        // A backup expands the page.
        let bytes = anabranch_shard::plain_chunk_bytes(value);
        if page.read_bytes > 0 && page.read_bytes + bytes > PAGE_BYTES {
            page.rest = Some(key.last);
            return Ok(ControlFlow::Break(()));
        }
        page.read_bytes += anabranch_shard::CHUNK_KEY_BYTES + bytes;
        if let Some(chunk) = self.open(key, value, page.is_copied)? {
            chunk.write(&mut page.chunks);
        }
        page.last = Some(key.last);
        Ok(ControlFlow::Continue(()))
    }

    /// Returns `None` if the chunk has expired. Leaves out its trimmed records.
    fn open(&self, key: ChunkKey, value: &[u8], is_copied: bool) -> Result<Option<StoredChunk>, ChunkError> {
        if key.arrival < self.plan.visible_from {
            return Ok(None);
        }
        let chunk = StoredChunk::new(key.last, key.arrival, Bytes::copy_from_slice(value))?;
        if is_copied { chunk.verify_checksum() } else { chunk.verify() }?;
        chunk.starting_at(self.kept_from)
    }

    /// Reads a step whose scan failed before its first chunk. Returns where the next page starts, and whether this one
    /// is an unreadable range.
    fn fill_past_corruption(&self, page: &mut Page, step: &ReadStep, end: Counter) -> (Option<Counter>, bool) {
        let bucket = (&self.plan, step.bucket.0);
        let mut added = Ok(ControlFlow::Continue(()));
        let range = corrupt_range::scan_to_range(&*self.store, bucket, step.start..end, &mut |key, value| {
            added = ChunkKey::decode(key).map_err(ChunkError::from).and_then(|key| self.add(page, key, value));
            *added.as_ref().unwrap_or(&ControlFlow::Break(()))
        });

        match (range, page.last) {
            (Ok(None), _) if added.is_ok() => (page.rest.or(Some(end)), false),
            (_, Some(last)) => (Some(last.next()), false),
            (Ok(Some(range)), None) => (Some(range.next), !range.has_expired),
            (_, None) => (Some(end), true),
        }
    }
}

#[cfg(test)]
mod tests;
