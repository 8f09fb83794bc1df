//! Collects the chunks of one extent from this replica and, where that is corrupt, from the others.

use super::{Donors, RepairError};
use crate::backup::PAGE_BYTES;
use crate::local_replica::LocalReplica;
use crate::maintenance::reclaim::blocking;
use crate::read::corrupt_range::scan_to_range;
use crate::shared_state::SharedState;
use anabranch_cluster::{BackupCall, ReadablePage, StorageNode, call_within, pack, unpack};
use anabranch_shard::{BucketId, ChunkKey, Extent, GroupState, ReadPlan, ShardNo, StoredChunk, plain_chunk_bytes};
use anabranch_store::Store;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// Enough for a page at 16 KiB per second.
const FETCH_TIMEOUT: Duration = Duration::from_secs(150);

/// Keys and values of chunks, ascending.
type Entries = Vec<(Vec<u8>, Bytes)>;

/// What one replica has from some counter on.
struct Page {
    /// `None` if the range is corrupt.
    entries: Option<Entries>,
    next: Counter,
}

pub(super) struct ExtentCopy {
    stream: StreamUid,
    shard: ShardId,
    no: ShardNo,
    extent: Extent,
    next: Counter,
    copied_bytes: u64,
    /// Whether some range was corrupt on every replica that responded. It may have held no chunk.
    has_gap: bool,
    /// The donors have left out the chunks that arrived before this.
    expired_before: Timestamp,
}

impl ExtentCopy {
    /// The extents of `bucket`, in the order of their keys.
    pub fn all_of(state: &GroupState, bucket: BucketId) -> Result<Vec<Self>, RepairError> {
        if state.unindexed_buckets().any(|unindexed| unindexed.id == bucket) {
            return Err(RepairError::Unindexed(bucket.0));
        }
        let copies = state.shards().filter_map(|shard| {
            let extent = *shard.extents.iter().find(|extent| extent.bucket == bucket)?;
            Some(ExtentCopy {
                stream: shard.stream,
                shard: shard.epoch.shard,
                no: shard.no,
                extent,
                next: extent.first,
                copied_bytes: 0,
                has_gap: false,
                expired_before: Timestamp::EPOCH,
            })
        });
        Ok(copies.collect())
    }

    pub fn bytes(&self) -> u64 {
        self.extent.bytes
    }

    /// Returns `None` after the last page, or an error if chunks are missing.
    pub async fn next_page(
        &mut self,
        replica: &LocalReplica,
        shared: &SharedState,
        donors: &Donors,
    ) -> Result<Option<Entries>, RepairError> {
        if self.next > self.extent.last {
            let incomplete = RepairError::Incomplete { stream: self.stream, shard: self.shard };
            return if self.is_complete(&shared.state.read()) { Ok(None) } else { Err(incomplete) };
        }

        // The stream may have been deleted meanwhile.
        let Some(plan) = shared.state.read().read_plan(self.no, self.next) else { return Ok(None) };
        let store = Arc::clone(&shared.store);
        let extent = self.extent;
        let mut page = blocking(move || Ok(read_own(&*store, &plan, extent))).await?;
        for donor in donors {
            if page.entries.is_none()
                && let Some(other) = self.fetch(replica, &**donor).await
                && (other.entries.is_some() || other.next < page.next)
            {
                page = other;
            }
        }

        self.next = page.next;
        self.has_gap |= page.entries.is_none();
        let entries = page.entries.unwrap_or_default();
        self.copied_bytes += entries.iter().map(|(_, value)| plain_chunk_bytes(value) as u64).sum::<u64>();
        Ok(Some(entries))
    }

    /// The copy must have the extent's bytes. Only records that this replica hides too may be missing.
    fn is_complete(&self, state: &GroupState) -> bool {
        let Some(shard) = state.shard_by_no(self.no) else { return true };
        let has_expired =
            state.buckets().any(|bucket| bucket.id == self.extent.bucket && bucket.first_arrival < self.expired_before);
        self.copied_bytes == self.extent.bytes
            || (shard.cut.is_some() && self.extent.first <= shard.kept_from() && !self.has_gap)
            || (has_expired && !self.has_gap && self.expired_before <= state.visible_from(shard))
    }

    /// `None` if the donor fails, or has not applied the whole extent.
    async fn fetch(&mut self, replica: &LocalReplica, donor: &dyn StorageNode) -> Option<Page> {
        let call = pack(&BackupCall::ExportReadable(self.stream, self.shard, self.next), &[]);
        let reply = call_within(replica.env(), FETCH_TIMEOUT, donor.backup(replica.id(), call)).await?.ok()?;
        let (ReadablePage { page, is_gap }, list) = unpack(&reply).ok()?;
        if page.tip <= self.extent.last || page.next <= self.next {
            return None;
        }

        let mut chunks = StoredChunk::read_list(&list).ok()?;
        chunks.retain(|chunk| (self.next..=self.extent.last).contains(&chunk.last()));
        chunks.iter().try_for_each(StoredChunk::verify).ok()?;
        self.expired_before = self.expired_before.max(page.visible_from);

        let entries = chunks.into_iter().map(|chunk| {
            let key = ChunkKey { shard: self.no, last: chunk.last(), arrival: chunk.arrival() };
            (key.encode().to_vec(), chunk.into_value())
        });
        Some(Page { entries: (!is_gap).then(|| entries.collect()), next: page.next })
    }
}

/// Reads from the start of `plan`, including expired chunks.
fn read_own(store: &dyn Store, plan: &ReadPlan, extent: Extent) -> Page {
    let end = extent.last.next();
    let mut entries = Entries::new();
    let mut bytes = 0;
    let range = scan_to_range(store, (plan, extent.bucket.0), plan.from..end, &mut |key, value| {
        entries.push((key.to_vec(), Bytes::copy_from_slice(value)));
        bytes += value.len();
        if bytes < PAGE_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    match entries.last().and_then(|(key, _)| ChunkKey::decode(key).ok()) {
        Some(key) => Page { entries: Some(entries), next: key.last.next() },
        // A file that cannot be opened hides the rest of the extent.
        None => Page { entries: None, next: range.ok().flatten().map_or(end, |range| range.next) },
    }
}
