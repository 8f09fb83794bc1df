//! Decides what a producer sends, so that no record overtakes an earlier one with the same key. It does no I/O.
//!
//! An *entry* is what the server stores as one record: a single record, or an aggregate. The hash key space is divided
//! into *lanes*, along the shards that the server reports. A lane sends its entries in order, in *rounds*, so a shard has
//! the order of the puts while nothing fails. A *batch* is one message, with the new rounds of several lanes.
//!
//! After a failure, a lane starts no round until it has all outcomes. Its unacknowledged entries are then sent again,
//! before any other record of the lane. They may have been written, so they keep their records and their identity.
//!
//! The server orders the entries of one partition key and blocks those behind a failure. It cannot see the keys inside an
//! aggregate. A producer that aggregates therefore has one round of a lane in flight, and a key that is in an aggregate is
//! in no other entry of the round.
//!
//! The server rejects an aggregate whose keys a reshard has divided. Its records are packed again in the new lanes.

mod outcomes;

use super::failures::Failure;
use super::lane::{Entry, Lane, Location, Outcome, Pending, Round};
use super::{ProducerConfig, ProducerMetrics, Retry, UserRecord, Writer};
use crate::aggregation::{self, ENVELOPE_BYTES, part_bytes};
use crate::proto::{self, ProduceSpan};
use crate::proto::{ProduceBatch, ProduceWriter};
use crate::{Error, ErrorKind};
use anabranch_proto::packed_batch::PackedRecord;
use anabranch_types::limits::RECORD_BYTES_DEFAULT;
use anabranch_types::{HashKey, HashKeyRange, Monotonic, WriterId};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

/// The server's limit for one batch.
const BATCH_ENTRIES_MAX: usize = 5_000;
/// The most lanes without aggregation. Several lanes keep a slow shard from delaying all keys. Fewer lanes share as many
/// rounds in flight, which keeps a distant link busy.
const PLAIN_LANES: usize = 16;

/// The keys that a round has so far, and whether each is in an aggregate.
type RoundKeys = HashMap<HashKey, bool>;

/// The first hash key of each lane without aggregation: that of the shards at evenly spaced hash keys. A reshard then
/// changes only the lanes near it.
fn plain_lanes(shards: &[HashKey]) -> Vec<HashKey> {
    let step = u128::MAX / PLAIN_LANES as u128 + 1;
    let shard_at = |at: u128| shards[shards.partition_point(|start| start.0 <= at * step) - 1];
    let mut starts: Vec<_> = (0..PLAIN_LANES as u128).map(shard_at).collect();
    starts.dedup();
    starts
}

/// The writer and number by which the server recognises a resent entry.
pub(super) struct Identity {
    /// `None` for the producer's own writer.
    pub writer: Option<Writer>,
    pub number: u64,
}

/// A batch that is being filled.
#[derive(Default)]
struct Outgoing {
    batch: ProduceBatch,
    packed: Vec<u8>,
    entries: usize,
    /// The index of each of the batch's writers.
    writers: HashMap<u128, u32>,
}

impl Outgoing {
    fn push(&mut self, number: u64, identity: &Identity, first: &UserRecord, data: &[u8]) {
        let writer_index = identity.writer.as_ref().map(|writer| {
            *self.writers.entry(writer.id()).or_insert_with(|| {
                let writer_id = writer.id().to_be_bytes().to_vec().into();
                self.batch.writers.push(ProduceWriter { writer_id, settled_below: writer.settled_below() });
                self.batch.writers.len() as u32 - 1
            })
        });
        let writer_number = Some(identity.number).filter(|own| *own != number);
        let UserRecord { partition_key, explicit_hash_key, .. } = first;
        let partition_key = partition_key.as_bytes();
        PackedRecord { explicit_hash_key: *explicit_hash_key, writer_number, writer_index, partition_key, data }
            .write(&mut self.packed);
        self.entries += 1;
    }
}

/// How much the server still accepts on this Produce call. It grants more as it finishes entries.
#[derive(Default)]
struct Credits {
    entries: i64,
    bytes: i64,
    /// The first grant. A larger record may be sent while the balance is at this value.
    bytes_max: i64,
}

impl Credits {
    fn add(&mut self, entries: u64, bytes: u64) {
        let signed = |amount: u64| i64::from(u32::try_from(amount).unwrap_or(u32::MAX));
        self.entries += signed(entries);
        self.bytes += signed(bytes);
        self.bytes_max = self.bytes_max.max(self.bytes);
    }

    /// Whether the bytes allow an entry of these records.
    fn cover<T>(&self, entry: &[Pending<T>]) -> bool {
        let bytes = match entry {
            [single] => single.record.bytes(),
            parts => ENVELOPE_BYTES + parts.iter().map(|pending| part_bytes(&pending.record)).sum::<usize>(),
        };
        bytes as i64 <= self.bytes || self.bytes == self.bytes_max
    }
}

/// The records of one producer. `T` receives a record's result.
pub(super) struct Batcher<T> {
    config: ProducerConfig,
    /// Ordered by their first hash key.
    lanes: Vec<Lane<T>>,
    /// The first hash keys of the lanes that replace the retiring ones, and of those that stay.
    next_lanes: Option<Vec<HashKey>>,
    /// Whether this call has reported the shards. A node of 0.7.0 does not, and would store a misrouted aggregate.
    knows_shards: bool,
    /// The first hash key of the lane of each round in flight, by the round's first number.
    rounds: BTreeMap<u64, HashKey>,
    /// The number of the first entry on the current call.
    call_from: u64,
    credits: Credits,
    /// The lane that gets credits first.
    cursor: usize,
    /// Whether the lane at `cursor` is due, but lacks credits.
    is_starved: bool,
    /// Records have IDs, in the order of their puts.
    next_id: u64,
    /// Entries have numbers, in the order of their sending. A resend gets a new one, but keeps its identity.
    next_number: u64,
    /// Records with lower IDs do not wait for their batch to fill.
    flush_before: u64,
    /// A caller may be waiting for a record with a lower ID.
    awaited_before: u64,
    /// When any lane last stored a record.
    stored_at: Monotonic,
    /// Those of the aggregates in the last batch.
    pub spans: Vec<ProduceSpan>,
    pub results: Vec<(T, Result<Location, Error>)>,
    /// The errors among `results`, in the same order.
    pub failures: Vec<Failure>,
    pub metrics: ProducerMetrics,
}

impl<T> Batcher<T> {
    pub fn new(mut config: ProducerConfig) -> Self {
        config.max_aggregate_bytes = config.max_aggregate_bytes.min(RECORD_BYTES_DEFAULT as usize);
        Batcher {
            config,
            lanes: vec![Lane::new(HashKey::MIN)],
            next_lanes: None,
            knows_shards: false,
            rounds: BTreeMap::new(),
            call_from: 0,
            credits: Credits::default(),
            cursor: 0,
            is_starved: false,
            next_id: 0,
            next_number: 1,
            flush_before: 0,
            awaited_before: 0,
            stored_at: Monotonic::ZERO,
            spans: Vec::new(),
            results: Vec::new(),
            failures: Vec::new(),
            metrics: ProducerMetrics::default(),
        }
    }

    pub fn push(&mut self, record: UserRecord, identity: Option<Identity>, waiter: T, now: Monotonic) {
        let hash = match record.explicit_hash_key {
            Some(key) => HashKey(key),
            // Records without a key have no order, so they use all lanes.
            None if record.partition_key.is_empty() => WriterId(0).spread(self.next_id),
            None => aggregation::hash_key(&record.partition_key),
        };
        self.enqueue(Pending {
            id: self.next_id,
            record,
            identity,
            hash,
            put_at: now,
            failing_since: None,
            unconfirmed_since: None,
            waiter,
        });
        self.next_id += 1;
        self.metrics.records_pending += 1;
    }

    fn lane_of(&self, hash: HashKey) -> usize {
        self.lanes.partition_point(|lane| lane.start <= hash) - 1
    }

    fn enqueue(&mut self, pending: Pending<T>) {
        let index = self.lane_of(pending.hash);
        self.lanes[index].waiting_bytes += part_bytes(&pending.record);
        self.lanes[index].waiting.push_back(pending);
    }

    /// Makes all current records due. Returns the mark for [`Self::is_flushed`].
    pub fn flush(&mut self) -> u64 {
        self.flush_before = self.next_id;
        self.next_id
    }

    /// Reports that a caller waits for one of the current records.
    pub fn hurry(&mut self) {
        self.awaited_before = self.next_id;
    }

    /// How long records wait for their batch to fill. A caller's wait ends that time only while nothing is in flight, so
    /// that the records of many callers still share their batches.
    fn buffer_time(&self) -> Duration {
        let is_awaited = |lane: &Lane<T>| lane.waiting.front().is_some_and(|first| first.id < self.awaited_before);
        if self.rounds.is_empty() && self.lanes.iter().any(is_awaited) {
            Duration::ZERO
        } else {
            self.config.max_buffer_time
        }
    }

    pub fn is_flushed(&self, mark: u64) -> bool {
        self.lanes.iter().all(|lane| {
            let in_flight = lane.rounds.front().and_then(|round| round.records.first());
            [in_flight, lane.first(), lane.waiting.front()].into_iter().flatten().all(|pending| pending.id >= mark)
        })
    }

    /// Retires the lanes whose boundaries differ from those of the shards. `shard_starts` is as the server sends it.
    fn follow_shards(&mut self, shard_starts: &[u8]) {
        let shards: Vec<_> = shard_starts.as_chunks().0.iter().map(|key| HashKey(u128::from_be_bytes(*key))).collect();
        if shards.first() != Some(&HashKey::MIN) || !shards.is_sorted_by(|one, next| one < next) {
            return;
        }
        self.knows_shards = true;

        let starts = if self.config.aggregate { shards } else { plain_lanes(&shards) };
        for index in 0..self.lanes.len() {
            let end = self.lanes.get(index + 1).map(|next| next.start);
            let lane = &mut self.lanes[index];
            lane.is_retiring = !starts.binary_search(&lane.start).is_ok_and(|at| starts.get(at + 1).copied() == end);
        }
        self.next_lanes = self.lanes.iter().any(|lane| lane.is_retiring).then_some(starts);
    }

    /// The bytes in flight, or `None` if the call owes no response. A new call owes its first credits, which gives 0.
    pub fn unanswered_bytes(&self) -> Option<usize> {
        let Credits { bytes, bytes_max, .. } = self.credits;
        (bytes_max == 0 || !self.rounds.is_empty()).then(|| usize::try_from(bytes_max - bytes).unwrap_or(0))
    }

    /// Later rounds go to a new call, which grants its own credits. Returns the mark for [`Self::awaits_before`].
    pub fn switch_call(&mut self) -> u64 {
        self.credits = Credits::default();
        self.knows_shards = false;
        self.call_from = self.next_number;
        self.next_number
    }

    /// Whether an entry that was sent before `mark` has no outcome.
    pub fn awaits_before(&self, mark: u64) -> bool {
        let mut rounds = self.lanes.iter().flat_map(|lane| &lane.rounds);
        rounds.any(|round| round.first_number < mark && round.outcomes_missing > 0)
    }

    /// The Produce call has ended or could not start. Entries without an outcome may have been written.
    pub fn disconnect(&mut self, error: &Error) {
        self.switch_call();
        for lane in &mut self.lanes {
            for round in lane.rounds.iter_mut().filter(|round| round.outcomes_missing > 0) {
                for entry in &mut round.entries {
                    entry.outcome.get_or_insert_with(|| Outcome::Unknown(error.clone()));
                }
                round.outcomes_missing = 0;
                lane.has_failure = true;
            }
        }
    }

    /// Fails the records that have no result. Call it after [`Self::disconnect`].
    pub fn fail_all(&mut self, error: &Error, now: Monotonic) {
        for index in 0..self.lanes.len() {
            self.settle(index, now);
            while let Some(records) = self.lanes[index].pop_first() {
                records.into_iter().for_each(|pending| self.finish(pending, Err(error.clone())));
            }
        }
    }

    /// Settles complete rounds, expires records and changes the lanes. Call it after every event.
    pub fn advance(&mut self, now: Monotonic) {
        let takes_no_aggregates = self.config.aggregate && !self.knows_shards && self.credits.bytes_max > 0;
        for index in 0..self.lanes.len() {
            self.settle(index, now);
            self.fail_expired(index, now);
            if takes_no_aggregates {
                self.lanes[index].unpack_resends();
            }
        }
        self.switch_lanes();
    }

    fn fail_expired(&mut self, index: usize, now: Monotonic) {
        while self.expires_at(&self.lanes[index]).is_some_and(|at| at <= now) {
            let Some(records) = self.lanes[index].pop_first() else { break };
            records.into_iter().for_each(|pending| self.finish(pending, Err(self.timed_out())));
        }
    }

    /// Moves the waiting records of the retiring lanes to the next ones. It waits until those lanes have no unfinished
    /// entry, because a record in a new lane could overtake one that an old lane sends again.
    fn switch_lanes(&mut self) {
        let is_busy = |lane: &Lane<T>| lane.is_retiring && lane.has_entries();
        let Some(starts) = self.next_lanes.take_if(|_| !self.lanes.iter().any(is_busy)) else { return };
        let mut waiting: Vec<_> =
            self.lanes.extract_if(.., |lane| lane.is_retiring).flat_map(|lane| lane.waiting).collect();
        let mut kept = std::mem::take(&mut self.lanes).into_iter().peekable();
        let lane_at = |start| kept.next_if(|lane| lane.start == start).unwrap_or_else(|| Lane::new(start));
        self.lanes = starts.into_iter().map(lane_at).collect();
        self.cursor = 0;

        waiting.sort_by_key(|pending| pending.id);
        waiting.into_iter().for_each(|pending| self.enqueue(pending));
    }

    fn finish(&mut self, pending: Pending<T>, result: Result<Location, Error>) {
        self.metrics.records_pending -= 1;
        if let Err(error) = &result {
            self.metrics.records_failed += 1;
            self.failures.push((pending.id, error.clone()));
        } else {
            self.metrics.records_stored += 1;
            self.metrics.bytes_stored += pending.record.bytes() as u64;
        }
        self.results.push((pending.waiter, result));
    }

    fn timed_out(&self) -> Error {
        let cause = self.metrics.last_error.as_ref().map_or("no response".to_owned(), Error::to_string);
        Error::new(ErrorKind::TimedOut, format!("the record's retries timed out: {cause}"))
    }

    /// When the lane's oldest record times out. It never does while the server owes its outcome.
    fn expires_at(&self, lane: &Lane<T>) -> Option<Monotonic> {
        let Retry::For(limit) = self.config.retry else { return None };
        let first = lane.first().filter(|_| lane.rounds.is_empty())?;
        let since = match first.failing_since {
            Some(since) => since.max(lane.stored_at),
            // A record that has not failed may be waiting for the credits of a slow round.
            None if !self.rounds.is_empty() => return None,
            None => first.put_at.plus(self.config.max_buffer_time).max(self.stored_at),
        };
        Some(since.plus(limit).min(first.resends_end_at(self.config.retry)))
    }

    /// When the lane may start its next round, if its records wait for `buffer_time`.
    fn due_at(&self, lane: &Lane<T>, buffer_time: Duration) -> Option<Monotonic> {
        let first = lane.first()?;
        if !lane.resends.is_empty() {
            return lane.rounds.is_empty().then_some(lane.paused_until);
        }
        if lane.is_retiring || !self.has_space_for_round(lane) {
            return None;
        }
        let is_urgent = first.id < self.flush_before || lane.waiting_bytes >= self.config.max_aggregate_bytes;
        let filled_at = if is_urgent { Monotonic::ZERO } else { first.put_at.plus(buffer_time) };
        Some(filled_at.max(lane.paused_until))
    }

    /// Whether new records may follow the lane's rounds in flight. Only one call keeps them behind those.
    fn has_space_for_round(&self, lane: &Lane<T>) -> bool {
        let Some(oldest) = lane.rounds.front() else { return true };
        let is_pipelined = !self.config.aggregate && !lane.has_failure && oldest.first_number >= self.call_from;
        is_pipelined && lane.rounds.len() * self.lanes.len() < PLAIN_LANES
    }

    /// Whether the lane is due because its buffer time is over, and not because it is full, flushed or resending.
    fn has_waited_out(&self, lane: &Lane<T>, now: Monotonic) -> bool {
        let is_due = |buffer_time| self.due_at(lane, buffer_time).is_some_and(|at| at <= now);
        is_due(self.config.max_buffer_time) && !is_due(Duration::MAX)
    }

    fn may_send(&self) -> bool {
        self.credits.entries > 0
    }

    /// The next time at which [`Self::advance`] or [`Self::take`] has work without another event.
    pub fn wakes_at(&self) -> Option<Monotonic> {
        let may_send = self.may_send() && !self.is_starved;
        let buffer_time = self.buffer_time();
        let times = |lane| [self.expires_at(lane), self.due_at(lane, buffer_time).filter(|_| may_send)];
        self.lanes.iter().flat_map(times).flatten().min()
    }

    /// Starts a round in every lane that is due, as far as the credits allow.
    pub fn take(&mut self, now: Monotonic) -> Option<ProduceBatch> {
        let batch = ProduceBatch { batch: self.next_number, first_number: self.next_number, ..ProduceBatch::default() };
        let mut outgoing = Outgoing { batch, ..Outgoing::default() };
        self.is_starved = false;
        self.spans.clear();

        // With a timer for each lane, a steady trickle would leave in many small batches, and each costs a log entry.
        let leave_together = self.lanes.iter().any(|lane| self.has_waited_out(lane, now));
        let buffer_time = if leave_together { Duration::ZERO } else { self.buffer_time() };
        for index in (self.cursor..self.lanes.len()).chain(0..self.cursor) {
            if self.due_at(&self.lanes[index], buffer_time).is_none_or(|at| at > now) {
                continue;
            }
            if !self.may_send() || !self.start_round(index, &mut outgoing, now) {
                // This lane goes first next time, so that the others cannot take all the credits. If the batch has
                // records, it may only be full, and the caller takes another one.
                self.cursor = index;
                self.is_starved = outgoing.entries == 0;
                break;
            }
        }

        if outgoing.entries == 0 {
            return None;
        }
        let settled_below = self.lanes.iter().filter(|lane| lane.has_entries()).map(|lane| lane.numbered_from).min()?;
        Some(ProduceBatch { settled_below, packed_records: outgoing.packed.into(), ..outgoing.batch })
    }

    /// Adds a round of the lane to `outgoing`. Returns `false` if not even its first entry fits.
    fn start_round(&mut self, index: usize, outgoing: &mut Outgoing, now: Monotonic) -> bool {
        let first_number = self.next_number;
        let is_resend = !self.lanes[index].resends.is_empty();
        if !self.lanes[index].has_entries() {
            self.lanes[index].numbered_from = first_number;
        }

        // A record takes 200 bytes here, so a growing list would copy more than small records' data.
        let expected = self.lanes[index].waiting.len().min(self.credits.entries as usize).min(BATCH_ENTRIES_MAX);
        let mut records = Vec::with_capacity(expected);
        let mut entries = Vec::with_capacity(if self.config.aggregate { 0 } else { expected });
        if outgoing.entries == 0 {
            let waiting: usize = self.lanes.iter().map(|lane| lane.waiting_bytes).sum();
            outgoing.packed.reserve(waiting.min(usize::try_from(self.credits.bytes).unwrap_or(0)));
        }
        let mut keys = RoundKeys::new();
        while self.credits.entries > 0 && outgoing.entries < BATCH_ENTRIES_MAX {
            let start = records.len();
            if is_resend {
                self.take_resend(index, now, &mut records);
            } else {
                self.take_waiting(index, &mut keys, &mut records);
            }
            let entry = &mut records[start..];
            if entry.is_empty() {
                break;
            }
            self.send_entry(entry, outgoing);
            entries.push(Entry { count: entry.len(), outcome: None });
        }
        if entries.is_empty() {
            return false;
        }

        let outcomes_missing = entries.len();
        let round = Round { first_number, records, entries, outcomes_missing, sent_at: now };
        self.lanes[index].rounds.push_back(round);
        self.rounds.insert(first_number, self.lanes[index].start);
        true
    }

    /// Appends the lane's next resend to `records`, if the credits cover it and it is not too late.
    fn take_resend(&mut self, index: usize, now: Monotonic, records: &mut Vec<Pending<T>>) {
        let entry = self.lanes[index]
            .resends
            .pop_front_if(|entry| self.credits.cover(entry) && now < entry[0].resends_end_at(self.config.retry));
        records.extend(entry.into_iter().flatten());
    }

    /// Appends the waiting records that form the lane's next entry to `records`, and adds their keys to `keys`.
    fn take_waiting(&mut self, index: usize, keys: &mut RoundKeys, records: &mut Vec<Pending<T>>) {
        let count = self.entry_length(&self.lanes[index].waiting, keys);
        let start = records.len();
        let lane = &mut self.lanes[index];
        records.extend(std::iter::from_fn(|| lane.pop()).take(count));
        if self.config.aggregate && !lane.waiting.is_empty() {
            keys.extend(records[start..].iter().flat_map(Pending::keys).map(|key| (key, count > 1)));
        }
    }

    /// Packs `records` into one entry of `outgoing`, and pays its credits. Its first record keeps the entry's identity.
    fn send_entry(&mut self, records: &mut [Pending<T>], outgoing: &mut Outgoing) {
        let mut aggregate = None;
        if records.len() > 1 {
            aggregate = Some(aggregation::encode(records.iter().map(|pending| &pending.record)));
            let hash_keys = HashKeyRange::spanning(records.iter().map(|pending| pending.hash))
                .map(|span| proto::HashKeyRange { start: span.start().to_string(), end: span.end().to_string() });
            self.spans.push(ProduceSpan { number: self.next_number, hash_keys });
        }

        let Pending { record, identity, .. } = &mut records[0];
        let data = aggregate.as_ref().unwrap_or(&record.data);
        self.credits.entries -= 1;
        self.credits.bytes -= (record.partition_key.len() + data.len()) as i64;

        let identity = identity.get_or_insert(Identity { writer: None, number: self.next_number });
        outgoing.push(self.next_number, identity, record, data);
        self.next_number += 1;
    }

    /// How many of the waiting records form the next entry. 0 ends the round.
    fn entry_length(&self, waiting: &VecDeque<Pending<T>>, keys: &RoundKeys) -> usize {
        let Some(first) = waiting.front() else { return 0 };
        if self.config.aggregate && self.knows_shards {
            let count = self.aggregate_length(waiting, keys);
            if count > 1 {
                return count;
            }

            let is_small = first.can_aggregate() && first.record.bytes() < self.config.max_aggregate_bytes / 2;
            match follows_aggregate(first, keys) {
                // The server could not keep it behind the aggregate, whose keys it cannot see.
                Some(true) => return 0,
                // It waits for the next round, where it can be aggregated.
                Some(false) if is_small => return 0,
                _ => {}
            }
        }
        usize::from(self.credits.cover(std::slice::from_ref(first)))
    }

    /// How many of the waiting records fit into one aggregate, which shares no key with the rest of the round.
    fn aggregate_length(&self, waiting: &VecDeque<Pending<T>>, keys: &RoundKeys) -> usize {
        let credit = usize::try_from(self.credits.bytes).unwrap_or(0);
        let bytes_max = self.config.max_aggregate_bytes.min(credit);
        let mut bytes = ENVELOPE_BYTES;
        let fits = |pending: &&Pending<T>| {
            bytes += part_bytes(&pending.record);
            bytes <= bytes_max && pending.can_aggregate() && follows_aggregate(pending, keys).is_none()
        };
        waiting.iter().take_while(fits).count()
    }
}

/// Whether an earlier entry with one of the record's keys is an aggregate. `None` if the round has no such entry.
fn follows_aggregate<T>(pending: &Pending<T>, keys: &RoundKeys) -> Option<bool> {
    // The usual case needs no hash of the partition key.
    if keys.is_empty() {
        return None;
    }
    pending.keys().filter_map(|key| keys.get(&key)).max().copied()
}
