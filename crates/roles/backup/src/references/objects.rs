//! Finds out which records of a referenced row the tier still has.

use super::Reference;
use crate::call::Call;
use crate::error::{BackupError, failed, unreadable};
use crate::node::{Node, SHARDS_AT_ONCE};
use anabranch_cluster::{TierPart, TierRead, TierSpan, unpack};
use anabranch_shard::{ObjectName, StoredChunk, Target, TierRow, counter_after};
use anabranch_storage::TierObjects;
use anabranch_types::{ClusterId, Counter, RecordMark, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use tokio::sync::Semaphore;

/// Calls start at multiples of this, so that the backups of a series share most of them.
const HEADERS_PER_CALL: u64 = 128;
/// The reads of headers in flight, over all shards. Each needs a connection to the store.
const HEADERS_IN_FLIGHT: usize = 256;

pub(super) enum Access<'a> {
    Cluster(&'a dyn Node),
    Store(TierObjects),
}

/// Reads the tier for one command, and remembers the results.
pub(crate) struct TierReader<'a> {
    access: Access<'a>,
    /// By the first and the last object of a call.
    headers: RefCell<BTreeMap<[ObjectName; 2], Vec<TierSpan>>>,
    /// By the object, and the first counter that the backup keeps.
    bodies: RefCell<BTreeMap<(ObjectName, Counter), Vec<TierSpan>>>,
    header_reads: Semaphore,
    /// A body has megabytes.
    body_reads: Semaphore,
}

/// What is left of one reference.
pub(super) struct Remains {
    /// Without the objects before the oldest one that exists.
    pub row: TierRow,
    pub spans: Vec<TierSpan>,
    pub missing: Vec<Range<Counter>>,
    /// The first record to restore.
    pub target: Target,
}

impl Remains {
    /// Gives up the deleted objects if their records arrived before `horizon`, because their owner was free to expire
    /// them. Returns whether the backup had any of those records.
    pub fn skip_expired(&mut self, horizon: Timestamp) -> bool {
        let Some(last) = self.row.hidden.filter(|last| last.arrival < horizon && self.target.is_reached_by(*last))
        else {
            return false;
        };
        let from = last.counter.next();
        self.target.from = from;
        self.missing.iter_mut().for_each(|range| range.start = range.start.max(from));
        self.missing.retain(|range| !range.is_empty());
        true
    }
}

/// The readable parts of an object.
#[derive(Default)]
pub(super) struct Object {
    pub spans: Vec<TierSpan>,
    pub parts: Vec<Vec<StoredChunk>>,
    pub is_whole: bool,
}

pub(super) fn unusable(cause: String) -> BackupError {
    BackupError::Failed(format!("cannot read the tier: {cause}"))
}

/// Every referenced row names its own clusters and streams.
pub(super) fn name_of(shard: ShardId, row: &TierRow, number: u64) -> ObjectName {
    row.name((ClusterId(0), StreamUid(0)), shard, number)
}

pub(super) fn previous(span: &TierSpan) -> Option<RecordMark> {
    span.previous.map(|(counter, arrival)| RecordMark { counter, arrival })
}

/// The ranges from `target` through `last` that the ascending `spans` leave out.
pub(super) fn missing(spans: &[TierSpan], mut target: Target, last: Option<RecordMark>) -> Vec<Range<Counter>> {
    let mut ranges = Vec::new();
    for (before, next) in spans.iter().map(|span| (previous(span), span.last.next())).chain([(last, Counter::END)]) {
        ranges.extend(before.filter(|end| target.is_reached_by(*end)).map(|end| target.from..end.counter.next()));
        target.from = target.from.max(next);
    }
    ranges
}

/// Sorts `ranges`, and joins those that touch.
pub(super) fn merge(ranges: &mut Vec<Range<Counter>>) {
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|later, earlier| {
        let touches = later.start <= earlier.end;
        if touches {
            earlier.end = earlier.end.max(later.end);
        }
        touches
    });
}

impl<'a> TierReader<'a> {
    pub fn through(node: &'a dyn Node) -> Self {
        TierReader::new(Access::Cluster(node))
    }

    pub(super) fn new(access: Access<'a>) -> Self {
        TierReader {
            access,
            headers: RefCell::default(),
            bodies: RefCell::default(),
            header_reads: Semaphore::new(HEADERS_IN_FLIGHT),
            body_reads: Semaphore::new(SHARDS_AT_ONCE),
        }
    }

    async fn read<T: DeserializeOwned>(
        &self,
        shard: ShardId,
        row: &TierRow,
        read: TierRead,
    ) -> Result<(T, Bytes), BackupError> {
        match &self.access {
            Access::Cluster(node) => node.query(Call::ReadTier(shard, read), &row.encode()).await,
            Access::Store(objects) => {
                unpack(&objects.read_referenced(shard, row, read).await.map_err(unusable)?).map_err(unreadable)
            }
        }
    }

    /// As [`TierObjects::surviving`], and never from memory. `None` if the cluster has no tier.
    pub(super) async fn surviving(&self, shard: ShardId, row: &TierRow) -> Result<Option<TierRow>, BackupError> {
        let node = match &self.access {
            Access::Cluster(node) => node,
            Access::Store(objects) => return objects.surviving(shard, row.clone()).await.map(Some).map_err(unusable),
        };
        let (has_tier, row) = node.query::<bool>(Call::CheckTier(shard), &row.encode()).await?;
        has_tier.then(|| TierRow::decode(&row)).transpose().map_err(unreadable)
    }

    /// `None` if the cluster has no tier.
    pub(super) async fn remains(
        &self,
        shard: ShardId,
        Reference { row: before, kept_until }: &Reference,
        target: Target,
        now: Timestamp,
    ) -> Result<Option<Remains>, BackupError> {
        let Some(mut row) = self.surviving(shard, before).await? else { return Ok(None) };
        let spans = self.spans(shard, before).await?;
        // The binary search takes several lost objects for the end of the deleted ones.
        if let Some(oldest) = spans.first().filter(|oldest| oldest.number < row.first) {
            let mut longer = before.clone();
            longer.first = oldest.number;
            row = self.surviving(shard, &longer).await?.unwrap_or(row);
        }

        let mut ranges = missing(&[], target, row.hidden);
        ranges.extend(missing(&spans, target, row.uploaded));
        // After a trim and its grace period, the owner writes its oldest object again. The header keeps its range.
        if now >= *kept_until && row.first < row.next {
            let key = (name_of(shard, &row, row.first), target.from);
            if !self.bodies.borrow().contains_key(&key) {
                let _memory = self.body_reads.acquire().await.expect("the semaphore is never closed");
                let object = self.object(shard, &row, row.first, target.from).await?;
                self.bodies.borrow_mut().insert(key, object.spans);
            }
            ranges.extend(missing(&self.bodies.borrow()[&key], target, row.oldest));
        }
        merge(&mut ranges);
        Ok(Some(Remains { row, spans, missing: ranges, target }))
    }

    /// The ranges of objects that have records after `last`.
    pub(super) async fn objects_beyond(
        &self,
        shard: ShardId,
        row: &TierRow,
        last: Counter,
    ) -> Result<Vec<String>, BackupError> {
        Ok(self.read(shard, row, TierRead::Beyond(last)).await?.0)
    }

    /// Reads every header.
    async fn spans(&self, shard: ShardId, row: &TierRow) -> Result<Vec<TierSpan>, BackupError> {
        let end_of = |first: u64| (first + 1).next_multiple_of(HEADERS_PER_CALL).min(row.next);
        let starts = std::iter::successors(Some(row.first), |first| Some(end_of(*first)));
        let calls =
            starts.take_while(|first| *first < row.next).map(|first| self.spans_of(shard, row, first..end_of(first)));
        futures::stream::iter(calls).buffered(HEADERS_IN_FLIGHT / TierRead::HEADERS_AT_ONCE).try_concat().await
    }

    async fn spans_of(&self, shard: ShardId, row: &TierRow, numbers: Range<u64>) -> Result<Vec<TierSpan>, BackupError> {
        let key = [numbers.start, numbers.end - 1].map(|number| name_of(shard, row, number));
        if !self.headers.borrow().contains_key(&key) {
            let count = (numbers.end - numbers.start) as u8;
            let at_once = TierRead::HEADERS_AT_ONCE.min(count.into()) as u32;
            let _reads = self.header_reads.acquire_many(at_once).await.expect("the semaphore is never closed");
            let (found, _) = self.read(shard, row, TierRead::Headers { first: numbers.start, count }).await?;
            self.headers.borrow_mut().insert(key, found);
        }
        Ok(self.headers.borrow()[&key].clone())
    }

    /// Reads a whole object. The backup needs no record below `kept_from`.
    pub(super) async fn object(
        &self,
        shard: ShardId,
        row: &TierRow,
        number: u64,
        kept_from: Counter,
    ) -> Result<Object, BackupError> {
        let mut object = Object { is_whole: true, ..Object::default() };
        let mut size = None;
        let mut from = Counter::ZERO;
        let mut plain_bytes = 0;
        while let (Some(part), list) =
            self.read::<Option<TierPart>>(shard, row, TierRead::Pages { number, from }).await?
        {
            if *size.get_or_insert(part.object_bytes) != part.object_bytes {
                let key = name_of(shard, row, number).key();
                return failed(format!("{key} was replaced while it was read: run the command again"));
            }

            object.is_whole &= part.is_intact;
            object.spans.extend(part.is_intact.then_some(part.span));
            object.parts.push(StoredChunk::read_list(&list).map_err(unreadable)?);
            plain_bytes += part.plain_bytes;
            from = part.span.last.next();

            // Only the last part has this. If the object has shrunk since its upload, a trim has erased its first
            // records.
            if let Some(uploaded_bytes) = part.uploaded_bytes {
                if object.is_whole && plain_bytes < uploaded_bytes {
                    object.note_erasure(kept_from);
                }
                return Ok(object);
            }
        }
        Ok(Object { is_whole: false, ..object })
    }
}

impl Object {
    /// Counts everything before the first chunk as missing, unless a trim that the backup knows can explain that.
    fn note_erasure(&mut self, kept_from: Counter) {
        let Some(span) = self.spans.first_mut().filter(|span| counter_after(previous(span)) >= kept_from) else {
            return;
        };
        self.is_whole = false;
        match self.parts.iter().flatten().next() {
            Some(chunk) => span.previous = Some((chunk.first().previous(), chunk.arrival())),
            None => self.spans.clear(),
        }
    }
}
