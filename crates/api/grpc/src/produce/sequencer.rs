//! Schedules writes so that no record overtakes an earlier one with the same partition key.
//!
//! The sequencer is pure. The caller passes `now`, performs each call and reports its outcome.
//!
//! Each shard has a queue, and each replication group has a lane with the queues of its shards. A lane has at most one
//! call in flight, and records that arrive meanwhile go in its next call. Lanes never wait for each other, except that
//! the children of a reshard wait for the calls to their parents.
//!
//! A shard accepts the records of a call in order and throttles only a suffix of them (see `PutRecords` in the service
//! trait). Those return to the front of their queue, which pauses while the lane continues. The order of a queue is
//! therefore the order of its keys. `keys.rs` handles the exceptions.
//!
//! A transient error is retried until the record's deadline. Any other failure blocks the key: its later records fail
//! too, until the client acknowledges the failure.

use super::keys::{Keys, NoSuchFailure};
use super::record::{Outcome, QueuedRecord, RecordResult};
use anabranch_service::{ApiError, ErrorCode, PutResult, Route, Routes};
use anabranch_types::{GroupId, HashKey, HashKeyRange, Monotonic};
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The data and key bytes of one call, unless its first record is larger. Large calls use the disks efficiently, but
/// even larger ones would add latency.
const CALL_BYTES_MAX: u64 = 4 << 20;
/// The records of one call. At a typical 1 KiB each, this matches the byte limit.
const CALL_RECORDS_MAX: usize = 4_000;
/// The most records that a queue sends after a rejection. The number doubles with each call. Otherwise a throttled shard
/// would fill its lane's calls with records that are rejected again.
const RETRY_RECORDS_MAX: usize = 64;
/// The pause before a retry, if the error has no hint.
const PAUSE: Duration = Duration::from_millis(100);
/// The route of all records while the stream's shards are unknown.
const ONLY_ROUTE: Route = Route { group: GroupId(0), range: HashKeyRange::FULL };

/// The records of one stream.
#[derive(Default)]
pub(super) struct Sequencer {
    routes: Option<Arc<dyn Routes>>,
    lanes: BTreeMap<GroupId, Lane>,
    /// The calls in flight that began under earlier routes, each with its lane's `ranges`.
    outdated: Vec<(GroupId, Vec<HashKeyRange>)>,
    keys: Keys,
}

#[derive(Default)]
struct Lane {
    /// The queues that have records, by their first hash key.
    queues: BTreeMap<HashKey, Queue>,
    /// The records of the call in flight, in write order.
    call: Vec<QueuedRecord>,
    /// The ranges of that call's queues, in order.
    ranges: Vec<HashKeyRange>,
    /// Where the next call begins after a full one, so that the queues take turns.
    first: Option<HashKey>,
}

struct Queue {
    range: HashKeyRange,
    records: VecDeque<QueuedRecord>,
    /// The most records in its next call.
    records_max: usize,
    /// No call before this time.
    paused_until: Monotonic,
    last_error: Option<ApiError>,
}

/// A queue's records in one call.
#[derive(Default)]
struct Tally {
    sent: usize,
    stored: usize,
}

impl Tally {
    /// The size of the queue's next call, after a rejection in this one.
    ///
    /// A shard at its limit accepts about as much again. More would be rejected many times, and each time counts as
    /// demand, so ordinary keys would pass for hot ones.
    fn retry_records(&self) -> usize {
        let expected = if self.stored == 0 { self.sent } else { self.stored + 1 };
        expected.min(RETRY_RECORDS_MAX)
    }
}

impl Sequencer {
    /// Follows the stream's current shards.
    pub fn set_routes(&mut self, routes: Arc<dyn Routes>) {
        if self.routes.as_ref().is_some_and(|known| known.version() == routes.version()) {
            return;
        }
        self.routes = Some(routes);
        let mut waiting = Vec::new();
        for (group, lane) in &mut self.lanes {
            waiting.extend(std::mem::take(&mut lane.queues).into_values().flat_map(|queue| queue.records));
            if !lane.ranges.is_empty() {
                self.outdated.push((*group, std::mem::take(&mut lane.ranges)));
            }
        }
        waiting.sort_unstable_by_key(|record| record.number);
        for record in waiting {
            self.queue(record.route).records.push_back(record);
        }
    }

    /// Enqueues a record after all earlier ones.
    pub fn push(&mut self, record: QueuedRecord) {
        self.keys.pending += 1;
        if !self.keys.is_tracking() {
            if record.is_regular() {
                return self.start(record);
            }
            for lane in self.lanes.values() {
                let queued = lane.queues.values().flat_map(|queue| &queue.records);
                lane.call.iter().chain(queued).for_each(|earlier| self.keys.track(earlier));
            }
        }
        self.keys.hold(record);
        self.start_held();
    }

    fn start(&mut self, record: QueuedRecord) {
        if self.keys.finish_if_blocked(&record) {
            return;
        }
        match &record.entry {
            Ok(_) => self.queue(record.route).records.push_back(record),
            Err(error) => self.keys.fail(&record, error.clone()),
        }
    }

    fn start_held(&mut self) {
        while let Some(record) = self.keys.release() {
            self.start(record);
        }
    }

    fn route(&self, key: HashKey) -> Route {
        self.routes.as_ref().map_or(ONLY_ROUTE, |routes| routes.route(key))
    }

    fn queue(&mut self, key: HashKey) -> &mut Queue {
        let Route { group, range } = self.route(key);
        self.lanes.entry(group).or_default().queues.entry(range.start()).or_insert_with(|| Queue {
            range,
            records: VecDeque::new(),
            records_max: CALL_RECORDS_MAX,
            paused_until: Monotonic::ZERO,
            last_error: None,
        })
    }

    /// Starts the call of a lane that is ready, and returns the lane. [`Sequencer::call`] has its records.
    pub fn take(&mut self, now: Monotonic) -> Option<GroupId> {
        let failures = self.keys.failures();
        let mut idle = self.lanes.iter_mut().filter(|(_, lane)| lane.call.is_empty() && !lane.queues.is_empty());
        let group = idle.find_map(|(group, lane)| lane.fill(&mut self.keys, &self.outdated, now).then_some(*group));
        self.follow_results(failures);
        group
    }

    /// The records of a lane's call. A record that gets an error here fails instead of being retried.
    pub fn call(&mut self, group: GroupId) -> &mut [QueuedRecord] {
        &mut self.lanes.get_mut(&group).expect("a lane stays once it exists").call
    }

    /// Applies the outcome of a lane's call: one result per record, or one error for all.
    pub fn settle(&mut self, group: GroupId, outcome: Result<Vec<PutResult>, ApiError>, now: Monotonic) {
        let lane = self.lanes.get_mut(&group).expect("a lane stays once it exists");
        let records = std::mem::take(&mut lane.call);
        lane.ranges.clear();
        self.outdated.retain(|(other, _)| *other != group);

        // The failure of a whole call says nothing about the limits of its shards.
        let tallies = outcome.as_ref().map(|results| self.tallies(&records, results)).unwrap_or_default();
        let results = outcome.unwrap_or_else(|error| vec![Err(error); records.len()]);
        assert_eq!(results.len(), records.len(), "the backend returns one result per record");

        let failures = self.keys.failures();
        let mut again = Vec::new();
        let mut retried_keys = HashSet::new();
        for (record, result) in records.into_iter().zip(results) {
            match result {
                Ok(stored) => self.keys.finish(&record, Outcome::Stored(stored)),
                Err(error) => match pause(&error) {
                    // A transient error proves that the record was not written.
                    Some(_) if self.keys.finish_if_blocked(&record) => {}
                    Some(pause) if now + pause < record.deadline => {
                        retried_keys.insert(record.key);
                        again.push((record, error, pause));
                    }
                    // Failing now would block the earlier record, and the client would resend that one second. An
                    // unknown outcome cannot wait, because it could then be reported as blocked, and so as not written.
                    _ if retried_keys.contains(&record.key) && error.code != ErrorCode::InternalFailure => {
                        let entry = Err(Box::new(error.clone().into()));
                        again.push((QueuedRecord { entry, ..record }, error, Duration::ZERO));
                    }
                    Some(_) | None => self.keys.fail(&record, Box::new(error.into())),
                },
            }
        }

        for (record, error, pause) in again.into_iter().rev() {
            let queue = self.queue(record.route);
            queue.paused_until = queue.paused_until.max(now + pause);
            // An outage says nothing about the shard's limit.
            let tally = tallies.get(&queue.range.start()).filter(|_| error.code != ErrorCode::ServiceUnavailable);
            queue.records_max = tally.map_or(RETRY_RECORDS_MAX, Tally::retry_records);
            queue.last_error = Some(error);
            queue.records.push_front(record);
        }
        self.follow_results(failures);
    }

    /// Counts a call's records by the first hash key of their queue. Empty if all were stored.
    fn tallies(&self, records: &[QueuedRecord], results: &[PutResult]) -> BTreeMap<HashKey, Tally> {
        let mut tallies = BTreeMap::<HashKey, Tally>::new();
        if results.iter().all(Result::is_ok) {
            return tallies;
        }

        for (record, result) in records.iter().zip(results) {
            let tally = tallies.entry(self.route(record.route).range.start()).or_default();
            tally.sent += 1;
            tally.stored += usize::from(result.is_ok());
        }
        tallies
    }

    /// Blocks the queued records behind new failures, and starts the held records whose turn has come.
    fn follow_results(&mut self, failures_before: usize) {
        if self.keys.failures() > failures_before {
            for lane in self.lanes.values_mut() {
                lane.queues.retain(|_, queue| {
                    queue.records.retain(|record| !self.keys.finish_if_blocked(record));
                    !queue.records.is_empty()
                });
            }
        }
        self.start_held();
    }

    /// Gives no pending record another attempt. The calls in flight still get their own results.
    pub fn stop_retries(&mut self) {
        let lanes = self.lanes.values_mut();
        let started =
            lanes.flat_map(|lane| lane.queues.values_mut().flat_map(|queue| &mut queue.records).chain(&mut lane.call));
        started.chain(self.keys.held_mut()).for_each(|record| record.deadline = Monotonic::ZERO);
    }

    /// Acknowledges a failure. Once a key has none left, its new records are written again.
    ///
    /// # Errors
    /// [`NoSuchFailure`]. Nothing changes.
    pub fn acknowledge(&mut self, number: u64) -> Result<(), NoSuchFailure> {
        self.keys.acknowledge(number)
    }

    /// The number of unacknowledged failures.
    pub fn failures(&self) -> usize {
        self.keys.failures()
    }

    /// Takes the next result for the client.
    pub fn next_result(&mut self) -> Option<RecordResult> {
        self.keys.results.pop_front()
    }

    /// Whether any results wait for the client.
    pub fn has_results(&self) -> bool {
        !self.keys.results.is_empty()
    }

    /// Whether every record has a result.
    pub fn is_idle(&self) -> bool {
        self.keys.pending == 0
    }

    /// The earliest time at which a lane without a call may send.
    pub fn wakes_at(&self) -> Option<Monotonic> {
        let queues = self.lanes.values().filter(|lane| lane.call.is_empty()).flat_map(|lane| lane.queues.values());
        queues.filter(|queue| !queue.overlaps(&self.outdated)).map(|queue| queue.paused_until).min()
    }
}

impl Lane {
    /// Moves sendable records into the call until it is full. Returns whether it has any.
    fn fill(&mut self, keys: &mut Keys, outdated: &[(GroupId, Vec<HashKeyRange>)], now: Monotonic) -> bool {
        let is_ready = |queue: &&mut Queue| queue.paused_until <= now && !queue.overlaps(outdated);
        let mut ready: Vec<&mut Queue> = self.queues.values_mut().filter(is_ready).collect();
        let first = self.first.take().unwrap_or(HashKey::MIN);
        let skipped = ready.partition_point(|queue| queue.range.start() < first);
        ready.rotate_left(skipped);
        let count: usize = ready.iter().map(|queue| queue.records.len().min(queue.records_max)).sum();
        self.call.reserve(count.min(CALL_RECORDS_MAX));
        let mut bytes = 0;
        for queue in ready {
            let before = self.call.len();
            let is_full = queue.send(&mut self.call, &mut bytes, keys, now);
            let has_sent = self.call.len() > before;
            self.ranges.extend(has_sent.then_some(queue.range));
            if is_full {
                let next = HashKey(queue.range.end().0.wrapping_add(1));
                self.first = Some(if has_sent { next } else { queue.range.start() });
                break;
            }
        }
        self.ranges.sort_unstable_by_key(HashKeyRange::start);
        self.queues.retain(|_, queue| !queue.records.is_empty());
        !self.call.is_empty()
    }
}

impl Queue {
    /// Moves its first records into `call`, and fails those that cannot be sent. Returns whether the call is full.
    fn send(&mut self, call: &mut Vec<QueuedRecord>, bytes: &mut u64, keys: &mut Keys, now: Monotonic) -> bool {
        let before = call.len();
        let records_max = self.records_max;
        self.records_max = CALL_RECORDS_MAX.min(2 * records_max);
        while let Some(next) = self.records.front().filter(|_| call.len() - before < records_max) {
            if keys.finish_if_blocked(next) {
                self.records.pop_front();
            } else if next.entry.is_err() || next.deadline <= now {
                // Its result must follow those of the earlier records of its key.
                if call.len() > before {
                    break;
                }
                let late = || Box::new(self.last_error.clone().unwrap_or_else(timed_out).into());
                keys.fail(next, next.entry.as_ref().err().cloned().unwrap_or_else(late));
                self.records.pop_front();
            } else if call.len() >= CALL_RECORDS_MAX || (*bytes + next.bytes() > CALL_BYTES_MAX && !call.is_empty()) {
                return true;
            } else {
                *bytes += next.bytes();
                call.extend(self.records.pop_front());
            }
        }
        false
    }

    /// Whether one of `calls` may have records of this queue's keys.
    fn overlaps(&self, calls: &[(GroupId, Vec<HashKeyRange>)]) -> bool {
        calls.iter().any(|(_, ranges)| {
            let before = ranges.partition_point(|range| range.end() < self.range.start());
            ranges.get(before).is_some_and(|range| range.start() <= self.range.end())
        })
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
        | ErrorCode::DryRunOperation
        | ErrorCode::NumberSettled
        | ErrorCode::OutsideShard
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
