//! Schedules writes so that no record overtakes an earlier one with the same partition key.
//!
//! The sequencer is pure. The caller passes `now`, performs each call and reports its outcome.
//!
//! Each key has a queue. The hash key space is divided into lanes, one per shard. A lane is in at most one backend
//! call at a time, and records that arrive meanwhile go in its next call. Lanes that are ready together share a call,
//! which is much cheaper than one call each. A lane whose last call was slow goes alone until a call is fast again, so
//! a slow shard delays only its own lane.
//!
//! A key is in at most one call, and all its records in that call have the same hash key. A shard accepts the records
//! of a call in order and throttles only a suffix of them (see `PutRecords` in the service trait). A call therefore
//! never writes a key's later record after rejecting an earlier one.
//!
//! A transient error is retried until the record's deadline. Any other failure blocks the key: its later records fail
//! too, until the client acknowledges the failure.

use crate::errors::CallError;
use anabranch_api::{ApiError, ErrorCode, PutEntry, PutRecordOutput, PutResult};
use anabranch_types::{HashKey, RecordId};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// The data and key bytes of one call, unless its first record is larger. Large calls use the disks efficiently, but
/// even larger ones would add latency.
const CALL_BYTES_MAX: u64 = 4 << 20;
/// The records of one call. At a typical 1 KiB each, this matches the byte limit.
const CALL_RECORDS_MAX: usize = 4_000;
/// A call this long counts as slow. It is several times the latency of a busy node, and less than a leader election.
const SLOW_AFTER: Duration = Duration::from_millis(500);
/// The pause before a retry, if the error has no hint.
const PAUSE: Duration = Duration::from_millis(100);

/// The hash of a partition key. A failed record's key is kept until the client acknowledges the failure, and keys can
/// be long. Keys that collide are ordered, and blocked, together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct OrderKey(u64);

impl OrderKey {
    /// Hashes a partition key, which need not be valid.
    pub fn of(partition_key: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        partition_key.hash(&mut hasher);
        OrderKey(hasher.finish())
    }
}

/// A record without a result yet.
#[derive(Debug, Clone)]
pub(super) struct QueuedRecord {
    /// The client's number for the record.
    pub number: u64,
    pub batch: u64,
    pub key: OrderKey,
    /// The record with its hash key, or the reason that it can never be written.
    pub entry: Result<PutEntry, CallError>,
    /// When retries stop, on the monotonic clock.
    pub deadline: Duration,
    /// Set on all records of a call that has a writer.
    pub id: Option<RecordId>,
    last_error: Option<ApiError>,
}

impl QueuedRecord {
    pub fn new(number: u64, batch: u64, key: OrderKey, entry: Result<PutEntry, CallError>, deadline: Duration) -> Self {
        // Hash here, so that the backend need not hash again.
        let entry = entry.map(|entry| {
            let hash_key = entry.explicit_hash_key.unwrap_or_else(|| entry.partition_key.hash_key());
            PutEntry { explicit_hash_key: Some(hash_key), ..entry }
        });
        QueuedRecord { number, batch, key, entry, deadline, id: None, last_error: None }
    }

    /// Marks the record as unwritable.
    pub fn reject(&mut self, error: CallError) {
        self.entry = Err(error);
    }

    /// `None` for an unwritable record.
    fn hash_key(&self) -> Option<HashKey> {
        self.entry.as_ref().ok().and_then(|entry| entry.explicit_hash_key)
    }

    fn bytes(&self) -> u64 {
        self.entry.as_ref().map_or(0, |entry| (entry.data.len() + entry.partition_key.as_str().len()) as u64)
    }
}

/// The records of one backend call.
#[derive(Debug)]
pub(super) struct Call {
    /// In write order.
    pub records: Vec<QueuedRecord>,
    lanes: Vec<usize>,
    begun: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordResult {
    /// The client's number for the record.
    pub number: u64,
    pub batch: u64,
    pub outcome: Outcome,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The record is durable.
    Stored(PutRecordOutput),
    /// It was not written, or the outcome is unknown. Its key is blocked until the client acknowledges this.
    Failed(CallError),
    /// It was not written, because the given earlier record with the same key failed.
    Blocked(u64),
}

/// The client acknowledged a record that has no open failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("record {0} has not failed, or is already acknowledged")]
pub(super) struct NoSuchFailure(pub u64);

/// The records of one stream.
pub(super) struct Sequencer {
    /// The keys with pending records or open failures.
    keys: HashMap<OrderKey, Key>,
    lanes: Vec<Lane>,
    /// The key of each unacknowledged failure, by record number.
    failures: HashMap<u64, OrderKey>,
    finished: VecDeque<RecordResult>,
    /// The number of records without a result.
    pending: usize,
}

/// The state of a key. A blocked key has no waiting or in-flight records.
struct Key {
    lane: usize,
    waiting: VecDeque<QueuedRecord>,
    in_flight: bool,
    /// Its unacknowledged failures.
    blocked_by: BTreeSet<u64>,
}

#[derive(Default)]
struct Lane {
    /// The keys with sendable records. Each appears once, and never while it is in flight.
    ready: VecDeque<OrderKey>,
    in_flight: bool,
    /// Its last call was slow, possibly because of this lane's shard.
    is_slow: bool,
    /// No call before this time.
    paused_until: Duration,
}

impl Sequencer {
    /// Creates a sequencer with at least one lane.
    pub fn new(lanes: usize) -> Self {
        Sequencer {
            keys: HashMap::new(),
            lanes: (0..lanes.max(1)).map(|_| Lane::default()).collect(),
            failures: HashMap::new(),
            finished: VecDeque::new(),
            pending: 0,
        }
    }

    /// Enqueues a record after all earlier ones.
    pub fn push(&mut self, record: QueuedRecord) {
        self.pending += 1;
        let lane = self.lane_of(record.hash_key().unwrap_or(HashKey::MIN));
        let name = record.key;
        let fresh = || Key { lane, waiting: VecDeque::new(), in_flight: false, blocked_by: BTreeSet::new() };
        let key = self.keys.entry(name).or_insert_with(fresh);
        if let Some(first) = key.blocked_by.first() {
            let outcome = Outcome::Blocked(*first);
            return self.push_result(record.number, record.batch, outcome);
        }
        key.waiting.push_back(record);
        if key.waiting.len() == 1 && !key.in_flight {
            self.advance(name);
        }
    }

    /// Acknowledges a failure. Once a key has none left, its new records are written again.
    ///
    /// # Errors
    /// [`NoSuchFailure`]. Nothing changes.
    pub fn acknowledge(&mut self, number: u64) -> Result<(), NoSuchFailure> {
        let name = self.failures.remove(&number).ok_or(NoSuchFailure(number))?;
        let key = self.keys.get_mut(&name).expect("a key stays while a failure blocks it");
        key.blocked_by.remove(&number);
        self.advance(name);
        Ok(())
    }

    /// The number of unacknowledged failures.
    pub fn failures(&self) -> usize {
        self.failures.len()
    }

    /// Returns the next call, if any lane is ready.
    pub fn take(&mut self, now: Duration) -> Option<Call> {
        let mut call = Call { records: Vec::new(), lanes: Vec::new(), begun: now };
        let mut bytes = 0;
        for lane in 0..self.lanes.len() {
            let state = &self.lanes[lane];
            let goes_alone = state.is_slow && !call.records.is_empty();
            if state.in_flight || now < state.paused_until || goes_alone {
                continue;
            }
            let before = call.records.len();
            self.fill(lane, &mut call.records, &mut bytes, now);
            if call.records.len() > before {
                self.lanes[lane].in_flight = true;
                call.lanes.push(lane);
                if self.lanes[lane].is_slow {
                    break;
                }
            }
        }
        (!call.records.is_empty()).then_some(call)
    }

    /// Adds a lane's sendable records until the call is full.
    fn fill(&mut self, lane: usize, records: &mut Vec<QueuedRecord>, bytes: &mut u64, now: Duration) {
        while let Some(name) = self.lanes[lane].ready.pop_front() {
            let key = self.keys.get_mut(&name).expect("a key that is ready has records");
            if key.waiting.front().is_some_and(|first| first.deadline <= now) {
                let late = key.waiting.pop_front().expect("the queue is not empty");
                let error = late.last_error.clone().unwrap_or_else(timed_out);
                self.fail(late, error.into());
                self.advance(name);
                continue;
            }
            let routes = key.waiting.front().and_then(QueuedRecord::hash_key);
            let before = records.len();
            while let Some(next) = key.waiting.front() {
                let full = records.len() >= CALL_RECORDS_MAX || *bytes + next.bytes() > CALL_BYTES_MAX;
                if next.hash_key() != routes || (full && !records.is_empty()) {
                    break;
                }
                *bytes += next.bytes();
                records.extend(key.waiting.pop_front());
            }
            key.in_flight = records.len() > before;
            if !key.in_flight {
                self.lanes[lane].ready.push_front(name);
                break;
            }
        }
    }

    /// Applies the outcome of a call: one result per record, or one error for all.
    pub fn settle(&mut self, call: Call, outcome: Result<Vec<PutResult>, ApiError>, now: Duration) {
        for lane in call.lanes {
            self.lanes[lane].in_flight = false;
            self.lanes[lane].is_slow = now >= call.begun + SLOW_AFTER;
        }
        let results = outcome.unwrap_or_else(|error| vec![Err(error); call.records.len()]);
        assert_eq!(results.len(), call.records.len(), "the backend returns one result per record");
        let mut outcomes = call.records.into_iter().zip(results).peekable();
        while let Some((first, result)) = outcomes.next() {
            let name = first.key;
            let mut run = vec![(first, result)];
            while let Some(next) = outcomes.next_if(|(record, _)| record.key == name) {
                run.push(next);
            }
            self.settle_key(name, run, now);
        }
    }

    /// Applies the results of one key's records in a call.
    fn settle_key(&mut self, name: OrderKey, run: Vec<(QueuedRecord, PutResult)>, now: Duration) {
        let lane = self.keys.get(&name).expect("a key stays while it is in flight").lane;
        let mut again = VecDeque::new();
        let mut failed = None;
        for (mut record, result) in run {
            match result {
                Ok(stored) => self.push_result(record.number, record.batch, Outcome::Stored(stored)),
                Err(error) => match pause(&error).filter(|pause| failed.is_none() && now + *pause < record.deadline) {
                    Some(pause) => {
                        let lane = &mut self.lanes[lane];
                        lane.paused_until = lane.paused_until.max(now + pause);
                        record.last_error = Some(error);
                        again.push_back(record);
                    }
                    // Certainly not written, and behind a failure. `advance` reports it as blocked.
                    None if failed.is_some() && pause(&error).is_some() => again.push_back(record),
                    None => {
                        failed.get_or_insert(record.number);
                        self.fail(record, error.into());
                    }
                },
            }
        }
        let key = self.keys.get_mut(&name).expect("a key stays while it is in flight");
        key.in_flight = false;
        while let Some(record) = again.pop_back() {
            key.waiting.push_front(record);
        }
        self.advance(name);
    }

    /// Advances a key that is not in flight. Blocked and unwritable records get their results, a key with a writable
    /// record becomes ready, and an empty key is removed.
    fn advance(&mut self, name: OrderKey) {
        loop {
            let key = self.keys.get_mut(&name).expect("only an existing key is advanced");
            if key.in_flight {
                return;
            }
            if let Some(first) = key.blocked_by.first().copied() {
                for record in std::mem::take(&mut key.waiting) {
                    self.push_result(record.number, record.batch, Outcome::Blocked(first));
                }
                return;
            }
            match key.waiting.front().map(|front| front.entry.as_ref().err().cloned()) {
                None => {
                    self.keys.remove(&name);
                    return;
                }
                Some(None) => {
                    self.lanes[key.lane].ready.push_back(name);
                    return;
                }
                Some(Some(error)) => {
                    let record = key.waiting.pop_front().expect("the queue is not empty");
                    self.fail(record, error);
                }
            }
        }
    }

    fn fail(&mut self, record: QueuedRecord, error: CallError) {
        let key = self.keys.get_mut(&record.key).expect("a key stays while it has records");
        key.blocked_by.insert(record.number);
        self.failures.insert(record.number, record.key);
        self.push_result(record.number, record.batch, Outcome::Failed(error));
    }

    fn push_result(&mut self, number: u64, batch: u64, outcome: Outcome) {
        self.pending -= 1;
        self.finished.push_back(RecordResult { number, batch, outcome });
    }

    /// Takes the next result for the client.
    pub fn next_result(&mut self) -> Option<RecordResult> {
        self.finished.pop_front()
    }

    /// Whether any results wait for the client.
    pub fn has_results(&self) -> bool {
        !self.finished.is_empty()
    }

    /// Whether every record has a result.
    pub fn is_idle(&self) -> bool {
        self.pending == 0
    }

    /// The earliest time at which a lane with ready keys may send.
    pub fn wakes_at(&self) -> Option<Duration> {
        let waiting = self.lanes.iter().filter(|lane| !lane.in_flight && !lane.ready.is_empty());
        waiting.map(|lane| lane.paused_until).min()
    }

    /// Lanes divide the hash key space as the shards of a new stream do.
    fn lane_of(&self, hash_key: HashKey) -> usize {
        let high = hash_key.0 >> 64;
        ((high * self.lanes.len() as u128) >> 64) as usize
    }
}

/// The pause before retrying a transient error. `None` for any other error.
fn pause(error: &ApiError) -> Option<Duration> {
    match error.code {
        ErrorCode::KmsThrottling | ErrorCode::ProvisionedThroughputExceeded | ErrorCode::ServiceUnavailable => {
            Some(error.retry_after.unwrap_or(PAUSE))
        }
        ErrorCode::AccessDenied
        | ErrorCode::CorruptRecords
        | ErrorCode::ExpiredIterator
        | ErrorCode::ExpiredNextToken
        | ErrorCode::ExpiredToken
        | ErrorCode::InternalFailure
        | ErrorCode::IncompleteSignature
        | ErrorCode::InvalidArgument
        | ErrorCode::InvalidSignature
        | ErrorCode::KmsAccessDenied
        | ErrorCode::KmsDisabled
        | ErrorCode::KmsInvalidState
        | ErrorCode::KmsNotFound
        | ErrorCode::KmsOptInRequired
        | ErrorCode::LeaseLost
        | ErrorCode::LimitExceeded
        | ErrorCode::MissingAuthenticationToken
        | ErrorCode::NumberSettled
        | ErrorCode::RequestEntityTooLarge
        | ErrorCode::ResourceInUse
        | ErrorCode::ResourceNotFound
        | ErrorCode::Serialization
        | ErrorCode::UnrecognizedClient
        | ErrorCode::UnknownOperation
        | ErrorCode::Validation => None,
    }
}

fn timed_out() -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, "The record timed out before its first attempt.")
}
