//! Decides what a producer sends, so that no record overtakes an earlier one with the same key. It does no I/O.
//!
//! An *entry* is what the server stores as one record: a single record, or an aggregate. The hash key space is divided
//! into *lanes*, one per shard if records are aggregated. A lane sends its entries in *rounds*, and has at most one in
//! flight. A *batch* is one message, with the new rounds of several lanes.
//!
//! When all outcomes of a round are known, its unacknowledged entries are sent again, before any other record of the
//! lane. They may have been written, so they keep their records and their identity.
//!
//! Within a round, the server orders the entries of one partition key and blocks those behind a failure. It cannot see
//! the keys inside an aggregate, so a key that is in an aggregate is in no other entry of the round.
//!
//! An aggregate counts only if its shard covers all its keys (see `aggregation`). If that shard is unknown, the round
//! waits for a new list of shards. The lanes follow the new list once no entry is unfinished.

mod outcomes;

use super::failures::Failure;
use super::lane::{Entry, Lane, Outcome, Pending, Round};
use super::progress::ShardProgress;
use super::{ProducerConfig, ProducerMetrics, Retry, Stored, UserRecord, Writer};
use crate::aggregation::{self, ENVELOPE_BYTES, part_bytes};
use crate::proto::{self, ProduceBatch, ProduceRecord, ProduceWriter, PutEntry};
use crate::streams::hash_key_range;
use crate::{Error, ErrorKind};
use anabranch_types::limits::RECORD_BYTES_DEFAULT;
use anabranch_types::{HashKey, HashKeyRange, Monotonic, WriterId};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

/// The server's limit for one batch.
const BATCH_ENTRIES_MAX: usize = 5_000;
/// The lanes without aggregation. Several lanes keep a slow shard from delaying all keys.
const PLAIN_LANES: u128 = 16;

/// The keys that a round has so far, and whether each is in an aggregate.
type RoundKeys = HashMap<HashKey, bool>;

/// The first hash key of each lane without aggregation.
pub(super) fn plain_lanes() -> impl Iterator<Item = HashKey> {
    (0..PLAIN_LANES).map(|at| HashKey(u128::MAX / PLAIN_LANES * at))
}

/// The writer and number by which the server recognises a resent entry.
pub(super) struct Identity {
    /// `None` for the producer's own writer.
    pub writer: Option<Writer>,
    pub number: u64,
}

/// A batch that is being filled.
struct Outgoing {
    batch: ProduceBatch,
    /// The index of each of the batch's writers.
    writers: HashMap<u128, u32>,
}

impl Outgoing {
    fn push(&mut self, number: u64, identity: &Identity, entry: PutEntry) {
        let writer_index = identity.writer.as_ref().map(|writer| {
            *self.writers.entry(writer.id()).or_insert_with(|| {
                let writer_id = writer.id().to_be_bytes().to_vec().into();
                self.batch.writers.push(ProduceWriter { writer_id, settled_below: writer.settled_below() });
                self.batch.writers.len() as u32 - 1
            })
        });
        let writer_number = Some(identity.number).filter(|own| *own != number);
        self.batch.records.push(ProduceRecord { number, entry: Some(entry), writer_number, writer_index });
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
    /// The first hash keys of the next lanes. Only resends start while this is set.
    next_lanes: Option<BTreeSet<HashKey>>,
    /// The range of each listed shard.
    shards: HashMap<String, HashKeyRange>,
    /// The lane of each round in flight, by the round's first number.
    rounds: BTreeMap<u64, usize>,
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
    /// When any lane last stored a record.
    stored_at: Monotonic,
    progress: ShardProgress,
    pub results: Vec<(T, Result<Stored, Error>)>,
    /// The errors among `results`.
    pub failures: Vec<Failure>,
    pub metrics: ProducerMetrics,
}

impl<T> Batcher<T> {
    pub fn new(mut config: ProducerConfig) -> Self {
        config.max_aggregate_bytes = config.max_aggregate_bytes.min(RECORD_BYTES_DEFAULT as usize);
        let lanes = if config.aggregate { 1 } else { usize::MAX };
        Batcher {
            config,
            lanes: plain_lanes().take(lanes).map(Lane::new).collect(),
            next_lanes: None,
            shards: HashMap::new(),
            rounds: BTreeMap::new(),
            credits: Credits::default(),
            cursor: 0,
            is_starved: false,
            next_id: 0,
            next_number: 1,
            flush_before: 0,
            stored_at: Monotonic::ZERO,
            progress: ShardProgress::default(),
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

    fn enqueue(&mut self, pending: Pending<T>) {
        let index = self.lanes.partition_point(|lane| lane.start <= pending.hash) - 1;
        self.lanes[index].waiting_bytes += part_bytes(&pending.record);
        self.lanes[index].waiting.push_back(pending);
    }

    /// Makes all current records due. Returns the mark for [`Self::is_flushed`].
    pub fn flush(&mut self) -> u64 {
        self.flush_before = self.next_id;
        self.next_id
    }

    pub fn is_flushed(&self, mark: u64) -> bool {
        self.lanes.iter().all(|lane| {
            let in_flight = lane.round.as_ref().and_then(|round| round.records.first());
            [in_flight, lane.first(), lane.waiting.front()].into_iter().flatten().all(|pending| pending.id >= mark)
        })
    }

    /// Whether nothing can be aggregated yet, or a round waits for the range of an unknown shard.
    pub fn needs_shards(&self) -> bool {
        let is_unresolved =
            |lane: &usize| self.lanes[*lane].round.as_ref().is_some_and(|round| round.completed_at.is_some());
        self.config.aggregate && (self.shards.is_empty() || self.rounds.values().any(is_unresolved))
    }

    /// Another stream of the same name has other ranges under the same shard IDs.
    pub fn forget_shards(&mut self, now: Monotonic) {
        self.advance(now);
        self.shards.clear();
    }

    pub fn set_shards(&mut self, shards: Vec<proto::Shard>) {
        self.shards.clear();
        let mut starts = BTreeSet::from([HashKey::MIN]);
        for shard in shards {
            let range = hash_key_range(shard.hash_key_range.as_ref());
            if shard.ending_sequence_number.is_none() {
                starts.insert(range.start());
                starts.extend(range.end().0.checked_add(1).map(HashKey));
            }
            self.shards.insert(shard.shard_id, range);
        }
        self.next_lanes = (!starts.iter().eq(self.lanes.iter().map(|lane| &lane.start))).then_some(starts);
    }

    /// The bytes in flight, or `None` if the call owes no response. A new call owes its first credits, which gives 0.
    pub fn unanswered_bytes(&self) -> Option<usize> {
        let Credits { bytes, bytes_max, .. } = self.credits;
        (bytes_max == 0 || !self.rounds.is_empty()).then(|| usize::try_from(bytes_max - bytes).unwrap_or(0))
    }

    /// Later rounds go to a new call, which grants its own credits. Returns the mark for [`Self::awaits_before`].
    pub fn switch_call(&mut self) -> u64 {
        self.credits = Credits::default();
        self.next_number
    }

    /// Whether an entry that was sent before `mark` has no outcome.
    pub fn awaits_before(&self, mark: u64) -> bool {
        let mut rounds = self.lanes.iter().filter_map(|lane| lane.round.as_ref());
        rounds.any(|round| round.first_number < mark && round.outcomes_missing > 0)
    }

    /// The Produce call has ended or could not start. Entries without an outcome may have been written.
    pub fn disconnect(&mut self, error: &Error) {
        self.credits = Credits::default();
        for round in self.lanes.iter_mut().filter_map(|lane| lane.round.as_mut()) {
            for entry in &mut round.entries {
                entry.outcome.get_or_insert_with(|| Outcome::Unknown(error.clone()));
            }
            round.outcomes_missing = 0;
        }
    }

    /// Fails the records that are not in flight, and the aggregates whose shard is unknown.
    pub fn fail_waiting(&mut self, error: &Error, now: Monotonic) {
        for index in 0..self.lanes.len() {
            if self.lanes[index].round.as_ref().is_some_and(|round| round.completed_at.is_some()) {
                self.settle(index, error, now);
            }
            while let Some(records) = self.lanes[index].pop_first() {
                records.into_iter().for_each(|pending| self.finish(pending, Err(error.clone())));
            }
        }
    }

    /// Settles complete rounds, expires records and changes the lanes. Call it after every event.
    pub fn advance(&mut self, now: Monotonic) {
        self.progress.advance(now);
        for index in 0..self.lanes.len() {
            self.settle_if_complete(index, now);
            self.fail_expired(index, now);
        }
        self.switch_lanes();
    }

    fn fail_expired(&mut self, index: usize, now: Monotonic) {
        while self.lanes[index].round.is_none() && self.has_expired(index, now) {
            let Some(records) = self.lanes[index].pop_first() else { break };
            records.into_iter().for_each(|pending| self.finish(pending, Err(self.timed_out())));
        }
    }

    /// Moves the waiting records to the next lanes. It waits until no entry is unfinished, because a record in a new
    /// lane could overtake one that an old lane sends again.
    fn switch_lanes(&mut self) {
        let Some(starts) = self.next_lanes.take_if(|_| !self.lanes.iter().any(Lane::has_entries)) else { return };
        let old = std::mem::replace(&mut self.lanes, starts.into_iter().map(Lane::new).collect());
        self.cursor = 0;

        let mut waiting: Vec<_> = old.into_iter().flat_map(|lane| lane.waiting).collect();
        waiting.sort_by_key(|pending| pending.id);
        waiting.into_iter().for_each(|pending| self.enqueue(pending));
    }

    fn finish(&mut self, pending: Pending<T>, result: Result<Stored, Error>) {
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

    fn has_expired(&self, index: usize, now: Monotonic) -> bool {
        self.expires_at(&self.lanes[index]).is_some_and(|at| at <= now)
    }

    /// When the lane's oldest record times out. It never does while the server owes its outcome.
    fn expires_at(&self, lane: &Lane<T>) -> Option<Monotonic> {
        let Retry::For(limit) = self.config.retry else { return None };
        if let Some(round) = &lane.round {
            return Some(round.completed_at?.plus(limit));
        }

        let first = lane.first()?;
        let since = match first.failing_since {
            Some(since) => {
                let shard_stored_at = lane.throttled_by.as_ref().and_then(|shard| self.progress.stored_at(shard));
                since.max(lane.stored_at).max(shard_stored_at.unwrap_or(since))
            }
            // A record that has not failed may be waiting for the credits of a slow round.
            None if !self.rounds.is_empty() => return None,
            None => first.put_at.plus(self.config.max_buffer_time).max(self.stored_at),
        };
        Some(since.plus(limit).min(first.resends_end_at(self.config.retry)))
    }

    /// When the lane may start its next round, if its records wait for `buffer_time`.
    fn due_at(&self, lane: &Lane<T>, buffer_time: Duration) -> Option<Monotonic> {
        let first = lane.first().filter(|_| lane.round.is_none())?;
        if !lane.resends.is_empty() {
            return Some(lane.paused_until);
        }
        if self.next_lanes.is_some() {
            return None;
        }
        let is_urgent = first.id < self.flush_before || lane.waiting_bytes >= self.config.max_aggregate_bytes;
        let filled_at = if is_urgent { Monotonic::ZERO } else { first.put_at.plus(buffer_time) };
        Some(filled_at.max(lane.paused_until))
    }

    /// Whether the lane is due because its buffer time is over, and not because it is full, flushed or resending.
    fn has_waited_out(&self, lane: &Lane<T>, now: Monotonic) -> bool {
        let is_due = |buffer_time| self.due_at(lane, buffer_time).is_some_and(|at| at <= now);
        is_due(self.config.max_buffer_time) && !is_due(Duration::MAX)
    }

    fn may_send(&self) -> bool {
        self.credits.entries > 0 && !(self.config.aggregate && self.shards.is_empty())
    }

    /// The next time at which [`Self::advance`] or [`Self::take`] has work without another event.
    pub fn wakes_at(&self) -> Option<Monotonic> {
        let may_send = self.may_send() && !self.is_starved;
        let times = |lane| [self.expires_at(lane), self.due_at(lane, self.config.max_buffer_time).filter(|_| may_send)];
        self.lanes.iter().flat_map(times).flatten().min()
    }

    /// Starts a round in every lane that is due, as far as the credits allow.
    pub fn take(&mut self, now: Monotonic) -> Option<ProduceBatch> {
        let batch = ProduceBatch { batch: self.next_number, ..ProduceBatch::default() };
        let mut outgoing = Outgoing { batch, writers: HashMap::new() };
        self.is_starved = false;

        // With a timer for each lane, a steady trickle would leave in many small batches, and each costs a log entry.
        let leave_together = self.lanes.iter().any(|lane| self.has_waited_out(lane, now));
        let buffer_time = if leave_together { Duration::ZERO } else { self.config.max_buffer_time };
        for index in (self.cursor..self.lanes.len()).chain(0..self.cursor) {
            if self.due_at(&self.lanes[index], buffer_time).is_none_or(|at| at > now) {
                continue;
            }
            if !self.may_send() || !self.start_round(index, &mut outgoing, now) {
                // This lane goes first next time, so that the others cannot take all the credits. If the batch has
                // records, it may only be full, and the caller takes another one.
                self.cursor = index;
                self.is_starved = outgoing.batch.records.is_empty();
                break;
            }
        }

        if outgoing.batch.records.is_empty() {
            return None;
        }
        let settled_below = self.lanes.iter().filter(|lane| lane.has_entries()).map(|lane| lane.numbered_from).min()?;
        Some(ProduceBatch { settled_below, ..outgoing.batch })
    }

    /// Adds a round of the lane to `outgoing`. Returns `false` if not even its first entry fits.
    fn start_round(&mut self, index: usize, outgoing: &mut Outgoing, now: Monotonic) -> bool {
        let first_number = self.next_number;
        let is_resend = !self.lanes[index].resends.is_empty();
        if !is_resend {
            self.lanes[index].numbered_from = first_number;
        }

        // A record takes 200 bytes here, so a growing list would copy more than small records' data.
        let expected = self.lanes[index].waiting.len().min(self.credits.entries as usize).min(BATCH_ENTRIES_MAX);
        let mut records = Vec::with_capacity(expected);
        let mut entries = Vec::new();
        let mut keys = RoundKeys::new();
        while self.credits.entries > 0 && outgoing.batch.records.len() < BATCH_ENTRIES_MAX {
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
        let round = Round { first_number, records, entries, outcomes_missing, sent_at: now, completed_at: None };
        self.lanes[index].round = Some(round);
        self.rounds.insert(first_number, index);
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
        let UserRecord { partition_key, explicit_hash_key, mut data } = records[0].record.clone();
        if records.len() > 1 {
            data = aggregation::encode(records.iter().map(|pending| &pending.record));
        }
        self.credits.entries -= 1;
        self.credits.bytes -= (partition_key.len() + data.len()) as i64;

        let entry = PutEntry { partition_key, explicit_hash_key: explicit_hash_key.map(|key| key.to_string()), data };
        let identity = records[0].identity.get_or_insert(Identity { writer: None, number: self.next_number });
        outgoing.push(self.next_number, identity, entry);
        self.next_number += 1;
    }

    /// How many of the waiting records form the next entry. 0 ends the round.
    fn entry_length(&self, waiting: &VecDeque<Pending<T>>, keys: &RoundKeys) -> usize {
        let Some(first) = waiting.front() else { return 0 };
        if self.config.aggregate {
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
