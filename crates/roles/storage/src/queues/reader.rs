//! Reads a queue's records. New records are read ahead, so that many receives share one scan.

use super::read_ahead::ReadAhead;
use super::unreadable::Unreadable;
use super::{LedQueues, QueueReplica};
use crate::metrics;
use crate::read::empty_reply;
use crate::read::waiters::Signal;
use crate::tier::Lookup;
use anabranch_cluster::{Attempt, NodeError, ReadReply, ReadRequest, ReadStart, ShardKey};
use anabranch_queue::limits::ENTRY_RECORDS_MAX;
use anabranch_queue::{Kind, Queue, QueueKey, RecordKey};
use anabranch_shard::ShardNo;
use anabranch_types::{AttachmentId, Chunks, Counter, Monotonic, RecordOut, ShardId, StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

pub(super) const SCAN_RECORDS_MAX: usize = 4_000;
const SCAN_BYTES_MAX: u64 = 512 << 10;
/// How long a shard is left out after a failed read, so that it does not delay the others.
const PAUSE: Duration = Duration::from_secs(2);
/// How long a shard's released records are left out while a page is fetched from the tier.
const FETCH_PAUSE: Duration = Duration::from_millis(50);

/// Returns expanded chunks. Uses none of the shard's read limits.
pub(super) async fn scan(
    replica: QueueReplica<'_>,
    stream: StreamUid,
    (shard, from): RecordKey,
    records_max: usize,
    fetch_wait: Duration,
) -> Result<ReadReply, NodeError> {
    let group = replica.id();
    let shard = ShardKey { stream, shard };
    let bytes_max = SCAN_BYTES_MAX;
    let wait_max = Duration::ZERO;
    let subscription = None;
    let attempt = Attempt::First;
    let request =
        ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt, confirmation: None };
    let reply = replica.read(request, fetch_wait).await?;
    Ok(ReadReply { records: reply.records.expand()?, ..reply })
}

/// Like [`scan`], but passes over the records that arrived before `since`. It never waits for the tier, because
/// acknowledgements wait for it.
pub(super) async fn scan_since(
    replica: QueueReplica<'_>,
    stream: StreamUid,
    start: RecordKey,
    since: Timestamp,
    records_max: usize,
) -> Result<ReadReply, NodeError> {
    let reply = scan(replica, stream, start, records_max, Duration::ZERO).await?;
    let Some(early) = reply.records.first().filter(|first| first.arrival < since) else { return Ok(reply) };
    drop(reply);
    let key = ShardKey { stream, shard: start.0 };
    let found = replica.locate(key, ReadStart::AtTimestamp(since)).await?;
    Ok(skipped_to(found.max(early.counter.next())))
}

fn skipped_to(next: Counter) -> ReadReply {
    ReadReply { records: Chunks::default(), next, millis_behind_latest: 1, ended: false, trimmed: None }
}

/// The stream's records that arrived earlier have expired (I11).
pub(super) fn visible_from(replica: QueueReplica<'_>, stream: StreamUid) -> Timestamp {
    let shared = replica.shared();
    let state = shared.state.read();
    state.stream(stream).map_or(Timestamp::EPOCH, |stream| stream.visible_from(state.trim_clock()))
}

/// The records of the shard below this counter are trimmed.
pub(super) fn kept_from(replica: QueueReplica<'_>, stream: StreamUid, shard: ShardId) -> Counter {
    replica.shared().state.read().shard(stream, shard).map_or(Counter::ZERO, |shard| shard.kept_from())
}

/// The pending records that have expired or are trimmed, as many as fit in an entry.
pub(super) fn hidden_pending(replica: QueueReplica<'_>, key: QueueKey) -> Vec<RecordKey> {
    let horizon = visible_from(replica, key.stream);
    let cuts: Vec<_> = replica.shared().state.read().cuts_of(key.stream).collect();
    let hidden: BTreeSet<RecordKey> = super::with_queue(replica, key, |queue| {
        let trimmed = cuts.iter().flat_map(|(shard, cut)| queue.pending_below(*shard, cut.counter.next()));
        queue.arrived_before(horizon).chain(trimmed).take(ENTRY_RECORDS_MAX).collect()
    });
    hidden.into_iter().collect()
}

pub(super) struct Reader<'h> {
    led: &'h LedQueues,
    pub replica: QueueReplica<'h>,
    pub key: QueueKey,
    pub unreadable: Unreadable,
    not_before: Timestamp,
    read_ahead: ReadAhead,
    /// The shard that had the last turn. Records that were only read ahead do not use a turn.
    turn: ShardId,
    /// Where the next scan of each shard starts.
    positions: BTreeMap<ShardId, Counter>,
    /// The counters that are left out, each until a monotonic time.
    paused: BTreeMap<ShardId, Vec<(Range<Counter>, Monotonic)>>,
    /// The shard of the latest scan.
    pub shard: ShardId,
    /// The next new records of that shard.
    pub ahead: VecDeque<RecordOut>,
    /// Whether that scan ended before the shard's tip.
    is_behind: bool,
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.led.turns.lock().insert(self.key, self.turn);
    }
}

impl<'h> Reader<'h> {
    pub fn new(led: &'h LedQueues, key: QueueKey, not_before: Timestamp) -> Self {
        let replica = led.replica();
        let turn = led.turns.lock().get(&key).copied().unwrap_or(ShardId(0));
        Reader {
            led,
            replica,
            key,
            unreadable: Unreadable::default(),
            not_before,
            read_ahead: ReadAhead::new(replica.options().memory.usage(), replica.monotonic()),
            turn,
            positions: BTreeMap::new(),
            paused: BTreeMap::new(),
            shard: turn,
            ahead: VecDeque::new(),
            is_behind: false,
        }
    }

    pub fn seek(&mut self, cursors: Vec<RecordKey>) {
        self.positions = cursors.into_iter().collect();
        self.ahead = VecDeque::new();
        self.paused.retain(|shard, _| self.positions.contains_key(shard));
    }

    /// Frees the records that were read ahead, unless they may stay. Call it before each wait.
    pub fn trim(&mut self) {
        if self.read_ahead.may_keep(self.replica.options().memory.usage(), self.replica.monotonic()) {
            return;
        }
        if let Some(first) = std::mem::take(&mut self.ahead).front() {
            self.positions.insert(self.shard, first.counter);
        }
    }

    /// Takes the next new record, if it `fits`.
    pub fn take_if(&mut self, fits: impl FnOnce(&RecordOut) -> bool) -> Option<RecordOut> {
        let record = self.ahead.pop_front_if(|record| fits(record))?;
        self.turn = self.shard;
        self.read_ahead.count_taken();
        Some(record)
    }

    /// The records that can be delivered again now, in the order in which they became visible.
    pub fn pending(&self, queue: &Queue, kind: Kind) -> impl Iterator<Item = RecordKey> {
        self.unreadable.deliverable(queue, kind).filter(move |key| self.is_readable(*key))
    }

    fn is_readable(&self, (shard, counter): RecordKey) -> bool {
        let mut pauses = self.paused.get(&shard).into_iter().flatten();
        !pauses.any(|(counters, until)| counters.contains(&counter) && self.replica.monotonic() < *until)
    }

    /// When the next pause ends.
    pub fn resumes_at(&self) -> Option<Monotonic> {
        let now = self.replica.monotonic();
        self.paused.values().flatten().map(|(_, until)| *until).filter(|until| now < *until).min()
    }

    /// A failure of the tier leaves the shard's local records readable.
    fn pause(&mut self, (shard, from): RecordKey, error: &NodeError) {
        let key = ShardKey { stream: self.key.stream, shard };
        let lookup = Lookup::released(&self.replica.shared(), key, from, Timestamp::EPOCH);
        let counters = lookup
            .map_or(Counter::ZERO..Counter::END, |lookup| from..lookup.blocked_until(self.replica.for_tier(), error));
        let now = self.replica.monotonic();
        let pauses = self.paused.entry(shard).or_default();
        pauses.retain(|(_, until)| now < *until);
        pauses.push((counters, now + if error.is_fetching() { FETCH_PAUSE } else { PAUSE }));
    }

    fn numbers(&self) -> Vec<(ShardId, ShardNo)> {
        let shared = self.replica.shared();
        let state = shared.state.read();
        self.positions.keys().filter_map(|id| Some((*id, state.shard(self.key.stream, *id)?.no))).collect()
    }

    /// One of them is set by the next put. Call it before looking for records.
    pub fn signals(&self) -> Vec<Signal> {
        let shared = self.replica.shared();
        self.numbers().into_iter().map(|(_, no)| shared.waiters.register(no)).collect()
    }

    /// The readable shards that have more records. The others move to the tip, where scans do not queue.
    fn unread(&mut self) -> Vec<ShardId> {
        let shared = self.replica.shared();
        let mut unread = Vec::new();
        for (shard, no) in self.numbers() {
            let from = self.positions[&shard];
            let waits = crate::tier::extension::must_wait(
                self.replica.for_tier(),
                ShardKey { stream: self.key.stream, shard },
                from,
            );
            match empty_reply(&shared, no, from).filter(|_| !waits) {
                Some(reply) => _ = self.positions.insert(shard, reply.next),
                None => unread.extend(self.is_readable((shard, from)).then_some(shard)),
            }
        }
        unread
    }

    /// Scans the next shard in turn, unless records are left. Returns false if there is nothing to deliver.
    pub async fn fill(&mut self, wanted: usize) -> bool {
        let horizon = visible_from(self.replica, self.key.stream);
        let kept_from = kept_from(self.replica, self.key.stream, self.shard);
        while self.ahead.pop_front_if(|record| record.arrival < horizon || record.counter < kept_from).is_some() {}
        if !self.ahead.is_empty() {
            return true;
        }

        let unread = self.unread();
        let Some(&shard) = unread.iter().find(|shard| **shard > self.turn).or(unread.first()) else { return false };
        let from = self.positions[&shard];

        // Sizes this scan by the present memory, and keeps the end of an idle period from discarding it.
        self.trim();
        let records_max = self.read_ahead.scan_records(wanted).min(SCAN_RECORDS_MAX);
        if let Some(reply) = self.read((shard, from), self.not_before, records_max).await {
            self.positions.insert(shard, reply.next);
            self.shard = shard;
            self.is_behind = reply.millis_behind_latest > 0;
            self.ahead.extend(reply.records.to_vec());
        }
        true
    }

    /// Estimates the new records. It is 0 only if none can be read now.
    pub async fn estimate(&mut self) -> usize {
        if !self.fill(1).await || (self.ahead.is_empty() && self.unread().is_empty()) {
            return 0;
        }
        if self.is_behind { usize::MAX } else { self.ahead.len().max(1) * (1 + self.unread().len()) }
    }

    /// The stream has no other records from `start` and `since` to the reply's end. Returns `None` after a failure.
    pub async fn read(&mut self, start: RecordKey, since: Timestamp, records_max: usize) -> Option<ReadReply> {
        let (shard, from) = start;
        let queue = AttachmentId(self.key.id);

        match scan_since(self.replica, self.key.stream, start, since, records_max).await {
            Ok(reply) => Some(reply),
            // A queue has no position that an operator could move, so waiting would lose the later records too.
            Err(NodeError::CorruptRecords { next, reason }) => {
                let from = from.bits();
                let until = next.bits();
                tracing::error!(%queue, %shard, from, until, reason, "a queue skips records that no replica can read");
                metrics::queue_skips().increment(1);
                Some(skipped_to(next))
            }
            Err(NodeError::Moved { .. }) => None,
            Err(error) => {
                if !error.is_fetching() {
                    tracing::warn!(%queue, %shard, %error, "a queue cannot read a shard, and will retry");
                }
                self.pause(start, &error);
                None
            }
        }
    }
}
