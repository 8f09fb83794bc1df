//! The read path. Returns only records that are committed (I5) and not expired (I11).

pub(crate) mod backlog;
pub(crate) mod barrier;
mod collected;
pub(crate) mod corrupt_range;
pub(crate) mod follower;
pub(crate) mod grant;
mod replicas;
pub(crate) mod scan_permits;
mod tiered;
pub(crate) mod tip;
pub(crate) mod waiters;

pub(crate) use tiered::read_any_copy;

use crate::error::store_failed;
use crate::hosted_group::HostedGroup;
use crate::metrics;
use crate::read::collected::Collected;
use crate::read::tiered::read_somewhere;
use crate::shared_state::SharedState;
use crate::tier::FETCH_WAIT;
use anabranch_cluster::{Attempt, NodeError, ReadReply, ReadRequest, SubscriptionRead};
use anabranch_limiter::Bucket;
use anabranch_runtime::{BudgetExhausted, Clock, MemoryBudget};
use anabranch_shard::{ChunkError, ChunkKey, ReadPlan, ReadStep, Shard, ShardNo, ShardState, TimeSearch};
use anabranch_store::{Direction, Family, Store, StoreError};
use anabranch_types::{CheckedChunk, Chunks, Counter, RecordMark, StreamUid, Timestamp};

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long a read polls for memory before it is rejected. Reads do not queue for memory, so that puts get it first.
const MEMORY_WAIT_MAX: Duration = Duration::from_millis(500);
/// Pause between polls for memory: roughly the time it takes to send a response.
const MEMORY_PAUSE: Duration = Duration::from_millis(20);
/// After this long a scan returns what it has, to free its permit.
const SCAN_MAX: Duration = Duration::from_millis(500);

#[tracing::instrument(name = "storage.read", skip_all, fields(group = %host.id(), shard = %request.shard.shard))]
pub(crate) async fn read(host: &HostedGroup, request: ReadRequest) -> Result<ReadReply, NodeError> {
    host.unless_moved(request.shard, read_as_leader(host, request).await)
}

async fn read_as_leader(host: &HostedGroup, request: ReadRequest) -> Result<ReadReply, NodeError> {
    let reply = Admitted::wait(host, request).await?.scan_and_charge(host).await?;
    count_served(host, &request, &reply);
    Ok(reply)
}

fn count_served(host: &HostedGroup, request: &ReadRequest, reply: &ReadReply) {
    let bytes = reply.records.counted_bytes();
    host.count_read(request.shard, bytes);
    metrics::read_served(reply.records.len(), bytes);
}

/// A read that has passed the barrier, its wait at the tip and its limits.
struct Admitted {
    shared: Arc<SharedState>,
    no: ShardNo,
    budget: ReadBudget,
    /// The position before the wait, which advances that of `request`.
    start: Counter,
    request: ReadRequest,
}

impl Admitted {
    async fn wait(host: &HostedGroup, request: ReadRequest) -> Result<Self, NodeError> {
        let (shared, no, budget) = begin(host, &request).await?;
        let start = request.from;
        let waits = !request.wait_max.is_zero() && cut_from(&shared, no, start).is_none();
        let from = if waits { wait_for_more(host, &shared, no, &request).await? } else { start };
        if request.attempt == Attempt::First {
            budget.admit(host, no)?;
        }
        Ok(Admitted { shared, no, budget, start, request: ReadRequest { from, ..request } })
    }

    async fn scan_and_charge(&self, host: &HostedGroup) -> Result<ReadReply, NodeError> {
        let mut reply = read_somewhere(host, &self.shared, self.no, self.request, &self.budget, FETCH_WAIT).await?;
        if let Some(cut) = cut_from(&self.shared, self.no, self.start) {
            pass_over(&mut reply, cut)?;
        }
        self.budget.charge(host, self.no, reply.records.counted_bytes())?;
        Ok(reply)
    }
}

/// The shard's last trimmed record, unless it is below `from`.
fn cut_from(shared: &SharedState, no: ShardNo, from: Counter) -> Option<RecordMark> {
    shared.state.read().shard_by_no(no)?.cut.filter(|cut| from <= cut.counter)
}

/// Marks the gap. The reply can have trimmed records if its scan preceded the trim, or ran on a lagging replica.
fn pass_over(reply: &mut ReadReply, cut: RecordMark) -> Result<(), NodeError> {
    if reply.records.first().is_some_and(|first| first.counter <= cut.counter) {
        let records = std::mem::take(&mut reply.records).into_records()?;
        reply.records = records.filter(|record| record.counter > cut.counter).collect();
    }
    reply.next = reply.next.max(cut.counter.next());
    reply.trimmed = Some(cut);
    Ok(())
}

/// Passes the barrier, and finds the shard and its budget.
async fn begin(
    host: &HostedGroup,
    request: &ReadRequest,
) -> Result<(Arc<SharedState>, ShardNo, ReadBudget), NodeError> {
    #[cfg(feature = "planted-bugs")]
    let skips_barrier = anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ReadsWithoutBarrier);
    #[cfg(not(feature = "planted-bugs"))]
    let skips_barrier = false;
    if !skips_barrier {
        barrier::pass(host, request).await?;
    }
    crate::tier::extension::before_read(host, request.shard, request.from).await?;
    let shared = host.current.load();
    let (no, budget) = (shard_no(host, &shared, request)?, ReadBudget::of(request));
    budget.begin(host, no, request).await?;
    Ok((shared, no, budget))
}

fn shard_no(host: &HostedGroup, shared: &SharedState, request: &ReadRequest) -> Result<ShardNo, NodeError> {
    let no = shared.state.read().shard(request.shard.stream, request.shard.shard).map(|shard| shard.no);
    no.map_or_else(|| host.unless_moved(request.shard, Err(NodeError::NoSuchShard { group: host.id() })), Ok)
}

/// Reads what this replica has applied, without a barrier or a budget.
pub(crate) async fn read_replica(host: &HostedGroup, request: ReadRequest) -> Result<ReadReply, NodeError> {
    crate::tier::extension::before_read(host, request.shard, request.from).await?;
    let shared = host.current.load();
    let no = shard_no(host, &shared, &request)?;
    host.unless_moved(request.shard, read_own_copy(host, &shared, no, request, &ReadBudget::LongPoll).await)
}

async fn read_own_copy(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
    budget: &ReadBudget,
) -> Result<ReadReply, NodeError> {
    match empty_reply(shared, no, request.from) {
        Some(nothing) => Ok(nothing),
        None => {
            scan_with_retry(host, shared, no, request, budget).await?.ok_or(NodeError::NoSuchShard { group: host.id() })
        }
    }
}

enum ReadBudget {
    /// The shard's read bytes and read calls.
    Polling,
    /// The shard's read bytes only.
    LongPoll,
    /// The registered consumer's own bytes, by the limits of this stream.
    Subscription(SubscriptionRead, StreamUid),
}

impl ReadBudget {
    fn of(request: &ReadRequest) -> Self {
        match request.subscription {
            Some(subscription) => ReadBudget::Subscription(subscription, request.shard.stream),
            None if request.wait_max.is_zero() => ReadBudget::Polling,
            None => ReadBudget::LongPoll,
        }
    }

    /// Ensures that the shard has a budget, or that the subscription holds its consumer's slot.
    ///
    /// A new subscription claims the slot only once its first read succeeds or is throttled. Until then the previous
    /// subscription continues.
    async fn begin(&self, host: &HostedGroup, no: ShardNo, request: &ReadRequest) -> Result<(), NodeError> {
        match self {
            ReadBudget::Polling | ReadBudget::LongPoll => host.ensure_budgets(&[request.shard]).await,
            ReadBudget::Subscription(subscription, _) if subscription.begins => {
                host.subscriptions.check(host.group.term(), no, subscription, host.env.clock.monotonic())
            }
            ReadBudget::Subscription(subscription, stream) => claim(host, *stream, no, subscription),
        }
    }

    fn admit(&self, host: &HostedGroup, no: ShardNo) -> Result<(), NodeError> {
        let now = host.env.clock.monotonic();
        let admitted = match self {
            ReadBudget::Polling => host.budgets.admit_read(no, now).map_err(throttled),
            ReadBudget::LongPoll => host.budgets.admit_following_read(no, now).map_err(throttled),
            ReadBudget::Subscription(subscription, _) => host.subscriptions.admit(no, subscription.consumer, now),
        };
        admitted.map_err(|throttle| self.reject(host, no, throttle))
    }

    /// The error for a throttled read. A throttled subscription waits and continues, so it claims its slot here, or
    /// fails if it cannot.
    fn reject(&self, host: &HostedGroup, no: ShardNo, throttle: NodeError) -> NodeError {
        if let ReadBudget::Subscription(subscription, stream) = self
            && let Err(error) = claim(host, *stream, no, subscription)
        {
            return error;
        }
        metrics::read_throttled();
        throttle
    }

    /// Charges the bytes of a reply before it is returned.
    fn charge(&self, host: &HostedGroup, no: ShardNo, bytes: u64) -> Result<(), NodeError> {
        let now = host.env.clock.monotonic();
        match self {
            ReadBudget::Polling | ReadBudget::LongPoll => host.budgets.charge_read(no, bytes, now),
            ReadBudget::Subscription(subscription, stream) => {
                // Another subscription may have taken over while this one waited.
                claim(host, *stream, no, subscription)?;
                host.subscriptions.charge(no, subscription.consumer, bytes, now);
            }
        }
        Ok(())
    }
}

fn throttled(exceeded: anabranch_limiter::Exceeded) -> NodeError {
    NodeError::Throttled { bucket: exceeded.bucket, retry_after: exceeded.retry_after }
}

fn claim(host: &HostedGroup, stream: StreamUid, no: ShardNo, subscription: &SubscriptionRead) -> Result<(), NodeError> {
    let (term, now) = (host.group.term(), host.env.clock.monotonic());
    host.subscriptions.claim(term, no, subscription, now, host.env.now(), host.limits_of(stream))
}

fn permits_for(host: &HostedGroup, from: Counter) -> &Arc<Semaphore> {
    if host.tip.holds(from) { &host.options.tip_scans } else { &host.options.scans }
}

/// Scans, waiting a bounded time for a permit and for memory.
async fn scan_with_retry(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
    budget: &ReadBudget,
) -> Result<Option<ReadReply>, NodeError> {
    let permits = permits_for(host, request.from);
    let now = host.env.now();
    let retry_until = host.env.clock.monotonic() + MEMORY_WAIT_MAX;
    loop {
        let Some(permit) = scan_permits::next(permits).await else {
            // Report a saturated disk as throttling, which every client knows how to handle.
            let busy = NodeError::Throttled { bucket: Bucket::DiskReads, retry_after: scan_permits::WAIT_MAX };
            return Err(budget.reject(host, no, busy));
        };
        match scan_with_permit(host, shared, no, request, now, permit).await {
            Err(error) if error.is_fetching() => return Err(error),
            // Not even one record fits in memory. Other responses will free some soon.
            Err(NodeError::Unavailable { .. }) if host.env.clock.monotonic() < retry_until => {
                host.env.sleep(MEMORY_PAUSE).await;
            }
            scanned => return scanned,
        }
    }
}

async fn scan_with_permit(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    no: ShardNo,
    request: ReadRequest,
    now: Timestamp,
    permit: OwnedSemaphorePermit,
) -> Result<Option<ReadReply>, NodeError> {
    let (state, memory, clock) = (Arc::clone(shared), host.options.memory.clone(), Arc::clone(&host.env.clock));
    // Dropped with this future, which signals the detached scan to stop.
    let caller = Arc::new(());
    let waiting = Arc::downgrade(&caller);
    let checks = tiered::checks_releases(host);
    let scanned = host.read_store(shared, move || {
        let _permit = permit;
        let limit = ScanLimit { until: clock.monotonic() + SCAN_MAX, clock, caller: waiting };
        let scanned = scan(&state, no, request, now, &memory, &limit);
        // The next attempt goes to the leader, which reads the tier.
        if checks && tiered::is_released(&state, no, request.from) { Err(NodeError::fetching()) } else { scanned }
    });
    scanned.await
}

/// Holds a long-poll read until its shard has new records or `wait_max` passes. Waiting uses no thread and no budget.
/// It fails once a new leader's first entry is applied here.
///
/// Returns the position to read from, advanced so that a waiting reader stays at the tip.
async fn wait_for_more(
    host: &HostedGroup,
    shared: &SharedState,
    no: ShardNo,
    request: &ReadRequest,
) -> Result<Counter, NodeError> {
    let mut from = request.from;
    let more = async {
        loop {
            let signal = shared.waiters.register(no);
            host.check_leader()?;
            let Some(ReadReply { next, ended: false, .. }) = empty_reply(shared, no, from) else { return Ok(()) };
            from = next;
            let wake = signal.wait().await;
            from = from.max(wake.from);
        }
    };
    tokio::time::timeout(request.wait_max, more).await.unwrap_or_else(|_| host.check_leader())?;
    Ok(from)
}

/// The reply for a reader that has seen every record, built without reading the store. `None` if there are records at
/// or above `from`, or the shard is gone.
pub(crate) fn empty_reply(shared: &SharedState, no: ShardNo, from: Counter) -> Option<ReadReply> {
    // Read this first, as a scan does. Records at or above it are not readable yet.
    let published = shared.published();
    let state = shared.state.read();
    let shard = state.shard_by_no(no)?;
    if from < published && shard.newest.is_some_and(|newest| newest.last >= from) {
        return None;
    }
    let (next, ended) = (from.max(published), ends_below(shard, published));
    Some(ReadReply { records: Chunks::default(), next, millis_behind_latest: 0, ended, trimmed: None })
}

/// Whether the shard is sealed and has no records at or above `published`.
fn ends_below(shard: &Shard, published: Counter) -> bool {
    matches!(shard.state, ShardState::Sealed { .. }) && shard.newest.is_none_or(|newest| newest.last < published)
}

/// The conditions that end a scan early.
struct ScanLimit {
    clock: Arc<dyn Clock>,
    /// Monotonic deadline.
    until: Duration,
    /// Dead once the caller is cancelled.
    caller: Weak<()>,
}

impl ScanLimit {
    fn is_over(&self) -> bool {
        self.caller.strong_count() == 0 || self.clock.monotonic() >= self.until
    }
}

struct ScanProgress<'a> {
    limit: &'a ScanLimit,
    records: Collected,
    /// The number of records, and their data and key bytes.
    taken: (usize, u64),
    /// No record below this counter is left to read.
    passed: Counter,
    /// Why the scan stopped before the end of the shard.
    stopped: Option<Stopped>,
}

impl ScanProgress<'_> {
    /// Whether to stop now. A scan without records ignores its deadline, because the next one would start at the same
    /// position.
    fn is_late(&self) -> bool {
        if self.records.is_empty() { self.limit.caller.strong_count() == 0 } else { self.limit.is_over() }
    }
}

enum Stopped {
    Full,
    Late,
    /// There was no memory for the next chunk.
    NoMemory(BudgetExhausted),
    Corrupt(String),
}

/// Reads within the limits of `request`, memory and time. `None` if the shard is gone.
fn scan(
    shared: &SharedState,
    no: ShardNo,
    request: ReadRequest,
    now: Timestamp,
    memory: &MemoryBudget,
    limit: &ScanLimit,
) -> Result<Option<ReadReply>, NodeError> {
    // Read before the store, so that everything below it is already stored.
    let published = shared.published();
    // The state may be ahead of the store, and a batch may land between two of the scans below. Leave everything at or
    // above `published` to the next read, so that nothing is skipped (I5).
    let from = first_visible(shared, no, request.from, limit)?.min(published).max(request.from);
    let (plan, sealed) = {
        let state = shared.state.read();
        let Some(shard) = state.shard_by_no(no) else { return Ok(None) };
        (state.read_plan(no, from).expect("the shard was found above"), ends_below(shard, published))
    };
    let mut found = ScanProgress { limit, records: Collected::new(memory), taken: (0, 0), passed: from, stopped: None };
    for (nth, step) in plan.steps.iter().enumerate() {
        found.passed = found.passed.max(step.start.min(published));
        // Unindexed buckets may hold nothing of the shard. The next read continues after those that were searched.
        if nth > 0 && limit.is_over() {
            found.stopped = Some(Stopped::Late);
            break;
        }
        let family = Family::Bucket(step.bucket.0);
        let scanned = shared.store.scan(family, &step.from, &step.to, Direction::Ascending, &mut |key, value| {
            collect_chunk(&plan, &request, published, key, value, &mut found)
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
            scan_corrupt_step(&*shared.store, (&plan, step), &request, published, reason, &mut found)?;
        }
        if found.stopped.is_some() {
            break;
        }
    }
    let records = found.records.finish();
    let next = records.last().map_or(found.passed, |record| record.counter.next()).max(request.from);
    match found.stopped {
        Some(Stopped::NoMemory(spent)) if records.is_empty() => Err(spent.into()),
        Some(Stopped::Full | Stopped::Late | Stopped::NoMemory(_) | Stopped::Corrupt(_)) => {
            let behind = records.last().map_or(0, |record| now.millis_since(record.arrival));
            // A truncated reply is behind, however recent its last record is.
            let millis_behind_latest = behind.max(1);
            Ok(Some(ReadReply { records, next, millis_behind_latest, ended: false, trimmed: None }))
        }
        None => {
            let next = next.max(published);
            Ok(Some(ReadReply { records, next, millis_behind_latest: 0, ended: sealed, trimmed: None }))
        }
    }
}

/// Continues a step whose scan met corruption before any record. That block may hold none of the next records.
fn scan_corrupt_step(
    store: &dyn Store,
    (plan, step): (&ReadPlan, &ReadStep),
    request: &ReadRequest,
    published: Counter,
    reason: String,
    found: &mut ScanProgress<'_>,
) -> Result<(), NodeError> {
    found.stopped = None;
    while found.limit.caller.strong_count() > 0 {
        let counters = found.passed..step.end.min(published);
        let range = corrupt_range::scan_to_range(store, (plan, step.bucket.0), counters, &mut |key, value| {
            collect_chunk(plan, request, published, key, value, found)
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

fn collect_chunk(
    plan: &ReadPlan,
    request: &ReadRequest,
    published: Counter,
    key: &[u8],
    value: &[u8],
    found: &mut ScanProgress<'_>,
) -> ControlFlow<()> {
    found.stopped = match copy_records(plan, request, published, (key, value), found) {
        Ok(ControlFlow::Continue(())) => {
            if let Ok(key) = ChunkKey::decode(key) {
                found.passed = found.passed.max(key.last.next().min(published));
            }
            // Check before the store reads the next chunk.
            if !found.is_late() {
                return ControlFlow::Continue(());
            }
            Some(Stopped::Late)
        }
        Ok(ControlFlow::Break(stopped)) => stopped,
        Err(error) => Some(Stopped::Corrupt(error.to_string())),
    };
    ControlFlow::Break(())
}

/// Copies the records of a stored chunk that belong in the reply. Breaks if it leaves some out, with no reason if they
/// are not published yet.
fn copy_records(
    plan: &ReadPlan,
    request: &ReadRequest,
    published: Counter,
    (key, value): (&[u8], &[u8]),
    found: &mut ScanProgress<'_>,
) -> Result<ControlFlow<Option<Stopped>>, ChunkError> {
    if let Some(whole) = plan.open_compressed(key, value)?
        && let Some(flow) = copy_compressed(&whole, request, published, found)
    {
        return Ok(flow);
    }
    // Only a chunk of several records is divided, so this holds at most 64 KiB.
    let mut expanded = Vec::new();
    let Some(mut chunk) = plan.open(key, value, &mut expanded)? else { return Ok(ControlFlow::Continue(())) };
    let ((mut count, mut bytes), mut is_full) = (found.taken, false);
    let wanted = chunk.split_while(|record| {
        if record.counter >= published {
            return false;
        }
        (count, bytes) = (count + 1, bytes + record.counted_bytes());
        is_full = count > 1 && (count > request.records_max || bytes > request.bytes_max);
        !is_full
    })?;
    if let Some(Err(spent)) = wanted.map(|wanted| found.records.push(&wanted)) {
        return Ok(ControlFlow::Break(Some(Stopped::NoMemory(spent))));
    }
    if !chunk.is_empty() {
        return Ok(ControlFlow::Break(is_full.then_some(Stopped::Full)));
    }
    found.taken = (count, bytes);
    Ok(ControlFlow::Continue(()))
}

/// Like [`copy_records`], for all records of a compressed chunk or none. Returns `None` if the chunk must be divided.
///
/// A reply ends before a chunk that exceeds its bytes, so that neither this read nor the next one expands it. The record
/// limit takes precedence, because a follower repeats the leader's scan with exactly its records and bytes as limits.
fn copy_compressed(
    chunk: &CheckedChunk<'_>,
    request: &ReadRequest,
    published: Counter,
    found: &mut ScanProgress<'_>,
) -> Option<ControlFlow<Option<Stopped>>> {
    if chunk.last() >= published {
        // The records of a log entry are published together.
        return Some(ControlFlow::Break(None));
    }
    let (count_before, bytes_before) = found.taken;
    let count = count_before + chunk.record_count();
    let bytes = bytes_before + chunk.counted_bytes();
    let exceeds_only_bytes = bytes > request.bytes_max && count <= request.records_max;
    if count_before > 0 && (count_before >= request.records_max || exceeds_only_bytes) {
        return Some(ControlFlow::Break(Some(Stopped::Full)));
    }
    if count > 1 && (count > request.records_max || bytes > request.bytes_max) {
        return None;
    }
    if let Err(spent) = found.records.push(chunk) {
        return Some(ControlFlow::Break(Some(Stopped::NoMemory(spent))));
    }
    found.taken = (count, bytes);
    Some(ControlFlow::Continue(()))
}

/// The counter to scan from, skipping expired records without reading them.
fn first_visible(shared: &SharedState, no: ShardNo, from: Counter, limit: &ScanLimit) -> Result<Counter, NodeError> {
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
        search.found(first.as_deref()).map_err(|error| NodeError::Corrupt { reason: error.to_string() })?;
    }
    Ok(())
}
