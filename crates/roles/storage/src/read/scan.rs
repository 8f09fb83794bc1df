//! Copies a shard's chunks from the store into a reply.

use super::backlog::bytes_from;
use super::collected::Collected;
use super::scan_permits::SCAN_MAX;
use super::{corrupt_range, ends_below};
use crate::error::{corrupt, store_failed};
use crate::shared_state::SharedState;
use anabranch_cluster::{NodeError, ReadReply, ReadRequest};
use anabranch_memory::{BudgetExhausted, Grant};
use anabranch_runtime::Clock;
use anabranch_shard::{ChunkError, ChunkKey, ReadPlan, ReadStep, ShardNo, TimeSearch};
use anabranch_store::{Direction, Family, Store, StoreError};
use anabranch_types::{CheckedChunk, Counter, Monotonic, Timestamp};
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

/// A longer scan would hold up the other tasks of an async thread.
const HELD_BYTES_MAX: usize = 128 << 10;

/// The conditions that end a scan early.
pub(super) struct ScanLimit {
    clock: Arc<dyn Clock>,
    until: Monotonic,
    /// Dead once the caller is cancelled.
    caller: Weak<()>,
}

impl ScanLimit {
    pub fn new(clock: Arc<dyn Clock>, caller: Weak<()>) -> Self {
        ScanLimit { until: clock.monotonic() + SCAN_MAX, clock, caller }
    }

    fn is_abandoned(&self) -> bool {
        self.caller.strong_count() == 0
    }

    pub fn is_over(&self) -> bool {
        self.is_abandoned() || self.clock.monotonic() >= self.until
    }
}

/// Decides which records belong in a reply.
pub(super) struct Scan {
    pub plan: ReadPlan,
    pub request: ReadRequest,
    pub published: Counter,
    pub limit: ScanLimit,
}

/// The result of a scan so far.
pub(super) struct Found {
    pub records: Collected,
    pub count: usize,
    /// Data and key bytes.
    pub bytes: u64,
    /// No record below this counter is left to read.
    pub passed: Counter,
    /// Why the scan stopped before the end of the shard.
    pub stopped: Option<Stopped>,
}

impl Found {
    pub fn new(grant: &Grant, from: Counter) -> Self {
        Found { records: Collected::new(grant.clone()), count: 0, bytes: 0, passed: from, stopped: None }
    }
}

/// Reserves the memory for the reply to `request`, and limits that to what it gets.
pub(super) fn within(grant: &Grant, request: ReadRequest) -> ReadRequest {
    ReadRequest { bytes_max: grant.reserve(request.bytes_max, request.wait_max.is_zero()), ..request }
}

pub(super) enum Stopped {
    Full,
    Late,
    /// There was no memory for the next chunk.
    NoMemory(BudgetExhausted),
    Corrupt(String),
}

/// Reads within the limits of `request`, memory and time. `None` if the shard is gone.
pub(super) fn scan(
    shared: &SharedState,
    no: ShardNo,
    request: ReadRequest,
    now: Timestamp,
    grant: &Grant,
    limit: ScanLimit,
) -> Result<Option<ReadReply>, NodeError> {
    // Read before the store, so that everything below it is already stored.
    let published = shared.published();
    // The state may be ahead of the store, and a batch may land between two of the scans below. Leave everything at or
    // above `published` to the next read, so that nothing is skipped (I5).
    let from = first_visible(shared, no, request.from, &limit)?.min(published).max(request.from);

    let state = shared.state.read();
    let Some(shard) = state.shard_by_no(no) else { return Ok(None) };
    let plan = state.read_plan(no, from).expect("the shard was found above");
    let sealed = ends_below(shard, published);
    drop(state);

    let mut found = Found::new(grant, from);
    Scan { plan, request: within(grant, request), published, limit }.read_buckets(&*shared.store, &mut found)?;
    into_reply(found, &request, published, sealed, now).map(Some)
}

/// Like [`scan`], but never blocks. `None` unless the read is small, succeeds and needs only the store's memory.
pub(super) fn scan_held(
    shared: &SharedState,
    no: ShardNo,
    request: ReadRequest,
    now: Timestamp,
    grant: &Grant,
    limit: ScanLimit,
) -> Option<ReadReply> {
    // Read before the store, so that everything below it is already stored.
    let published = shared.published();
    let state = shared.state.read();
    let shard = state.shard_by_no(no)?;
    if bytes_from(&shard.extents, request.from).min(request.bytes_max) > HELD_BYTES_MAX as u64 {
        return None;
    }
    let plan = state.read_plan(no, request.from)?;
    let sealed = ends_below(shard, published);
    drop(state);

    let scan = Scan { plan, request: within(grant, request), published, limit };
    let [step] = &scan.plan.steps[..] else { return None };
    let mut found = Found::new(grant, request.from);
    let mut visited_bytes = 0;
    let is_held = shared.store.scan_held(Family::Bucket(step.bucket.0), &step.from, &step.to, &mut |key, value| {
        // The size above is only an estimate.
        visited_bytes += value.len();
        if visited_bytes > HELD_BYTES_MAX { ControlFlow::Break(()) } else { scan.collect_chunk(key, value, &mut found) }
    });
    if !is_held || visited_bytes > HELD_BYTES_MAX || !matches!(found.stopped, None | Some(Stopped::Full)) {
        return None;
    }
    into_reply(found, &request, published, sealed, now).ok()
}

fn into_reply(
    found: Found,
    request: &ReadRequest,
    published: Counter,
    sealed: bool,
    now: Timestamp,
) -> Result<ReadReply, NodeError> {
    let records = found.records.finish(found.stopped.is_some() && found.count < request.records_max);
    debug_assert!(records.last().is_none_or(|last| last.counter < published), "only published records are read (I5)");
    debug_assert!(records.last().is_none_or(|last| last.counter >= request.from), "a read never moves back (I5)");
    let next = records.last().map_or(found.passed, |record| record.counter.next()).max(request.from);

    match found.stopped {
        Some(Stopped::NoMemory(spent)) if records.is_empty() => Err(spent.into()),
        Some(Stopped::Full | Stopped::Late | Stopped::NoMemory(_) | Stopped::Corrupt(_)) => {
            let behind = records.last().map_or(0, |record| now.millis_since(record.arrival));
            // A truncated reply is behind, however recent its last record is.
            let millis_behind_latest = behind.max(1);
            Ok(ReadReply { records, next, millis_behind_latest, ended: false, trimmed: None })
        }
        None => {
            let next = next.max(published);
            Ok(ReadReply { records, next, millis_behind_latest: 0, ended: sealed, trimmed: None })
        }
    }
}

impl Scan {
    fn read_buckets(&self, store: &dyn Store, found: &mut Found) -> Result<(), NodeError> {
        for (nth, step) in self.plan.steps.iter().enumerate() {
            found.passed = found.passed.max(step.start.min(self.published));
            // Unindexed buckets may hold nothing of the shard. The next read continues after those that were searched.
            if nth > 0 && self.limit.is_over() {
                found.stopped = Some(Stopped::Late);
                break;
            }

            let family = Family::Bucket(step.bucket.0);
            let scanned = store.scan(family, &step.from, &step.to, Direction::Ascending, &mut |key, value| {
                self.collect_chunk(key, value, found)
            });
            match scanned {
                // An unknown bucket was just dropped or is about to be created. It has no visible records.
                Ok(()) | Err(StoreError::UnknownBucket { .. }) => {}
                Err(error) if found.records.is_empty() && !matches!(error, StoreError::Corrupt { .. }) => {
                    return Err(store_failed(error));
                }
                Err(error) => found.stopped = Some(Stopped::Corrupt(error.to_string())),
            }

            // Records before the corruption are returned. The next read starts at it.
            if let Some(Stopped::Corrupt(reason)) = found.stopped.as_ref().filter(|_| found.records.is_empty()) {
                let reason = reason.clone();
                self.scan_corrupt_step(store, step, reason, found)?;
            }
            if found.stopped.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Continues a step whose scan met corruption before any record. That block may hold none of the next records.
    fn scan_corrupt_step(
        &self,
        store: &dyn Store,
        step: &ReadStep,
        reason: String,
        found: &mut Found,
    ) -> Result<(), NodeError> {
        found.stopped = None;
        while !self.limit.is_abandoned() {
            let counters = found.passed..step.end.min(self.published);
            let range =
                corrupt_range::scan_to_range(store, (&self.plan, step.bucket.0), counters, &mut |key, value| {
                    self.collect_chunk(key, value, found)
                });

            match range {
                Ok(None) => return Ok(()),
                Ok(Some(end)) if end.has_expired => found.passed = end.next,
                _ if !found.records.is_empty() => {
                    found.stopped = Some(Stopped::Corrupt(reason));
                    return Ok(());
                }
                Ok(Some(end)) => return Err(NodeError::CorruptRecords { next: end.next, reason }),
                Err(_) => break,
            }
        }
        Err(NodeError::Corrupt { reason })
    }

    pub fn collect_chunk(&self, key: &[u8], value: &[u8], found: &mut Found) -> ControlFlow<()> {
        found.stopped = match self.copy_records(key, value, found) {
            Ok(ControlFlow::Continue(())) => {
                if let Ok(key) = ChunkKey::decode(key) {
                    found.passed = found.passed.max(key.last.next().min(self.published));
                }
                // Check before the store reads the next chunk. A scan without records ignores its deadline, because
                // the next one would start at the same position.
                let is_late = if found.records.is_empty() { self.limit.is_abandoned() } else { self.limit.is_over() };
                if !is_late {
                    return ControlFlow::Continue(());
                }
                Some(Stopped::Late)
            }
            Ok(ControlFlow::Break(stopped)) => stopped,
            Err(error) => Some(Stopped::Corrupt(error.to_string())),
        };
        ControlFlow::Break(())
    }

    /// Copies the records of a stored chunk that belong in the reply. Breaks if it leaves some out: with `None` if they
    /// are not published yet, and otherwise with the cause.
    fn copy_records(
        &self,
        key: &[u8],
        value: &[u8],
        found: &mut Found,
    ) -> Result<ControlFlow<Option<Stopped>>, ChunkError> {
        if let Some(whole) = self.plan.open_compressed(key, value)?
            && let Some(flow) = self.copy_compressed(&whole, found)
        {
            return Ok(flow);
        }

        // Only a chunk of several records is divided, so this holds at most 64 KiB.
        let mut expanded = Vec::new();
        let Some(mut chunk) = self.plan.open(key, value, &mut expanded)? else { return Ok(ControlFlow::Continue(())) };
        let Found { mut count, mut bytes, .. } = *found;
        let mut is_full = false;
        let wanted = chunk.split_while(|record| {
            if record.counter >= self.published {
                return false;
            }
            count += 1;
            bytes += record.counted_bytes();
            is_full = self.exceeds_request(count, bytes);
            !is_full
        })?;

        if let Some(Err(spent)) = wanted.map(|wanted| found.records.push(&wanted)) {
            return Ok(ControlFlow::Break(Some(Stopped::NoMemory(spent))));
        }
        if !chunk.is_empty() {
            return Ok(ControlFlow::Break(is_full.then_some(Stopped::Full)));
        }
        found.count = count;
        found.bytes = bytes;
        Ok(ControlFlow::Continue(()))
    }

    /// Like [`Self::copy_records`], for all records of a compressed chunk or none. Returns `None` if the chunk must be divided.
    ///
    /// A reply ends before a chunk that exceeds its bytes, so that neither this read nor the next one expands it. The
    /// record limit takes precedence, because a follower repeats the leader's scan with exactly its records and bytes as
    /// limits.
    fn copy_compressed(&self, chunk: &CheckedChunk<'_>, found: &mut Found) -> Option<ControlFlow<Option<Stopped>>> {
        if chunk.last() >= self.published {
            // The records of a log entry are published together.
            return Some(ControlFlow::Break(None));
        }

        let count = found.count + chunk.record_count();
        let bytes = found.bytes + chunk.counted_bytes();
        let exceeds_only_bytes = bytes > self.request.bytes_max && count <= self.request.records_max;
        if found.count > 0 && (found.count >= self.request.records_max || exceeds_only_bytes) {
            return Some(ControlFlow::Break(Some(Stopped::Full)));
        }
        if self.exceeds_request(count, bytes) {
            return None;
        }

        if let Err(spent) = found.records.push(chunk) {
            return Some(ControlFlow::Break(Some(Stopped::NoMemory(spent))));
        }
        found.count = count;
        found.bytes = bytes;
        Some(ControlFlow::Continue(()))
    }

    /// The first record always fits.
    fn exceeds_request(&self, count: usize, bytes: u64) -> bool {
        count > 1 && (count > self.request.records_max || bytes > self.request.bytes_max)
    }
}

/// The counter to scan from, skipping expired records without reading them.
pub(super) fn first_visible(
    shared: &SharedState,
    no: ShardNo,
    from: Counter,
    limit: &ScanLimit,
) -> Result<Counter, NodeError> {
    let Some(mut search) = shared.state.read().horizon_search(no, from) else { return Ok(from) };
    match run_search(&*shared.store, &mut search, &limit.caller) {
        // The corrupt block may lie far ahead. The scan skips the remaining expired records by itself.
        Ok(()) | Err(NodeError::Corrupt { .. }) => Ok(search.result()),
        Err(error) => Err(error),
    }
}

/// The first key of a range. `None` if the range is empty or its bucket does not exist.
fn first_key(store: &dyn Store, step: &ReadStep) -> Result<Option<Vec<u8>>, NodeError> {
    let mut first = None;
    let scanned =
        store.scan(Family::Bucket(step.bucket.0), &step.from, &step.to, Direction::Ascending, &mut |key, _| {
            first = Some(key.to_vec());
            ControlFlow::Break(())
        });
    match scanned {
        Ok(()) | Err(StoreError::UnknownBucket { .. }) => Ok(first),
        Err(error) => Err(store_failed(error)),
    }
}

/// Runs a time search against the store, for as long as `caller` waits.
pub(crate) fn run_search(store: &dyn Store, search: &mut TimeSearch, caller: &Weak<()>) -> Result<(), NodeError> {
    while let Some(step) = search.probe() {
        if caller.strong_count() == 0 {
            return Err(NodeError::unavailable("the search was cancelled"));
        }
        let first = first_key(store, &step)?;
        search.found(first.as_deref()).map_err(corrupt)?;
    }
    Ok(())
}
