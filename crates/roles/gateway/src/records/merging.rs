//! Merges large calls that wait for the same stream (docs/internals/design/storage.md#compression).
//!
//! A call with random keys gives each of many shards only a few records, and replicas and readers pay for each chunk.
//! Such calls therefore take turns. Those that arrive while all turns are taken form a batch, which sends one put to
//! each of its groups. A call never waits for others while a turn is free.
//!
//! A turn lasts until the batch's last put has ended. With a turn for each group, only the slowest would get large puts.
//! Only calls for the same groups share turns, so no call waits for a group that it does not use.
//!
//! The waiting calls drive their puts together, so a put needs no task, and it ends with the last of them.

use super::compression;
use super::route::{IndexedRecord, SMALL_ITEM_BYTES, plain_bytes_max, shard_of};
use super::send::{self, SentPart, SentRecord};
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_service::{Numbering, RequestContext};
use anabranch_types::Holder;
use anabranch_types::{GroupId, MapVersion, Monotonic, RecordId, RequestId, StreamUid, WriterId};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared, join_all};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A call whose average shard gets this many records or bytes gains too little.
const SHARD_RECORDS_MAX: usize = 8;
const SHARD_BYTES_MAX: usize = 8 << 10;
/// The limits of a merged put. They are within those of a Produce call.
const MERGED_BYTES_MAX: usize = 2 << 20;
const MERGED_RECORDS_MAX: usize = 4_000;
/// A merged put stays a bundle while its items are smaller than this. Compressed alone, they would take a quarter more
/// disk space than the same calls without merging.
const MERGED_SMALL_ITEM_BYTES: usize = 8 << 10;
/// A batch then leaves without a turn, so that `pacing.rs` sees the backlog of a slow group.
const WAIT_MAX: Duration = Duration::from_millis(400);
/// Each such part of the time that a put waits for the network and the disks allows as many turns again.
const WAITING_STEP: Duration = Duration::from_millis(2);
/// A sync can seem this long only because the CPUs are busy.
const SYNC_NOISE: Duration = Duration::from_millis(2);

/// When a gateway merges calls.
#[derive(Debug, Clone, Copy)]
pub struct MergeOptions {
    /// Smaller calls never wait. Their leader gives them a shared log entry.
    pub call_records_min: usize,
    /// The batches that one stream may have in flight to nearby groups with fast disks.
    pub turns: usize,
}

impl MergeOptions {
    /// Calls wait only when the puts in flight can keep this many `cores` busy.
    pub fn for_cores(cores: usize) -> Self {
        MergeOptions { call_records_min: 100, turns: cores.div_ceil(2) }
    }
}

/// A queue lives as long as a put uses it.
#[derive(Default)]
pub(crate) struct MergeQueues(Mutex<BTreeMap<QueueKey, Weak<Queue>>>);

/// What the calls of one batch must have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey {
    stream: StreamUid,
    version: MapVersion,
    has_ids: bool,
    groups: Vec<GroupId>,
    /// A queue can live for days, so a change of the network or the disks starts another.
    turns: usize,
}

struct Queue {
    turns: Arc<Semaphore>,
    /// The batch that accepts calls.
    open: Mutex<Option<OpenBatch>>,
}

struct OpenBatch {
    turn: WeakShared<NextTurn>,
    puts: BTreeMap<GroupId, OpenPut>,
    /// Dropping it lets the batch leave without a turn.
    _is_open: oneshot::Sender<()>,
}

/// Closes its batch before it yields.
type NextTurn = BoxFuture<'static, Arc<Turn>>;

/// Each put of a batch holds this while it is in flight.
struct Turn {
    _queue: Arc<Queue>,
    _permit: Option<OwnedSemaphorePermit>,
}

/// Yields the outcome of each part, in the order in which they joined.
type MergedPut = BoxFuture<'static, Arc<[SentPart]>>;
/// A call owns its part, so a cancelled one frees its records at once.
type Parts = Arc<Mutex<Vec<Weak<WaitingPart>>>>;

struct OpenPut {
    parts: Parts,
    put: WeakShared<MergedPut>,
}

/// One call's records for one group.
struct WaitingPart {
    group: GroupId,
    records: Vec<IndexedRecord>,
    /// One for each of `records`, or none.
    ids: Vec<RecordId>,
    plain_bytes: usize,
    request_id: RequestId,
    deadline: Monotonic,
}

/// Whether a call with these `records` goes through [`send`]. `deadline` is that of its put.
pub(super) fn suits(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    records: &[IndexedRecord],
    deadline: Monotonic,
) -> bool {
    let is_thin_for = |shards: usize| {
        records.len() < shards * SHARD_RECORDS_MAX && plain_bytes_max(records) < shards * SHARD_BYTES_MAX
    };
    let may_wait = records.len() >= gateway.options.merging.call_records_min
        && is_thin_for(map.open_count() as usize)
        // Produce has merged its waiting records already.
        && !matches!(context.numbering, Numbering::Given(_))
        // A merged put has the latest deadline of its parts, which no client's deadline may precede.
        && gateway.env.clock.monotonic() + gateway.options.put_timeout + WAIT_MAX <= context.deadline
        && gateway.time_left(deadline) > 2 * WAIT_MAX
        && !gateway.pacing.is_short();
    if !may_wait {
        return false;
    }

    let mut shards =
        Vec::from_iter(records.iter().map(|(_, record)| shard_of(map, record)).map(|shard| (shard.id, shard.group)));
    shards.sort_unstable();
    shards.dedup();
    let groups = BTreeSet::from_iter(shards.iter().map(|(_, group)| *group));
    // The records for healthy groups would wait for the turn that a slow one holds.
    is_thin_for(shards.len()) && !groups.into_iter().any(|group| gateway.pacing.is_slow(group))
}

/// Returns the outcome of `records` in each of their groups. `ids` are by position, or empty.
pub(super) async fn send(
    gateway: &Gateway,
    map: &Arc<StreamMap>,
    records: &[IndexedRecord],
    ids: &[RecordId],
    request_id: RequestId,
    deadline: Monotonic,
) -> Vec<SentPart> {
    let mut by_group = BTreeMap::<GroupId, Vec<IndexedRecord>>::new();
    for (position, record) in records {
        by_group.entry(shard_of(map, record).group).or_default().push((*position, record.clone()));
    }

    let part_of = |(group, records): (GroupId, Vec<IndexedRecord>)| {
        let ids = records.iter().filter_map(|(position, _)| ids.get(*position)).copied().collect();
        Arc::new(WaitingPart { group, plain_bytes: plain_bytes_max(&records), records, ids, request_id, deadline })
    };
    let parts: Vec<Arc<WaitingPart>> = by_group.into_iter().map(part_of).collect();

    let key = QueueKey {
        stream: map.stream.uid,
        version: map.stream.version,
        has_ids: !ids.is_empty(),
        groups: parts.iter().map(|part| part.group).collect(),
        turns: turns(gateway),
    };
    let puts = queue_of(gateway, key).join(gateway, map, &parts);
    let outcomes = parts.into_iter().zip(puts).map(|(part, (put, nth))| async move {
        let _owned = part;
        put.await[nth].clone()
    });
    join_all(outcomes).await
}

/// A put that waits for the network or a disk uses no core. It waits for up to two syncs, because one may be running.
fn turns(gateway: &Gateway) -> usize {
    let waiting = gateway.options.peers.as_ref().map_or(Duration::ZERO, |peers| {
        peers.network_round_trip() + 2 * peers.sync_latency().saturating_sub(SYNC_NOISE)
    });
    gateway.options.merging.turns * (1 + waiting.div_duration_f32(WAITING_STEP) as usize)
}

fn queue_of(gateway: &Gateway, key: QueueKey) -> Arc<Queue> {
    let mut queues = gateway.merge_queues.0.lock();
    if let Some(queue) = queues.get(&key).and_then(Weak::upgrade) {
        return queue;
    }

    let queue = Arc::new(Queue { turns: Arc::new(Semaphore::new(key.turns)), open: Mutex::default() });
    queues.retain(|_, queue| queue.strong_count() > 0);
    queues.insert(key, Arc::downgrade(&queue));
    queue
}

impl Queue {
    /// Adds the `parts` of one call to the open batch, or to a new one. Returns the put of each part, and the index of
    /// its outcome.
    fn join(
        self: &Arc<Self>,
        gateway: &Gateway,
        map: &Arc<StreamMap>,
        parts: &[Arc<WaitingPart>],
    ) -> Vec<(Shared<MergedPut>, usize)> {
        let mut open = self.open.lock();
        let accepting = open.take().filter(|batch| batch.accepts(parts));
        let waiting = accepting.and_then(|batch| Some((batch.turn.upgrade()?, batch)));
        let (turn, mut batch) = waiting.unwrap_or_else(|| self.new_batch(gateway));

        let puts = parts.iter().map(|part| batch.add(gateway, map, &turn, part)).collect();
        *open = Some(batch);
        puts
    }

    fn new_batch(self: &Arc<Self>, gateway: &Gateway) -> (Shared<NextTurn>, OpenBatch) {
        let (is_open, closed) = oneshot::channel();
        let turn = Arc::clone(self).wait_for_turn(gateway.clone(), closed).boxed().shared();
        let weak = turn.downgrade().expect("nothing has polled it");
        (turn, OpenBatch { turn: weak, puts: BTreeMap::new(), _is_open: is_open })
    }

    async fn wait_for_turn(self: Arc<Self>, gateway: Gateway, mut closed: oneshot::Receiver<()>) -> Arc<Turn> {
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.turns).acquire_owned() => permit.ok(),
            _ = &mut closed => None,
            () = gateway.env.sleep(WAIT_MAX) => None,
        };

        // If this batch is closed already, the open one is a later batch.
        self.open.lock().take_if(|_| closed.try_recv() == Err(TryRecvError::Empty));
        Arc::new(Turn { _queue: self, _permit: permit })
    }
}

impl OpenBatch {
    fn accepts(&self, parts: &[Arc<WaitingPart>]) -> bool {
        parts.iter().all(|part| self.puts.get(&part.group).is_none_or(|put| put.accepts(part)))
    }

    fn add(
        &mut self,
        gateway: &Gateway,
        map: &Arc<StreamMap>,
        turn: &Shared<NextTurn>,
        part: &Arc<WaitingPart>,
    ) -> (Shared<MergedPut>, usize) {
        if let Some(open) = self.puts.get(&part.group)
            && let Some(put) = open.put.upgrade()
        {
            let mut parts = open.parts.lock();
            parts.push(Arc::downgrade(part));
            return (put, parts.len() - 1);
        }

        let parts = Arc::new(Mutex::new(vec![Arc::downgrade(part)]));
        let put = put_in_turn(gateway.clone(), Arc::clone(map), Arc::clone(&parts), turn.clone()).boxed().shared();
        self.puts.insert(part.group, OpenPut { parts, put: put.downgrade().expect("nothing has polled it") });
        (put, 0)
    }
}

async fn put_in_turn(gateway: Gateway, map: Arc<StreamMap>, parts: Parts, turn: Shared<NextTurn>) -> Arc<[SentPart]> {
    let _turn = turn.await;

    let parts = std::mem::take(&mut *parts.lock());
    let Merged { mut records, ids, origins, request_id, deadline } = Merged::of(&parts);
    let mut small_item_bytes = SMALL_ITEM_BYTES;
    if parts.len() > 1 {
        tracing::debug!(%request_id, calls = parts.len(), "calls were merged into one put");
        small_item_bytes = MERGED_SMALL_ITEM_BYTES;
    }
    let mut packed = compression::split(&gateway, &map, &mut records, &ids, request_id, small_item_bytes).await;
    debug_assert_eq!(packed.len(), 1, "one version of a stream routes a record to one group");
    drop(records);

    let packed = packed.pop().expect("a part has a record");
    let sent = send::send(&gateway, &Holder::Stream(map.stream.uid), packed, deadline).await;
    divide(&sent, &origins, parts.len()).into()
}

impl OpenPut {
    fn accepts(&self, new: &WaitingPart) -> bool {
        let mut records = new.records.len();
        let mut plain_bytes = new.plain_bytes;
        for part in self.parts.lock().iter().filter_map(Weak::upgrade) {
            // A group finds a duplicate only in earlier requests, so two attempts of one call must stay apart (I13).
            if part.writer().is_some() && part.writer() == new.writer() {
                return false;
            }
            records += part.records.len();
            plain_bytes += part.plain_bytes;
        }
        records <= MERGED_RECORDS_MAX && plain_bytes <= MERGED_BYTES_MAX
    }
}

impl WaitingPart {
    fn writer(&self) -> Option<WriterId> {
        self.ids.first().map(|id| id.writer)
    }
}

/// The parts that still have a caller, in the form of one call.
struct Merged {
    records: Vec<IndexedRecord>,
    ids: Vec<RecordId>,
    /// For each record, the index of its part and its position in its own call.
    origins: Vec<(usize, usize)>,
    /// That of the first call, which sends this group nothing else under it.
    request_id: RequestId,
    deadline: Monotonic,
}

impl Merged {
    fn of(parts: &[Weak<WaitingPart>]) -> Merged {
        let mut live = parts.iter().enumerate().filter_map(|(nth, part)| Some((nth, part.upgrade()?))).peekable();
        let (_, first) = live.peek().expect("the call that polls the put owns a part");
        let mut merged = Merged {
            records: Vec::new(),
            ids: Vec::new(),
            origins: Vec::new(),
            request_id: first.request_id,
            deadline: first.deadline,
        };

        for (nth, part) in live {
            merged.deadline = merged.deadline.max(part.deadline);
            merged.ids.extend(&part.ids);
            for (position, record) in &part.records {
                merged.records.push((merged.origins.len(), record.clone()));
                merged.origins.push((nth, *position));
            }
        }
        merged
    }
}

/// Gives each of `count` parts its own records and results. An error of the whole put goes to all.
fn divide(sent: &SentPart, origins: &[(usize, usize)], count: usize) -> Vec<SentPart> {
    let results = sent.results.as_ref().map(|_| Vec::new()).map_err(Clone::clone);
    let empty = SentPart { group: sent.group, records: Vec::new(), results, parked: sent.parked.clone() };
    let mut parts = vec![empty; count];

    for (index, record) in sent.records.iter().enumerate() {
        let (nth, position) = origins[record.position];
        parts[nth].records.push(SentRecord { position, ..*record });
        if let (Ok(own), Ok(all)) = (&mut parts[nth].results, &sent.results) {
            own.push(all[index]);
        }
    }
    parts
}
