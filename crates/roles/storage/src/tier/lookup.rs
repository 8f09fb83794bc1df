//! A reader's request for a record that only the tier has.

use super::Tier;
use super::cache::{FetchedPage, Need};
use super::objects::{Fault, TierObjects};
use crate::hosted_group::HostedGroup;
use crate::shared_state::SharedState;
use anabranch_cluster::{ChunkPage, NodeError, ReadablePage, ShardKey};
use anabranch_shard::{GroupState, ObjectSearch, Page, Shard, StoredChunk, Target, TierRow};
use anabranch_types::{Counter, RecordMark, SequenceNumber, ShardEpoch, StreamName, Timestamp};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(super) const GAP_REASON: &str = "they were corrupt on every replica before they moved to the tier";

/// A shard as one state has it.
pub(crate) struct Lookup {
    pub(super) key: ShardKey,
    pub(super) row: TierRow,
    pub(super) target: Target,
    epoch: ShardEpoch,
    stream: StreamName,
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
    pub fn blocked_until(&self, host: &HostedGroup, error: &NodeError) -> Counter {
        let tier = host.options.tier.as_ref().filter(|_| error.is_unreadable_object());
        let known = tier.and_then(|tier| tier.status.unreadable_range(self.key));
        let end = self.last_released().counter.next();
        known.filter(|range| range.end > self.target.from).map_or(end, |range| range.end.min(end))
    }

    async fn fetch(&self, host: &HostedGroup, need: Need, wait: Duration) -> Result<Arc<FetchedPage>, Miss> {
        let Some(tier) = &host.options.tier else {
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
        tier.status.note_unreadable(self.key, counters.clone(), &self.describe(counters, reason).to_string());
    }

    /// The page with the record. `is_replay` also fetches the following ones.
    ///
    /// # Errors
    /// [`NodeError::CorruptRecords`] only for records that are permanently lost, because queues and channels skip those.
    /// [`NodeError::fetching`] if the page has not arrived within `wait`.
    pub async fn page(
        &self,
        host: &HostedGroup,
        is_replay: bool,
        wait: Duration,
    ) -> Result<Arc<FetchedPage>, NodeError> {
        let need = if is_replay { Need::Replay } else { Need::Chunks };
        let fetched = self.fetch(host, need, wait).await.map_err(|miss| self.error(miss))?;
        if fetched.page.is_gap() {
            return Err(NodeError::CorruptRecords { next: fetched.page.counters().end, reason: GAP_REASON.to_owned() });
        }
        Ok(fetched)
    }

    /// About when the record arrived, by the headers. If they do not arrive within `wait`, it is the earliest possible time.
    pub async fn arrival(&self, host: &HostedGroup, wait: Duration) -> Timestamp {
        match self.fetch(host, Need::Bounds, wait).await {
            Ok(fetched) => fetched.page.last().arrival,
            Err(_) => self.row.earliest_arrival(self.target.from).max(self.target.at),
        }
    }

    /// The counter of the record. If it may be among unreadable ones, that is the first of those, so that the read fails.
    pub async fn counter(&self, host: &HostedGroup, wait: Duration) -> Result<Counter, NodeError> {
        let found = match self.fetch(host, Need::Chunks, wait).await {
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

    /// The last record below `below`, which must be the counter of this lookup.
    pub async fn record_below(
        &self,
        host: &HostedGroup,
        below: Counter,
        wait: Duration,
    ) -> Result<Option<RecordMark>, NodeError> {
        let fetched = self.fetch(host, Need::Chunks, wait).await.map_err(|miss| self.error(miss))?;
        let last = fetched.chunks.iter().rfind(|chunk| chunk.first() < below);
        let last =
            last.map(|chunk| RecordMark { counter: chunk.last().min(below.previous()), arrival: chunk.arrival() });
        Ok(last.or(fetched.page.previous).filter(|last| last.counter < below))
    }

    /// A page for a backup, from the chunk with the record. A missing or corrupt object is a gap, and so is a lasting outage.
    /// Neither must stop the backup of other records.
    pub async fn export(&self, host: &HostedGroup, tip: Counter) -> Result<(ReadablePage, Vec<u8>), NodeError> {
        match self.fetch(host, Need::Replay, super::FETCH_WAIT).await {
            Ok(fetched) => self.exported(fetched.page, &fetched.chunks, tip),
            Err(Miss::Fault(Fault::Unreadable { counters, .. })) => Ok(self.gap(counters.end, tip)),
            Err(miss) if self.is_outage(host, &miss) => Ok(self.gap(Counter::END, tip)),
            Err(miss) => Err(self.error(miss)),
        }
    }

    /// A store that is only slow delivers in the end.
    fn is_outage(&self, host: &HostedGroup, miss: &Miss) -> bool {
        host.options.tier.as_ref().is_none_or(|tier| {
            tier.status.is_store_down() || (!matches!(miss, Miss::Late) && tier.status.is_stalled(self.key))
        })
    }

    /// Like [`Lookup::export`], without a running node.
    pub async fn export_from(&self, objects: &TierObjects, tip: Counter) -> Result<(ReadablePage, Vec<u8>), NodeError> {
        let read = async {
            let mut search = ObjectSearch::new(&self.row, self.target).expect("the released records are uploaded");
            let header = objects.search(self.key, &self.row, &mut search, |_| {}).await?;
            let page = header.page_of(self.target).expect("its last page reaches the target");
            Ok((page, objects.chunks(&header, page).await?))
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
            let kept = kept.map_err(|error| NodeError::Corrupt { reason: error.to_string() })?;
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

    fn describe(&self, counters: &Range<Counter>, reason: &str) -> NodeError {
        let number = |counter| SequenceNumber::of_record(self.epoch, counter, Timestamp::EPOCH);
        let first = number(counters.start);
        let last = number(counters.end.previous()).just_after();
        let Lookup { stream, key: ShardKey { shard, .. }, .. } = self;
        NodeError::unreadable_object(&format!(
            "{reason}. It has the records of {shard} in stream {stream} from sequence number {first} to {last}. Restore \
             it, or give them up with `anabranch tier give-up {stream} --through {last}`"
        ))
    }
}

enum Miss {
    Late,
    Fault(Fault),
}

pub(super) fn unreachable_error(cause: &str) -> NodeError {
    NodeError::Unavailable { reason: format!("the records are in the tier, which cannot be read: {cause}") }
}
