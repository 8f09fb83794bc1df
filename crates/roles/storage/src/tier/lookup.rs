//! A reader's request for a record that only the tier has.

use super::cache::{FetchedPage, Need};
use super::objects::{Fault, TierObjects};
use super::{Tier, TierReplica};
use crate::backup::PAGE_BYTES;
use crate::error::corrupt;
use crate::shared_state::SharedState;
use anabranch_cluster::{ChunkPage, NodeError, ReadablePage, ShardKey};
use anabranch_shard::{
    CHUNK_KEY_BYTES, GroupState, ObjectSearch, Page, Shard, StoredChunk, Target, TierRow, plain_chunk_bytes,
};
use anabranch_types::{Counter, RecordMark, SequenceNumber, ShardEpoch, StreamName, Timestamp};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(super) const GAP_REASON: &str = "they were given up, or corrupt on every replica, before their object was written";

/// A shard as one state has it.
#[derive(Clone)]
pub(crate) struct Lookup {
    pub(super) key: ShardKey,
    pub(super) row: TierRow,
    pub(super) target: Target,
    epoch: ShardEpoch,
    pub(super) stream: StreamName,
    kept_from: Counter,
    visible_from: Timestamp,
}

impl Lookup {
    /// `None` unless the first visible record from `from` and `at` on was released. A local scan or search that began
    /// before this call has then missed nothing.
    pub fn released(shared: &SharedState, key: ShardKey, from: Counter, at: Timestamp) -> Option<Self> {
        let state = shared.state.read();
        let shard = state.shard(key.stream, key.shard)?;
        Lookup::of(&state, shard, state.released_target(shard, from, at)?)
    }

    pub(super) fn of(state: &GroupState, shard: &Shard, target: Target) -> Option<Self> {
        Some(Lookup {
            key: ShardKey { stream: shard.stream, shard: shard.epoch.shard },
            row: shard.tier.as_deref()?.clone(),
            target,
            epoch: shard.epoch,
            stream: state.stream(shard.stream)?.name.clone(),
            kept_from: shard.kept_from(),
            visible_from: state.visible_from(shard),
        })
    }

    pub fn last_released(&self) -> RecordMark {
        self.row.released.expect("a reader's lookup is for a released record")
    }

    /// The end of the records that a failed read holds up: the unreadable range that it has met, or else all released ones.
    pub fn blocked_until(&self, replica: TierReplica<'_>, error: &NodeError) -> Counter {
        let tier = replica.tier().filter(|_| error.is_unreadable_object());
        let known = tier.and_then(|tier| tier.status.unreadable_range(self.key));
        let end = self.last_released().counter.next();
        known.filter(|range| range.end > self.target.from).map_or(end, |range| range.end.min(end))
    }

    async fn fetch(&self, replica: TierReplica<'_>, need: Need, wait: Duration) -> Result<Arc<FetchedPage>, Miss> {
        let Some(tier) = replica.tier() else {
            let cause = "the shard's leader has no tier in its configuration";
            return Err(Miss::Fault(Fault::Unreachable(cause.to_owned())));
        };
        let fetched = match (tier.cache.page(self, need, wait).await, tier.status.probe_failure()) {
            (Ok(fetched), _) => fetched.ok_or(Miss::Late),
            // In a wrong or emptied store, every object is missing.
            (Err(Fault::Unreadable { .. }), Some(cause)) => Err(Miss::Fault(Fault::Unreachable(cause))),
            (Err(fault), _) => Err(Miss::Fault(fault)),
        };

        let stalled = |cause: &str| {
            tier.status.note_stalled(self.key, format!("cannot read {} of {}: {cause}", self.key.shard, self.stream));
        };
        match &fetched {
            Err(Miss::Fault(Fault::Unreadable { counters, reason })) if self.given_up_until(counters).is_none() => {
                self.note_unreadable(tier, counters, reason);
            }
            _ if need == Need::Bounds => {}
            Ok(fetched) => tier.status.note_passed(self.key, fetched.page.last().counter),
            Err(Miss::Fault(Fault::Unreadable { counters, .. })) => tier.status.note_passed(self.key, counters.start),
            Err(Miss::Fault(Fault::Unreachable(cause))) => stalled(cause),
            Err(Miss::Late) if wait.is_zero() => {}
            Err(Miss::Late) => stalled("the store is too slow, or the request memory is exhausted"),
        }
        fetched
    }

    pub(super) fn note_unreadable(&self, tier: &Tier, counters: &Range<Counter>, reason: &str) {
        let released = counters.start..counters.end.min(self.last_released().counter.next());
        tier.status.note_unreadable(self.key, released, &self.describe(counters, reason).to_string());
    }

    /// The page with the record.
    ///
    /// # Errors
    /// [`NodeError::CorruptRecords`] only for records that are permanently lost, because queues and channels skip those.
    /// [`NodeError::fetching`] if the page has not arrived within `wait`.
    pub async fn page(
        &self,
        replica: TierReplica<'_>,
        need: Need,
        wait: Duration,
    ) -> Result<Arc<FetchedPage>, NodeError> {
        let fetched = self.fetch(replica, need, wait).await.map_err(|miss| self.error(miss))?;
        if fetched.page.is_gap() {
            return Err(NodeError::CorruptRecords { next: fetched.page.counters().end, reason: GAP_REASON.to_owned() });
        }
        Ok(fetched)
    }

    /// About when the record arrived, by the headers. If they do not arrive within `wait`, it is the earliest possible time.
    pub async fn arrival(&self, replica: TierReplica<'_>, wait: Duration) -> Timestamp {
        match self.fetch(replica, Need::Bounds, wait).await {
            Ok(fetched) => fetched.page.last().arrival,
            Err(_) => self.row.earliest_arrival(self.target.from).max(self.target.at),
        }
    }

    /// The counter of the record. If it may be among unreadable ones, that is the first of those, so that the read fails.
    pub async fn counter(&self, replica: TierReplica<'_>, wait: Duration) -> Result<Counter, NodeError> {
        let found = match self.fetch(replica, Need::Chunks, wait).await {
            Ok(fetched) => {
                let first = fetched.chunks.iter().find(|chunk| self.is_reached_by(chunk));
                first.map_or(fetched.page.counters().start, StoredChunk::first)
            }
            Err(Miss::Fault(Fault::Unreadable { counters, .. })) => counters.start,
            Err(miss) => return Err(self.error(miss)),
        };
        Ok(found.max(self.target.from))
    }

    fn is_reached_by(&self, chunk: &StoredChunk) -> bool {
        self.target.is_reached_by(RecordMark { counter: chunk.last(), arrival: chunk.arrival() })
    }

    /// The last record below `below`, which must be the counter of this lookup. A lost record gets its earliest possible
    /// time. A later one would move a reader that has passed it back into the gap.
    pub async fn record_below(
        &self,
        replica: TierReplica<'_>,
        below: Counter,
        wait: Duration,
    ) -> Result<Option<RecordMark>, NodeError> {
        let lost = |counter| RecordMark { counter, arrival: self.row.earliest_arrival(counter) };
        let fetched = match self.fetch(replica, Need::Chunks, wait).await {
            Ok(fetched) => fetched,
            Err(Miss::Fault(Fault::Unreadable { .. })) => {
                return Ok((below > Counter::ZERO).then(|| lost(below.previous())));
            }
            Err(miss) => return Err(self.error(miss)),
        };

        let last = fetched.chunks.iter().rfind(|chunk| chunk.first() < below);
        let last =
            last.map(|chunk| RecordMark { counter: chunk.last().min(below.previous()), arrival: chunk.arrival() });
        let previous = fetched.page.previous.map(|own| if fetched.page.follows_gap { lost(own.counter) } else { own });
        Ok(last.or(previous).filter(|last| last.counter < below))
    }

    /// A page for a backup, from the chunk with the record. A missing or corrupt object is a gap, and so is a lasting outage.
    /// Neither must stop the backup of other records.
    pub async fn export(&self, replica: TierReplica<'_>, tip: Counter) -> Result<(ReadablePage, Vec<u8>), NodeError> {
        match self.fetch(replica, Need::Replay(PAGE_BYTES), super::FETCH_WAIT).await {
            Ok(fetched) => self.export_cached(replica, fetched, tip).await,
            Err(Miss::Fault(Fault::Unreadable { counters, .. })) => Ok(self.gap(counters.end, tip)),
            Err(miss) if self.is_outage(replica, &miss) => Ok(self.gap(Counter::END, tip)),
            Err(miss) => Err(self.error(miss)),
        }
    }

    /// Exports `fetched`, and the next pages that are in memory.
    async fn export_cached(
        &self,
        replica: TierReplica<'_>,
        mut fetched: Arc<FetchedPage>,
        tip: Counter,
    ) -> Result<(ReadablePage, Vec<u8>), NodeError> {
        let mut joined = Joined::new(fetched.page, &fetched.chunks);
        let mut next = self.clone();
        loop {
            fetched.pass();
            next.target.from = fetched.page.counters().end;
            if !next.target.is_reached_by(self.last_released()) {
                break;
            }
            match next.fetch(replica, Need::Cached, Duration::ZERO).await {
                Ok(more) if joined.add(more.page, &more.chunks) => fetched = more,
                _ => break,
            }
        }
        self.exported(joined.last, &joined.chunks, tip)
    }

    /// A store that is only slow delivers in the end.
    fn is_outage(&self, replica: TierReplica<'_>, miss: &Miss) -> bool {
        replica.tier().is_none_or(|tier| {
            tier.status.is_store_down() || (!matches!(miss, Miss::Late) && tier.status.is_stalled(self.key))
        })
    }

    /// Like [`Lookup::export`], without a running node.
    pub async fn export_from(&self, objects: &TierObjects, tip: Counter) -> Result<(ReadablePage, Vec<u8>), NodeError> {
        let read = async {
            let mut search = ObjectSearch::new(&self.row, self.target).expect("the released records are uploaded");
            let header = objects.search(self.key, &self.row, &mut search, |_| {}).await?;
            let page = header.page_of(self.target).expect("its last page reaches the target");
            let run = objects.run_from(&header, page).await?;
            let mut joined = Joined::new(page, &run[0].1);
            for (page, chunks) in &run[1..] {
                if !joined.add(*page, chunks) {
                    break;
                }
            }
            Ok((joined.last, joined.chunks))
        };

        match read.await {
            Ok((page, chunks)) => self.exported(page, &chunks, tip),
            Err(Fault::Unreadable { counters, .. }) => Ok(self.gap(counters.end, tip)),
            Err(fault) => Err(self.error(Miss::Fault(fault))),
        }
    }

    fn exported(&self, page: Page, chunks: &[StoredChunk], tip: Counter) -> Result<(ReadablePage, Vec<u8>), NodeError> {
        if page.is_gap() {
            return Ok(self.gap(page.counters().end, tip));
        }
        let mut list = Vec::new();
        for chunk in chunks.iter().filter(|chunk| self.is_reached_by(chunk)) {
            let kept = chunk.clone().starting_at(self.kept_from);
            let kept = kept.map_err(corrupt)?;
            kept.iter().for_each(|chunk| chunk.write(&mut list));
        }
        Ok((ChunkPage { next: page.counters().end, tip, visible_from: self.visible_from }.into(), list))
    }

    /// The page of a backup for unreadable records below `end`. Those that are not released have a local copy.
    pub fn gap(&self, end: Counter, tip: Counter) -> (ReadablePage, Vec<u8>) {
        let next = end.min(self.last_released().counter.next());
        (ReadablePage { page: ChunkPage { next, tip, visible_from: self.visible_from }, is_gap: true }, Vec::new())
    }

    /// How far a reader may skip the unreadable `counters`, if they are given up from its position on.
    pub(super) fn given_up_until(&self, counters: &Range<Counter>) -> Option<Counter> {
        self.row.lost_at(counters.start.max(self.target.from)).map(|lost| lost.end.min(counters.end))
    }

    fn error(&self, miss: Miss) -> NodeError {
        match miss {
            Miss::Late => NodeError::fetching(),
            Miss::Fault(Fault::Unreachable(cause)) => unreachable_error(&cause),
            Miss::Fault(Fault::Unreadable { counters, reason }) => match self.given_up_until(&counters) {
                Some(end) => NodeError::CorruptRecords {
                    next: end.min(self.last_released().counter.next()),
                    reason: format!("an operator has given them up, and {reason}"),
                },
                None => self.describe(&counters, &reason),
            },
        }
    }

    pub(super) fn describe(&self, counters: &Range<Counter>, reason: &str) -> NodeError {
        // The later records of the object are still on disk.
        let end = self.row.released.map_or(counters.end, |last| counters.end.min(last.counter.next()));
        let number = |counter| SequenceNumber::of_record(self.epoch, counter, Timestamp::EPOCH);
        let first = number(counters.start);
        let last = number(end.previous()).just_after();
        let Lookup { stream, key: ShardKey { shard, .. }, .. } = self;
        NodeError::unreadable_object(&format!(
            "{reason}. It has the records of {shard} in stream {stream} from sequence number {first} to {last}. Restore \
             it, or give them up with `anabranch tier give-up {stream} --through {last}`"
        ))
    }
}

/// Adjacent pages of the tier that form one page of a backup.
struct Joined {
    last: Page,
    chunks: Vec<StoredChunk>,
}

impl Joined {
    fn new(page: Page, chunks: &[StoredChunk]) -> Self {
        Joined { last: page, chunks: chunks.to_vec() }
    }

    /// Returns whether the next page fits. A backup expands its chunks.
    fn add(&mut self, page: Page, chunks: &[StoredChunk]) -> bool {
        // After a replacement of the object, the next page can overlap the last one.
        let is_next = page.counters().start == self.last.counters().end && !page.is_gap() && !self.last.is_gap();
        let sizes = self.chunks.iter().chain(chunks).map(|chunk| CHUNK_KEY_BYTES + plain_chunk_bytes(chunk.value()));
        let fits = is_next && sizes.sum::<usize>() <= CHUNK_KEY_BYTES + PAGE_BYTES;
        if fits {
            self.last = page;
            self.chunks.extend_from_slice(chunks);
        }
        fits
    }
}

enum Miss {
    Late,
    Fault(Fault),
}

pub(super) fn unreachable_error(cause: &str) -> NodeError {
    NodeError::unavailable(format!("the records are in the tier, which cannot be read: {cause}"))
}
