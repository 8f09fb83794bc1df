//! Tests of one storage node with its log on disk, its state in memory and a paused clock.
//!
//! A task on the test's thread drives the log, so the runtime is never idle and paused time does not jump while the
//! disk works. Time advances a millisecond at a time, or in leaps with `World::pass`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use anabranch_catalog::{Parents, Shard};
use anabranch_cluster::{
    Attempt, NewRetention, NewShards, NodeError, Nodes, PutItem, PutRecordIn, PutReply, PutRequest, ReadReply,
    ReadRequest, ReadStart, RecordResult, Router, ShardKey, StorageNode, SubscriptionRead, Writable,
};
use anabranch_consensus::{GroupOptions, InFlight};
use anabranch_limiter::{Bucket, ShardLimits};
use anabranch_runtime::fs::StdFs;
use anabranch_runtime::{BlockingInPlace, Env, ManualClock, MemoryBudget, OnFailure, SimulatedClock};
use anabranch_storage::{HostParts, Storage, StorageOptions};
use anabranch_store::{
    Batch, Direction, Family, MemoryStore, RocksStore, SharedOptions, SharedResources, Store, StoreError, StoreOptions,
    StoreStats, Visitor,
};
use anabranch_types::{
    AccountId, Counter, ENCRYPTION_OVERHEAD_BYTES, GroupId, HashKeyRange, MapVersion, NodeId, PartitionKey, ReplicaId,
    RequestId, ShardId, StreamName, StreamUid, Timestamp,
};
use anabranch_walog::{Options, Step, Walog};
use bytes::Bytes;
use metrics::{Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU32, NonZeroU64};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

const GROUP: GroupId = GroupId(1);
const STREAM: StreamUid = StreamUid(7);
const FIRST: ShardKey = ShardKey { stream: STREAM, shard: ShardId(0) };
const SECOND: ShardKey = ShardKey { stream: STREAM, shard: ShardId(1) };
const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);
const READ_MEMORY_BYTES: usize = 64 << 20;
const RETENTION: Duration = Duration::from_secs(24 * 3600);

struct World {
    env: Env,
    /// The clock of `env`.
    clock: Arc<SimulatedClock>,
    storage: Arc<Storage>,
    /// Reaches the nodes whose clocks are queried.
    router: Router,
    /// Whether all other nodes are down.
    others_down: Arc<AtomicBool>,
    store: Arc<dyn Store>,
    /// The same as `store`, if that is in memory.
    memory: Option<Arc<MemoryStore>>,
    log: Walog,
    /// Whether the log's disk is stalled.
    hangs: Arc<AtomicBool>,
    writable: Writable,
    /// The budget that read responses are charged to.
    budget: MemoryBudget,
    /// The scan permits of reads behind the tip.
    scans: Arc<Semaphore>,
    /// Runs blocking work inline, because the log task advances time without waiting for other threads.
    _in_place: BlockingInPlace,
}

/// A cluster in which node 1 has the only replica of each group.
struct Cluster {
    nodes: BTreeMap<NodeId, Arc<dyn StorageNode>>,
    /// Whether all nodes except node 1 are down.
    others_down: Arc<AtomicBool>,
}

impl Nodes<dyn StorageNode> for Cluster {
    fn candidates(&self, _: GroupId) -> Vec<NodeId> {
        vec![NodeId(1)]
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn StorageNode>> {
        let is_up = node == NodeId(1) || !self.others_down.load(Ordering::Relaxed);
        self.nodes.get(&node).filter(|_| is_up).cloned()
    }

    fn present(&self) -> BTreeSet<NodeId> {
        self.nodes.keys().copied().collect()
    }
}

fn log_options() -> Options {
    Options { segment_bytes: 4 << 20, entry_bytes_max: 2 << 20, quota_bytes: 32 << 20, ..Options::default() }
}

impl World {
    async fn start(
        dir: &Path,
        store: MemoryStore,
        wall: Timestamp,
        limits: Option<ShardLimits>,
        log: Options,
    ) -> World {
        let memory = Arc::new(store);
        let world = World::start_on(dir, Arc::clone(&memory) as _, wall, limits, log).await;
        World { memory: Some(memory), ..world }
    }

    async fn start_on(
        dir: &Path,
        store: Arc<dyn Store>,
        wall: Timestamp,
        limits: Option<ShardLimits>,
        log: Options,
    ) -> World {
        let clock = Arc::new(SimulatedClock::starting_at(wall));
        let env = Env { clock: Arc::clone(&clock) as _, ..Env::simulated(wall, 1) };
        World { clock, ..World::start_in(env, dir, store, limits, log).await }
    }

    async fn start_in(env: Env, dir: &Path, store: Arc<dyn Store>, limits: Option<ShardLimits>, log: Options) -> World {
        World::start_with_peers(&[], env, dir, store, limits, log).await
    }

    /// Starts the only replica, in a cluster whose `others` only report their clocks.
    async fn start_with_peers(
        others: &[Env],
        env: Env,
        dir: &Path,
        store: Arc<dyn Store>,
        limits: Option<ShardLimits>,
        log: Options,
    ) -> World {
        let in_place = BlockingInPlace::on_this_thread();
        let clock = Arc::new(SimulatedClock::starting_at(env.clock.wall()));
        let in_flight = InFlight::new(InFlight::bytes_for_segments(log.segment_bytes));
        let (log, mut driver) = Walog::open_driven(Arc::new(StdFs), dir, log).unwrap();
        let (hangs, stopping) = (Arc::<AtomicBool>::default(), env.tasks.stopping());
        let is_hanging = Arc::clone(&hangs);
        env.tasks.spawn("log", OnFailure::ShutDown, async move {
            while !stopping.is_cancelled() {
                let step = if is_hanging.load(Ordering::Relaxed) { Step::Idle } else { driver.step() };
                match step {
                    Step::Wrote => tokio::task::yield_now().await,
                    Step::Idle => tokio::time::advance(Duration::from_millis(1)).await,
                    Step::Stopped => return,
                }
            }
        });
        let writable = Writable::new();
        let parts = HostParts {
            group: GROUP,
            initial_members: vec![(ReplicaId(1), NodeId(1))],
            replica: ReplicaId(1),
            log: log.group(GROUP),
            store: Arc::clone(&store),
            home: None,
            writable: writable.clone(),
        };
        let budget = MemoryBudget::new(READ_MEMORY_BYTES);
        let options = StorageOptions { limits, memory: budget.clone(), ..StorageOptions::default() };
        let scans = Arc::clone(&options.scans);
        let group_options = GroupOptions { in_flight, ..GroupOptions::default() };
        let storage = Arc::new(Storage::new(env.clone(), options, group_options));
        let mut nodes = BTreeMap::from([(NodeId(1), Arc::clone(&storage) as Arc<dyn StorageNode>)]);
        for (id, other) in (2..).zip(others) {
            let other = Storage::new(other.clone(), StorageOptions::default(), GroupOptions::default());
            nodes.insert(NodeId(id), Arc::new(other));
        }
        let others_down = Arc::<AtomicBool>::default();
        let cluster = Cluster { nodes, others_down: Arc::clone(&others_down) };
        let router = Router::new(cluster, env.clone());
        storage.host(parts, router.clone()).await.unwrap();
        let memory = None;
        World {
            env,
            clock,
            storage,
            router,
            others_down,
            store,
            memory,
            log,
            hangs,
            writable,
            budget,
            scans,
            _in_place: in_place,
        }
    }

    /// A new log and state with two shards, and no limits.
    async fn fresh(dir: &Path) -> World {
        World::limited(dir, None).await
    }

    async fn limited(dir: &Path, limits: Option<ShardLimits>) -> World {
        World::with_shards(World::start(dir, MemoryStore::new(), START, limits, log_options()).await).await
    }

    async fn with_shards(self) -> World {
        self.storage.create_shards(GROUP, Arc::new(new_shards())).await.unwrap();
        self
    }

    /// Simulates a crash. Returns the flushed state and the wall time.
    async fn crash(self) -> (MemoryStore, Timestamp) {
        let left = self.memory.as_ref().map(|memory| memory.crash()).unwrap_or_default();
        let now = self.env.clock.wall();
        self.storage.shutdown().await;
        self.env.tasks.shutdown(Duration::from_secs(60)).await.unwrap();
        self.log.close();
        (left, now)
    }

    async fn pass(&self, span: Duration) {
        tokio::time::advance(span).await;
        self.settle().await;
    }

    /// Lets due timers and heartbeats run.
    async fn settle(&self) {
        self.env.sleep(Duration::from_secs(1)).await;
    }

    fn request(&self, id: u128, items: Vec<PutItem>) -> Arc<PutRequest> {
        Arc::new(PutRequest { group: GROUP, request_id: RequestId(id), issued: self.env.now(), items })
    }

    async fn put(&self, id: u128, shard: ShardKey, records: &[&str]) -> Vec<RecordResult> {
        let reply = self.storage.put(self.request(id, vec![item(shard, records)]), Attempt::First).await.unwrap();
        one_item(reply)
    }

    async fn read(&self, shard: ShardKey, from: Counter) -> ReadReply {
        self.storage.read(read_of(shard, from)).await.unwrap()
    }

    /// A long-poll read.
    async fn follow(&self, shard: ShardKey, from: Counter, wait_max: Duration) -> Result<ReadReply, NodeError> {
        self.storage.read(ReadRequest { wait_max, ..read_of(shard, from) }).await
    }

    async fn texts(&self, shard: ShardKey) -> Vec<String> {
        texts(&self.read(shard, Counter::ZERO).await)
    }
}

/// A store that counts scans and visited keys.
#[derive(Default)]
struct CountedStore {
    store: MemoryStore,
    /// If set, each visited key advances this clock by a second.
    slow_by: Option<Arc<ManualClock>>,
    scan_count: AtomicUsize,
    visited: AtomicUsize,
}

impl CountedStore {
    fn new(store: MemoryStore) -> Arc<Self> {
        Arc::new(CountedStore { store, ..CountedStore::default() })
    }

    /// Scans since the last call.
    fn scan_count(&self) -> usize {
        self.scan_count.swap(0, Ordering::Relaxed)
    }

    /// Keys visited since the last call.
    fn visited(&self) -> usize {
        self.visited.swap(0, Ordering::Relaxed)
    }
}

impl Store for CountedStore {
    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        self.store.write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.store.flush()
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.scan_count.fetch_add(1, Ordering::Relaxed);
        self.store.scan(family, from, to, direction, &mut |key, value| {
            self.visited.fetch_add(1, Ordering::Relaxed);
            if let Some(clock) = &self.slow_by {
                clock.advance(Duration::from_secs(1));
            }
            visit(key, value)
        })
    }

    fn buckets(&self) -> Vec<u32> {
        self.store.buckets()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.store.unflushed_bytes()
    }

    fn checkpoint(&self, dir: &Path, row: &[u8], is_wanted: &dyn Fn() -> bool) -> Result<Option<Bytes>, StoreError> {
        self.store.checkpoint(dir, row, is_wanted)
    }

    fn stats(&self) -> StoreStats {
        self.store.stats()
    }
}

/// Records two metrics.
#[derive(Default)]
struct TestRecorder {
    /// Records that were not written.
    rejected: Arc<AtomicU64>,
    /// Unflushed bytes, as the bits of a float.
    unflushed: Arc<AtomicU64>,
}

impl Recorder for TestRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> metrics::Counter {
        if key.name() == "anabranch_storage_records_refused_total" {
            metrics::Counter::from_arc(Arc::clone(&self.rejected))
        } else {
            metrics::Counter::noop()
        }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        if key.name() == "anabranch_storage_unflushed_bytes" {
            Gauge::from_arc(Arc::clone(&self.unflushed))
        } else {
            Gauge::noop()
        }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

async fn put_one(world: &World, id: u128, text: &str) -> Vec<RecordResult> {
    world.put(id, FIRST, &[text]).await
}

fn read_of(shard: ShardKey, from: Counter) -> ReadRequest {
    let (records_max, bytes_max, wait_max) = (10_000, 10 << 20, Duration::ZERO);
    let (group, subscription, attempt) = (GROUP, None, Attempt::First);
    ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt }
}

fn one_item(mut reply: PutReply) -> Vec<RecordResult> {
    assert_eq!(reply.results.len(), 1);
    reply.results.remove(0)
}

fn texts(reply: &ReadReply) -> Vec<String> {
    reply.records.iter().map(|record| String::from_utf8(record.data.to_vec()).unwrap()).collect()
}

fn item(shard: ShardKey, records: &[&str]) -> PutItem {
    let start = ranges()[shard.shard.0 as usize].start();
    let record = |text: &&str| PutRecordIn {
        hash_key: start,
        partition_key: Some(PartitionKey::new("key".to_owned()).unwrap()),
        data: Bytes::copy_from_slice(text.as_bytes()),
    };
    PutItem { shard, records: records.iter().map(record).collect() }
}

fn ranges() -> Vec<HashKeyRange> {
    HashKeyRange::tiles(NonZeroU32::new(2).unwrap())
}

fn new_shards() -> NewShards {
    let shard = |(range, id)| Shard {
        id: ShardId(id),
        range,
        parents: Parents::None,
        group: GROUP,
        created_s: START.as_secs(),
        opened: START,
        closed: None,
    };
    NewShards {
        stream: STREAM,
        account: AccountId::DEFAULT,
        name: StreamName::new("orders").unwrap(),
        retention: RETENTION,
        shards: ranges().into_iter().zip(0..).map(shard).collect(),
        retention_change: MapVersion(0),
    }
}

fn stored(results: &[RecordResult]) -> Vec<Counter> {
    let counter = |record_result: &RecordResult| match record_result {
        RecordResult::Stored { counter, .. } => Some(*counter),
        _ => None,
    };
    results.iter().filter_map(counter).collect()
}

fn writes_per_second(records: u64) -> ShardLimits {
    ShardLimits { write_records_per_second: NonZeroU64::new(records).unwrap(), ..ShardLimits::default() }
}

#[tokio::test(start_paused = true)]
async fn records_are_read_as_written_at_the_numbers_that_were_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let both = world.request(1, vec![item(FIRST, &["a", "b"]), item(SECOND, &["x"])]);
    let results = world.storage.put(both, Attempt::First).await.unwrap().results;
    let later = world.put(2, FIRST, &["c"]).await;
    let reply = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&reply), ["a", "b", "c"]);
    let counters: Vec<Counter> = reply.records.iter().map(|record| record.counter).collect();
    assert_eq!(counters, [stored(&results[0]), stored(&later)].concat());
    assert!(counters.is_sorted_by(|earlier, later| earlier < later), "{counters:?}");
    assert_eq!(world.texts(SECOND).await, ["x"]);
    assert_eq!((reply.millis_behind_latest, reply.ended), (0, false));

    let one = ReadRequest { records_max: 1, ..read_of(FIRST, Counter::ZERO) };
    world.pass(Duration::from_secs(5)).await;
    let page = world.storage.read(one).await.unwrap();
    assert_eq!(texts(&page), ["a"]);
    assert!((5_000..60_000).contains(&page.millis_behind_latest), "{}", page.millis_behind_latest);
    assert_eq!(texts(&world.read(FIRST, page.next).await), ["b", "c"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn encrypted_records_are_read_unchanged_and_their_overhead_is_not_counted() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let encrypted = |byte: u8| Bytes::from(vec![byte; ENCRYPTION_OVERHEAD_BYTES + 100]);
    let mut items = vec![item(FIRST, &["a", "b", "c"])];
    for (record, byte) in items[0].records.iter_mut().skip(1).zip([1, 2]) {
        (record.partition_key, record.data) = (None, encrypted(byte));
    }
    let results = one_item(world.storage.put(world.request(1, items), Attempt::First).await.unwrap());
    assert_eq!(stored(&results).len(), 3);
    let read_up_to = async |bytes_max| {
        let read = ReadRequest { bytes_max, ..read_of(FIRST, Counter::ZERO) };
        let records = world.storage.read(read).await.unwrap().records;
        records.into_iter().map(|record| (record.partition_key, record.data)).collect::<Vec<_>>()
    };
    let plain = (Some(Bytes::from_static(b"key")), Bytes::from_static(b"a"));
    assert_eq!(read_up_to(4 + 2 * 100).await, [plain.clone(), (None, encrypted(1)), (None, encrypted(2))]);
    assert_eq!(read_up_to(4 + 2 * 100 - 1).await, [plain, (None, encrypted(1))]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_returns_what_fits_in_memory_and_frees_it_with_the_last_record() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    for (id, text) in ["a", "b", "c"].into_iter().enumerate() {
        world.put(id as u128, FIRST, &[&text.repeat(1_000)]).await;
    }
    let others = world.budget.charge(READ_MEMORY_BYTES - 2_000).unwrap();
    let first = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&first), ["a".repeat(1_000)]);
    assert!(first.millis_behind_latest > 0, "there is more");
    let rejected = world.storage.read(read_of(FIRST, first.next)).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    let next = first.next;
    drop(first);
    assert_eq!(texts(&world.read(FIRST, next).await), ["b".repeat(1_000)]);
    drop(others);
    assert_eq!(texts(&world.read(FIRST, next).await), ["b".repeat(1_000), "c".repeat(1_000)]);
    assert_eq!(world.budget.free_bytes(), READ_MEMORY_BYTES);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_without_a_scan_permit_is_throttled_unless_it_is_at_the_tip() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let old = stored(&world.put(1, FIRST, &["old"]).await)[0];
    for _ in 0..2 {
        world.pass(Duration::from_secs(20)).await;
    }
    let tip = stored(&world.put(2, FIRST, &["new"]).await)[0];
    // Wait for a flush: records at the tip need not be in memory.
    world.pass(Duration::from_secs(20)).await;
    assert_eq!(world.store.unflushed_bytes(), 0);
    let taken = world.scans.forget_permits(world.scans.available_permits());
    let rejected = timeout(Duration::from_secs(1), world.storage.read(read_of(FIRST, old))).await;
    let rejected = rejected.expect("it is throttled before its caller times out");
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::ReadBytes, .. })), "{rejected:?}");
    let at_tip = timeout(Duration::from_secs(1), world.read(FIRST, tip)).await;
    assert_eq!(texts(&at_tip.expect("it gets a permit")), ["new"]);
    world.scans.add_permits(taken);
    assert_eq!(world.texts(FIRST).await, ["old", "new"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_stays_at_the_tip_while_it_waits() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let latest = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    world.scans.forget_permits(world.scans.available_permits());
    let (woken, ()) = tokio::join!(world.follow(FIRST, latest, Duration::from_secs(3_600)), async {
        // The log advances through writes to another shard.
        world.put(1, SECOND, &["other"]).await;
        for _ in 0..2 {
            world.pass(Duration::from_secs(20)).await;
        }
        world.put(2, FIRST, &["new"]).await;
    });
    assert_eq!(texts(&woken.unwrap()), ["new"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_caught_up_reader_causes_no_store_scan() {
    let dir = tempfile::tempdir().unwrap();
    let store = CountedStore::new(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let world = world.with_shards().await;
    world.put(1, FIRST, &["x"]).await;
    let page = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&page), ["x"]);
    store.scan_count();
    assert!(!world.read(FIRST, page.next).await.ended);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert!(world.read(FIRST, page.next).await.ended);
    assert_eq!(store.scan_count(), 0);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_scan_returns_at_least_one_record_and_the_next_one_continues() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::starting_at(START));
    let env = Env { clock: Arc::clone(&clock) as _, ..Env::simulated(START, 1) };
    let store = CountedStore { slow_by: Some(clock), ..CountedStore::default() };
    let world = World::start_in(env, dir.path(), Arc::new(store), None, log_options()).await.with_shards().await;
    for (id, text) in (1..).zip(["a", "b", "c"]) {
        world.put(id, FIRST, &[text]).await;
    }
    let mut from = Counter::ZERO;
    for text in ["a", "b", "c"] {
        let page = world.read(FIRST, from).await;
        assert_eq!(texts(&page), [text]);
        assert!(page.millis_behind_latest > 0, "there may be more");
        from = page.next;
    }
    let end = world.read(FIRST, from).await;
    assert_eq!((texts(&end), end.millis_behind_latest), (Vec::new(), 0));
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_scan_releases_its_permit() {
    let dir = tempfile::tempdir().unwrap();
    let store = CountedStore::new(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let world = world.with_shards().await;
    for id in 0..20 {
        world.put(id, FIRST, &["a"]).await;
    }
    store.visited();
    let permits = world.scans.available_permits();
    let mut read = world.storage.read(read_of(FIRST, Counter::ZERO));
    while futures::poll!(&mut read).is_pending() && world.scans.available_permits() == permits {
        tokio::task::yield_now().await;
    }
    drop(read);
    while world.scans.available_permits() < permits {
        tokio::task::yield_now().await;
    }
    assert_eq!(store.visited(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn records_before_corruption_are_returned_and_the_next_read_fails() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["good"]).await;
    world.put(2, FIRST, &["bad"]).await;
    let (bucket, mut newest) = (Family::Bucket(world.store.buckets()[0]), Vec::new());
    let scanned = world.store.scan(bucket, &[], &[0xff], Direction::Descending, &mut |key, _| {
        newest = key.to_vec();
        ControlFlow::Break(())
    });
    scanned.unwrap();
    let mut corruption = Batch::new();
    corruption.put(bucket, &newest, b"no chunk");
    world.store.write(corruption).unwrap();
    let before = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&before), ["good"]);
    assert!(before.millis_behind_latest > 0, "there is more");
    let reported = world.storage.read(read_of(FIRST, before.next)).await;
    assert!(matches!(reported, Err(NodeError::Corrupt { .. })), "{reported:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_memory_that_other_responses_release() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["a"]).await;
    let others = world.budget.charge(READ_MEMORY_BYTES).unwrap();
    let released = async {
        world.env.sleep(Duration::from_millis(300)).await;
        drop(others);
    };
    let (texts, ()) = tokio::join!(world.texts(FIRST), released);
    assert_eq!(texts, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_until_its_shard_has_new_records() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["before"]).await;
    let old = world.follow(FIRST, Counter::ZERO, Duration::from_secs(60)).await.unwrap();
    assert_eq!(texts(&old), ["before"], "existing records are returned at once");

    let begun = world.env.clock.monotonic();
    let nothing = world.follow(FIRST, old.next, Duration::from_secs(20)).await.unwrap();
    assert_eq!((texts(&nothing), nothing.millis_behind_latest), (Vec::new(), 0));
    let waited = world.env.clock.monotonic() - begun;
    assert!(waited >= Duration::from_secs(20), "{waited:?}");

    let begun = world.env.clock.monotonic();
    let (woken, ()) = tokio::join!(world.follow(FIRST, old.next, Duration::from_secs(3_600)), async {
        // A write to another shard of the group does not wake it.
        world.put(2, SECOND, &["other"]).await;
        world.settle().await;
        world.put(3, FIRST, &["after"]).await;
    });
    assert_eq!(texts(&woken.unwrap()), ["after"]);
    let waited = world.env.clock.monotonic() - begun;
    assert!(waited < Duration::from_secs(600), "woken by the commit: {waited:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_sealed_shard_rejects_puts_and_its_readers_reach_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["last"]).await;
    let tip = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    let (woken, endings) = tokio::join!(world.follow(FIRST, tip, Duration::from_secs(3_600)), async {
        world.settle().await;
        world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap()
    });
    assert!(woken.unwrap().ended, "the seal wakes a long poll");
    assert_eq!(put_one(&world, 2, "late").await, [RecordResult::Closed]);
    let both = world.request(3, vec![item(FIRST, &["late"]), item(SECOND, &["in time"])]);
    let results = world.storage.put(both, Attempt::First).await.unwrap().results;
    assert_eq!(results[0], [RecordResult::Closed]);
    assert_eq!(stored(&results[1]).len(), 1, "the other shard accepts records");
    let end = world.read(FIRST, Counter::ZERO).await;
    assert_eq!((texts(&end), end.ended), (vec!["last".to_owned()], true));
    assert!(endings[0].closed >= end.records[0].arrival, "the end is not before the last record");

    world.pass(Duration::from_secs(60)).await;
    let all = world.storage.seal(GROUP, STREAM, Arc::new([SECOND.shard, FIRST.shard])).await.unwrap();
    assert_eq!(all.iter().map(|ending| ending.epoch.shard).collect::<Vec<_>>(), [SECOND.shard, FIRST.shard]);
    assert_eq!(all[1], endings[0], "a repeated seal returns the original ending");
    assert!(all[0].closed > all[1].closed);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_seal_returns_the_original_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = put_one(&world, 1, "in time").await;
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    let again = world.storage.put(world.request(1, vec![item(FIRST, &["in time"])]), Attempt::Retry).await.unwrap();
    assert_eq!(one_item(again), before, "not closed: it would go to the children a second time");
    let new = world.storage.put(world.request(2, vec![item(FIRST, &["late"])]), Attempt::Retry).await.unwrap();
    assert_eq!(one_item(new), [RecordResult::Closed]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_outside_the_deduplication_window_is_not_sent_to_child_shards() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let of_one = world.request(1, vec![item(FIRST, &["once"])]);
    let of_both = world.request(2, vec![item(FIRST, &["once"]), item(SECOND, &["once"])]);
    for request in [&of_one, &of_both] {
        world.storage.put(Arc::clone(request), Attempt::First).await.unwrap();
    }
    // Long enough for the next put to evict them from the deduplication table.
    world.pass(Duration::from_secs(400)).await;
    world.put(3, SECOND, &["later"]).await;
    let young = world.request(4, vec![item(FIRST, &["late"]), item(SECOND, &["in time"])]);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    for request in [of_one, of_both] {
        let again = world.storage.put(request, Attempt::Retry).await.unwrap();
        let is_too_old = |record_result: &RecordResult| *record_result == RecordResult::TooOld;
        assert!(again.results.iter().flatten().all(is_too_old), "the outcome is unknown: {again:?}");
    }
    let results = world.storage.put(young, Attempt::Retry).await.unwrap().results;
    assert_eq!(results[0], [RecordResult::Closed], "an earlier attempt would have been recorded");
    assert_eq!(stored(&results[1]).len(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_overtaken_by_its_first_attempt_does_not_report_a_closed_shard() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    let request = world.request(1, vec![item(FIRST, &["once"])]);
    let mut again = Box::pin(world.storage.put(Arc::clone(&request), Attempt::Retry));
    // The retry has found no earlier attempt and waits for the shard's budget.
    assert!(futures::poll!(&mut again).is_pending());
    let first = one_item(world.storage.put(request, Attempt::First).await.unwrap());
    assert_eq!(stored(&first).len(), 1);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert_eq!(one_item(again.await.unwrap()), first);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_the_group_does_not_have_is_not_sealed() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let rejected = world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard, ShardId(77)])).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn shards_can_be_sealed_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.writable.reject("the disk is full".to_owned());
    assert!(world.storage.put(world.request(1, vec![item(FIRST, &["x"])]), Attempt::First).await.is_err());
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_when_its_stream_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let tip = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    let (read, ()) = tokio::join!(world.follow(FIRST, tip, Duration::from_secs(3_600)), async {
        world.settle().await;
        world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    });
    assert!(matches!(read, Err(NodeError::NoSuchShard { .. })), "{read:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn long_polls_use_the_read_bytes_of_a_shard_but_not_its_read_calls() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    world.put(1, FIRST, &["x"]).await;
    for _ in 0..50 {
        world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await.unwrap();
    }
    for _ in 0..5 {
        world.read(FIRST, Counter::ZERO).await;
    }
    let large = "x".repeat(1 << 20);
    for id in 0..3 {
        world.pass(Duration::from_secs(1)).await;
        world.put(10 + id, FIRST, &[&large]).await;
    }
    world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await.unwrap();
    let rejected = world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await;
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::ReadBytes, .. })), "{rejected:?}");
    let again = ReadRequest { attempt: Attempt::Retry, ..read_of(FIRST, Counter::ZERO) };
    let reply = world.storage.read(again).await.expect("a retry is not throttled for a reply that was lost");
    assert_eq!(reply.records.len(), 4);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_consumer_has_its_own_read_budget_and_one_subscription() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    let read = async |id: u128, begins| {
        let (consumer, begun) = (MapVersion(9), world.env.now());
        let subscription = SubscriptionRead { consumer, subscription: RequestId(id), begun, begins };
        let (wait_max, subscription) = (Duration::from_secs(1), Some(subscription));
        world.storage.read(ReadRequest { wait_max, subscription, ..read_of(FIRST, Counter::ZERO) }).await
    };
    world.put(1, FIRST, &["x"]).await;
    assert_eq!(texts(&read(1, true).await.unwrap()), ["x"]);
    for _ in 0..5 {
        world.read(FIRST, Counter::ZERO).await;
    }
    let early = read(2, true).await;
    assert!(matches!(early, Err(NodeError::SubscriptionInUse { .. })), "{early:?}");
    world.pass(Duration::from_secs(5)).await;
    assert_eq!(texts(&read(2, true).await.unwrap()), ["x"]);
    let over = read(1, false).await;
    assert!(matches!(over, Err(NodeError::SubscriptionTakenOver)), "{over:?}");

    let large = "x".repeat(1 << 20);
    for id in 0..3 {
        world.pass(Duration::from_secs(1)).await;
        world.put(10 + id, FIRST, &[&large]).await;
    }
    assert_eq!(read(2, false).await.unwrap().records.len(), 4);
    let rejected = read(2, false).await;
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::ReadBytes, .. })), "{rejected:?}");
    world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_failed_for_lack_of_memory_can_restart_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["x"]).await;
    let read = async |id, begins| {
        let (consumer, begun) = (MapVersion(9), world.env.now());
        let subscription = SubscriptionRead { consumer, subscription: RequestId(id), begun, begins };
        let (wait_max, subscription) = (Duration::from_millis(1), Some(subscription));
        world.storage.read(ReadRequest { wait_max, subscription, ..read_of(FIRST, Counter::ZERO) }).await
    };
    assert_eq!(texts(&read(1, true).await.unwrap()), ["x"]);
    world.pass(Duration::from_secs(5)).await;
    let others = world.budget.charge(READ_MEMORY_BYTES).unwrap();
    let rejected = read(2, true).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    drop(others);
    assert_eq!(texts(&read(1, false).await.unwrap()), ["x"], "the previous subscription continues");
    assert_eq!(texts(&read(3, true).await.unwrap()), ["x"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn latest_is_fixed_at_the_call_and_a_timestamp_finds_its_first_record() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["before"]).await;
    let latest = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    world.pass(Duration::from_secs(10)).await;
    let at = world.env.clock.wall();
    world.put(2, FIRST, &["after"]).await;
    assert_eq!(texts(&world.read(FIRST, latest).await), ["after"]);
    let found = world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(at)).await.unwrap();
    assert_eq!(texts(&world.read(FIRST, found).await), ["after"]);
    let start = world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await.unwrap();
    assert_eq!(texts(&world.read(FIRST, start).await), ["before", "after"]);
    let unknown = ShardKey { stream: StreamUid(8), shard: ShardId(0) };
    let error = world.storage.locate(GROUP, unknown, ReadStart::Latest).await;
    assert!(matches!(error, Err(NodeError::NoSuchShard { .. })), "{error:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_timestamp_search_is_rejected_without_a_scan_permit() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["x"]).await;
    let taken = world.scans.forget_permits(world.scans.available_permits());
    let rejected = world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    world.scans.add_permits(taken);
    world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i8_records_beyond_the_budget_are_throttled_individually_until_it_refills() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(2))).await;
    let results = world.put(1, FIRST, &["a", "b", "c"]).await;
    assert_eq!(stored(&results[..2]).len(), 2, "{results:?}");
    assert!(matches!(results[2], RecordResult::Throttled { .. }), "{results:?}");
    let other = world.put(2, SECOND, &["x"]).await;
    assert_eq!(stored(&other).len(), 1, "another shard has a budget of its own");
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(stored(&world.put(3, FIRST, &["c"]).await).len(), 1);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(world.texts(FIRST).await, ["a", "b", "c"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn no_record_after_a_throttled_one_is_written_to_its_shard_by_the_same_call() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    let large = "x".repeat(1 << 20);
    let results = world.put(1, FIRST, &["first", &large, &large, "", "last"]).await;
    let rejected = results.iter().skip_while(|record_result| matches!(record_result, RecordResult::Stored { .. }));
    assert_eq!(stored(&results[..2]).len(), 2, "{results:?}");
    assert!(
        rejected.clone().all(|record_result| matches!(record_result, RecordResult::Throttled { .. })),
        "{results:?}"
    );
    assert_eq!(rejected.count(), 3, "not even the empty one");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn queued_puts_share_an_entry_and_get_separate_results() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = world.storage.state_hash(GROUP).await.unwrap().applied;
    let names: Vec<String> = (0..50).map(|number| format!("record {number}")).collect();
    let puts = names.iter().zip(1..).map(|(name, id)| put_one(&world, id, name));
    let results = futures::future::join_all(puts).await.concat();
    let entries = world.storage.state_hash(GROUP).await.unwrap().applied - before;
    assert_eq!(entries, 3, "two go alone, since an idle group waits for nothing, and the others together");
    let reply = world.read(FIRST, Counter::ZERO).await;
    let written: Vec<_> = reply.records.iter().map(|record| record.counter).zip(texts(&reply)).collect();
    assert_eq!(written, stored(&results).into_iter().zip(names).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn large_puts_are_not_batched() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = world.storage.state_hash(GROUP).await.unwrap().applied;
    let large = "x".repeat(128 << 10);
    let puts = (1..=6).map(|id| put_one(&world, id, &large));
    let results = futures::future::join_all(puts).await.concat();
    assert_eq!(stored(&results).len(), 6);
    assert_eq!(world.storage.state_hash(GROUP).await.unwrap().applied - before, 6, "an entry each");
}

#[tokio::test(start_paused = true)]
async fn a_full_batch_is_sent_without_waiting_for_an_entry_to_complete() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = world.storage.state_hash(GROUP).await.unwrap().applied;
    let quarter = "x".repeat(32 << 10);
    let puts = (1..=14).map(|id| put_one(&world, id, &quarter));
    let results = futures::future::join_all(puts).await.concat();
    assert_eq!(stored(&results).len(), 14);
    let entries = world.storage.state_hash(GROUP).await.unwrap().applied - before;
    assert_eq!(entries, 5, "two alone, and three of four each");
}

#[tokio::test(start_paused = true)]
async fn i12_a_request_queued_with_its_retry_is_applied_once_with_the_same_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(4))).await;
    let ahead = [world.put(1, SECOND, &["x"]), world.put(2, SECOND, &["y"])];
    let three = world.request(3, vec![item(FIRST, &["a", "b", "c"])]);
    let used_up = world.request(4, vec![item(FIRST, &["d"])]);
    let put = |request: &Arc<PutRequest>, attempt| world.storage.put(Arc::clone(request), attempt);
    let (_, first, again, other) = tokio::join!(
        futures::future::join_all(ahead),
        put(&three, Attempt::First),
        put(&three, Attempt::Retry),
        put(&used_up, Attempt::First),
    );
    let first = one_item(first.unwrap());
    assert_eq!(first, one_item(again.unwrap()));
    assert_eq!(stored(&first).len(), 3);
    assert!(matches!(one_item(other.unwrap())[..], [RecordResult::Throttled { .. }]), "the retry was charged");
    assert_eq!(world.texts(FIRST).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_caller_drops_only_its_own_queued_put() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(3))).await;
    let ahead = futures::future::join_all([world.put(1, SECOND, &["x"]), world.put(2, SECOND, &["y"])]);
    let gone = world.put(3, FIRST, &["gone", "with", "it"]);
    let stays = world.put(4, SECOND, &["z"]);
    let mut gone = Box::pin(gone);
    let (_, _, stays) = tokio::join!(
        ahead,
        async {
            assert!(futures::poll!(&mut gone).is_pending());
            drop(gone);
        },
        stays
    );
    assert_eq!(stored(&stays).len(), 1);
    let after = world.put(5, FIRST, &["a", "b", "c"]).await;
    assert_eq!(stored(&after).len(), 3, "the cancelled put was refunded");
    assert_eq!(world.texts(FIRST).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_log_drops_cancelled_puts_and_redirects_new_ones() {
    const PUT_BYTES: u64 = 64 << 10;
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let send = |request: &Arc<PutRequest>| world.storage.put(Arc::clone(request), Attempt::First);
    let text = "x".repeat(PUT_BYTES as usize);
    let requests: Vec<_> = (1..=100).map(|id| world.request(id, vec![item(FIRST, &[&text])])).collect();
    world.hangs.store(true, Ordering::Relaxed);
    let mut puts: Vec<_> = requests.iter().map(send).collect();
    for put in &mut puts {
        assert!(futures::poll!(put).is_pending());
    }
    world.settle().await;
    let more = world.request(101, vec![item(FIRST, &["x"])]);
    let rejected = futures::poll!(send(&more));
    assert!(matches!(rejected, Poll::Ready(Err(NodeError::NotLeader { leader: None, .. }))), "{rejected:?}");
    let deadline = world.env.clock.monotonic() + Duration::from_secs(1);
    let search = world.router.call(GROUP, deadline, |node| {
        let more = Arc::clone(&more);
        async move { node.put(more, Attempt::First).await }
    });
    let rejected = search.await;
    assert!(matches!(rejected, Err(NodeError::NotLeader { .. })), "there is no other leader: {rejected:?}");
    assert!(world.env.clock.monotonic() <= deadline);
    drop(puts);
    assert!(requests.iter().all(|request| Arc::strong_count(request) == 1), "cancelled puts are still referenced");

    world.hangs.store(false, Ordering::Relaxed);
    world.settle().await;
    let written = world.read(FIRST, Counter::ZERO).await.records.len() as u64;
    let in_flight_bytes = u64::from(InFlight::bytes_for_segments(log_options().segment_bytes));
    assert!(written * PUT_BYTES <= in_flight_bytes, "{written} cancelled puts were written");
    assert_eq!(stored(&put_one(&world, 102, "after").await).len(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retried_request_is_applied_once_with_the_same_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let request = world.request(1, vec![item(FIRST, &["a", "b"]), item(SECOND, &["x"])]);
    let first = world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap();
    let second = world.storage.put(Arc::clone(&request), Attempt::Retry).await.unwrap();
    assert_eq!(first.results, second.results);
    world.pass(Duration::from_secs(400)).await;
    let old = world.storage.put(request, Attempt::Retry).await.unwrap();
    assert!(
        old.results
            .iter()
            .flatten()
            .all(|record_result| matches!(record_result, RecordResult::Stored { .. } | RecordResult::TooOld))
    );
    assert_eq!(world.texts(FIRST).await, ["a", "b"]);
    assert_eq!(world.texts(SECOND).await, ["x"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_does_not_claim_records_that_the_first_attempt_throttled() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(2))).await;
    let request = world.request(1, vec![item(FIRST, &["a", "b", "c"])]);
    let first = one_item(world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap());
    assert!(matches!(first[2], RecordResult::Throttled { .. }), "{first:?}");
    tokio::time::advance(Duration::from_secs(60)).await;
    let second = one_item(world.storage.put(Arc::clone(&request), Attempt::Retry).await.unwrap());
    assert_eq!((&second[..2], second[2]), (&first[..2], RecordResult::TooOld));
    assert_eq!(world.texts(FIRST).await, ["a", "b"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_records_vanish_soon_after_their_retention_and_not_before() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let put_at = world.env.clock.wall();
    let old = stored(&world.put(1, FIRST, &["old"]).await)[0];
    world.pass(Duration::from_secs(3600)).await;
    world.put(2, FIRST, &["young"]).await;
    world.pass(RETENTION - Duration::from_secs(3600 + 120)).await;
    while world.texts(FIRST).await == ["old", "young"] {
        world.pass(Duration::from_secs(1)).await;
    }
    let vanished_at = world.env.clock.wall();
    assert_eq!(world.texts(FIRST).await, ["young"]);
    assert!(vanished_at >= put_at.plus(RETENTION), "it vanished early");
    assert!(vanished_at <= put_at.plus(RETENTION + Duration::from_secs(60)), "it was served too long");
    assert!(world.read(FIRST, old).await.next > old, "a reader of expired data advances");
    world.pass(Duration::from_secs(3600)).await;
    world.pass(Duration::from_secs(10)).await;
    let empty = world.read(FIRST, Counter::ZERO).await;
    assert_eq!((texts(&empty), empty.millis_behind_latest), (Vec::new(), 0));
    let next = stored(&world.put(3, FIRST, &["new"]).await)[0];
    assert!(empty.next <= next, "nothing new is skipped");
    assert_eq!(texts(&world.read(FIRST, empty.next).await), ["new"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i1_a_restart_keeps_every_acknowledged_record_at_its_number() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::fresh(dir.path()).await;
    let mut acknowledged = Vec::new();
    for run in 0..3u128 {
        for number in 0..10 {
            let id = run * 100 + number;
            acknowledged.extend(stored(&world.put(id, FIRST, &[&id.to_string()]).await));
            if run == 1 && number == 5 {
                // Wait for a flush, so that only part of the log is replayed.
                world.pass(Duration::from_secs(61)).await;
            }
        }
        let (left, now) = world.crash().await;
        world = World::start(dir.path(), left, now, None, log_options()).await;
        let reply = world.read(FIRST, Counter::ZERO).await;
        let counters: Vec<Counter> = reply.records.iter().map(|record| record.counter).collect();
        assert_eq!(counters, acknowledged, "after run {run}");
        let again = world.put(run * 100 + 9, FIRST, &["again"]).await;
        assert_eq!(stored(&again), acknowledged[acknowledged.len() - 1..], "deduplicated across the restart");
    }
    assert!(acknowledged.is_sorted_by(|earlier, later| earlier < later), "I3");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_full_log_rejects_puts_and_lets_streams_be_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let log = Options { segment_bytes: 1 << 20, entry_bytes_max: 256 << 10, quota_bytes: 6 << 20, ..log_options() };
    let world = World::start(dir.path(), MemoryStore::new(), START, None, log).await;
    world.storage.create_shards(GROUP, Arc::new(new_shards())).await.unwrap();
    let big = "x".repeat(200 << 10);
    let mut kept = 0;
    let error = loop {
        match world.storage.put(world.request(kept, vec![item(FIRST, &[&big])]), Attempt::First).await {
            Ok(_) => kept += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, NodeError::Unavailable { .. }), "{error}");
    assert_eq!(world.read(FIRST, Counter::ZERO).await.records.len() as u128, kept, "what was acknowledged is there");
    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn the_largest_record_survives_a_crash_and_is_read_alone() {
    let dir = tempfile::tempdir().unwrap();
    let log = Options { quota_bytes: 256 << 20, ..Options::default() };
    let mut world = World::start(dir.path(), MemoryStore::new(), START, None, log.clone()).await.with_shards().await;
    let largest = "x".repeat(anabranch_types::limits::RECORD_BYTES_MAX as usize - "key".len());
    for id in 1..=2 {
        assert_eq!(stored(&world.put(id, FIRST, &[&largest]).await).len(), 1);
    }
    let (left, now) = world.crash().await;
    world = World::start(dir.path(), left, now, None, log).await;
    let reply = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(reply.records.iter().map(|record| record.data.len()).collect::<Vec<_>>(), [largest.len()]);
    let rest = world.read(FIRST, reply.next).await;
    assert_eq!(rest.records.iter().map(|record| record.data.len()).collect::<Vec<_>>(), [largest.len()]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_handed_over_does_not_offer_itself_as_a_leader_again() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    assert_eq!(world.storage.report().await.unwrap().len(), 1);
    world.storage.hand_over(Duration::from_secs(1)).await;
    let reported = world.storage.report().await;
    assert!(matches!(reported, Err(NodeError::Unavailable { .. })), "{reported:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_that_it_rejects_writes() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    assert!(!world.storage.report().await.unwrap()[0].refuses_writes);
    world.writable.reject("the disk is nearly full".to_owned());
    assert!(world.storage.report().await.unwrap()[0].refuses_writes);
    world.writable.allow();
    assert!(!world.storage.report().await.unwrap()[0].refuses_writes);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_stalled_disk_reports_that_it_rejects_writes() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.hangs.store(true, Ordering::Relaxed);
    let report_meanwhile = async {
        for _ in 0..3 {
            world.settle().await;
        }
        let reported = world.storage.report().await.unwrap();
        world.hangs.store(false, Ordering::Relaxed);
        reported[0].refuses_writes
    };
    let (results, refuses_writes) = tokio::join!(put_one(&world, 1, "late"), report_meanwhile);
    assert_eq!((stored(&results).len(), refuses_writes), (1, true));
    world.settle().await;
    assert!(!world.storage.report().await.unwrap()[0].refuses_writes);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_rejects_writes_still_expires_and_drops() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["old"]).await;
    world.writable.reject("the disk is nearly full".to_owned());
    let error = world.storage.put(world.request(2, vec![item(FIRST, &["more"])]), Attempt::First).await;
    assert!(matches!(error, Err(NodeError::Unavailable { .. })), "{error:?}");
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn creating_shards_on_a_follower_with_a_full_disk_returns_not_leader() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    // This replica has not heard from its group yet.
    let (group, replica) = (GroupId(2), ReplicaId(2));
    let follower = HostParts {
        group,
        initial_members: Vec::new(),
        replica,
        log: world.log.group(group),
        store: Arc::new(MemoryStore::new()),
        home: None,
        writable: world.writable.clone(),
    };
    world.storage.host(follower, world.router.clone()).await.unwrap();
    world.writable.reject("the disk is full".to_owned());
    let rejected = world.storage.create_shards(group, Arc::new(new_shards())).await;
    assert!(matches!(rejected, Err(NodeError::NotLeader { .. })), "{rejected:?}");
    let rejected = world.storage.create_shards(GROUP, Arc::new(new_shards())).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_longer_retention_keeps_earlier_records_across_a_crash_and_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["old"]).await;
    world.writable.reject("the disk is nearly full".to_owned());
    let (change, retention) = (MapVersion(7), RETENTION * 2);
    let new = NewRetention { stream: STREAM, retention, change };
    world.storage.set_retention(GROUP, new).await.unwrap();
    let earlier = NewRetention { retention: RETENTION, change: MapVersion(6), ..new };
    world.storage.set_retention(GROUP, earlier).await.unwrap();
    world.pass(RETENTION + Duration::from_secs(30)).await;
    assert_eq!(world.texts(FIRST).await, ["old"]);
    let (left, now) = world.crash().await;
    world = World::start(dir.path(), left, now, None, log_options()).await;
    world.pass(Duration::from_secs(30)).await;
    assert_eq!(world.texts(FIRST).await, ["old"]);
    world.pass(RETENTION).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    assert_eq!(world.store.buckets(), [], "its bucket is dropped");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_shorter_retention_hides_records_at_once_and_other_groups_ignore_it() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let new = |retention, change| NewRetention { stream: STREAM, retention, change: MapVersion(change) };
    world.storage.set_retention(GROUP, new(RETENTION * 2, 7)).await.unwrap();
    world.put(1, FIRST, &["old"]).await;
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.put(2, FIRST, &["new"]).await;
    assert_eq!(world.texts(FIRST).await, ["old", "new"]);
    world.storage.set_retention(GROUP, new(RETENTION, 8)).await.unwrap();
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, ["new"]);
    world.storage.set_retention(GROUP, new(RETENTION * 2, 9)).await.unwrap();
    assert_eq!(world.texts(FIRST).await, ["new"], "what was trimmed does not come back");
    let absent = NewRetention { stream: StreamUid(STREAM.0 + 1), ..new(RETENTION, 9) };
    world.storage.set_retention(GROUP, absent).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_that_meets_no_expired_record_does_not_search_for_their_end() {
    let dir = tempfile::tempdir().unwrap();
    let store = CountedStore::new(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let world = world.with_shards().await;
    // Its bucket is open for 30 hours.
    let long = NewShards { stream: StreamUid(STREAM.0 + 1), retention: RETENTION * 30, ..new_shards() };
    world.storage.create_shards(GROUP, Arc::new(long)).await.unwrap();
    for id in 0..20 {
        world.put(id, FIRST, &["old"]).await;
    }
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.pass(Duration::from_secs(10)).await;
    let tip = world.read(FIRST, Counter::ZERO).await.next;
    for id in 20..40 {
        world.put(id, FIRST, &["new"]).await;
    }
    assert_eq!(world.store.buckets().len(), 1);
    store.scan_count();
    let new = world.read(FIRST, tip).await;
    assert_eq!((new.records.len(), store.scan_count()), (20, 2));
    assert_eq!((world.read(FIRST, new.next).await.records.len(), store.scan_count()), (0, 0));
    assert_eq!(world.texts(FIRST).await, ["new"; 20], "a read from the start skips the expired records");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_does_not_tick_for_buckets_kept_by_a_longer_retention() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let long = StreamUid(STREAM.0 + 1);
    let other = NewShards { stream: long, retention: RETENTION * 30, ..new_shards() };
    world.storage.create_shards(GROUP, Arc::new(other)).await.unwrap();
    world.put(1, FIRST, &["old"]).await;
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    let applied = world.storage.state_hash(GROUP).await.unwrap().applied;
    for _ in 0..10 {
        world.pass(Duration::from_secs(60)).await;
    }
    assert_eq!(world.storage.state_hash(GROUP).await.unwrap().applied, applied, "nothing was due");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn the_group_with_most_unflushed_state_is_flushed_when_all_together_hold_too_much() {
    let dir = tempfile::tempdir().unwrap();
    let log = Options { quota_bytes: 256 << 20, ..log_options() };
    let world = World::start(dir.path(), MemoryStore::new(), START, None, log).await.with_shards().await;
    let (small, large) = (GroupId(2), GROUP);
    let store = Arc::new(MemoryStore::new());
    let parts = HostParts {
        group: small,
        initial_members: vec![(ReplicaId(2), NodeId(1))],
        replica: ReplicaId(2),
        log: world.log.group(small),
        store: Arc::clone(&store) as _,
        home: None,
        writable: world.writable.clone(),
    };
    world.storage.host(parts, world.router.clone()).await.unwrap();
    world.storage.create_shards(small, Arc::new(new_shards())).await.unwrap();
    let mib = "x".repeat(1 << 20);
    let put = async |id: u128, group: GroupId| {
        let request = PutRequest { group, ..(*world.request(id, vec![item(FIRST, &[&mib])])).clone() };
        world.storage.put(Arc::new(request), Attempt::First).await.unwrap();
    };
    for id in 0..10 {
        put(id, small).await;
        put(100 + id, large).await;
    }
    world.settle().await;
    assert_eq!((world.store.stats().flushes, store.stats().flushes), (0, 0), "20 MiB are little");
    for id in 200..213 {
        put(id, large).await;
    }
    world.settle().await;
    assert_eq!((world.store.stats().flushes, store.stats().flushes), (1, 0), "33 MiB are too much");
    let (large, small) = (world.store.unflushed_bytes(), store.unflushed_bytes());
    assert!(large < small, "{large} bytes of the larger one, {small} of the smaller one");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_expired_buckets_leave_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let shared = SharedResources::new(&SharedOptions::default()).unwrap();
    let store = RocksStore::open(&dir.path().join("state"), &StoreOptions::default(), &shared).unwrap();
    let (log, store) = (dir.path().join("log"), Arc::new(store));
    let world = World::start_on(&log, store, START, None, log_options()).await.with_shards().await;
    world.put(1, FIRST, &["old"]).await;
    world.pass(Duration::from_secs(61)).await;
    let files = world.store.stats().table_files;
    assert!(files > 0, "the record was flushed");
    assert_eq!(world.store.buckets().len(), 1);
    world.pass(RETENTION).await;
    while !world.store.buckets().is_empty() {
        world.pass(Duration::from_secs(10)).await;
        assert!(world.env.clock.wall() < START.plus(2 * RETENTION), "the bucket is never dropped");
    }
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    while world.store.stats().pending_drops > 0 {
        world.pass(Duration::from_secs(10)).await;
        assert!(world.env.clock.wall() < START.plus(2 * RETENTION), "the column family is never removed");
    }
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_records_that_expired_during_downtime_vanish_seconds_after_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["old"]).await;
    let (left, now) = world.crash().await;
    let later = now.plus(RETENTION + Duration::from_secs(3600));
    let world = World::start(dir.path(), left, later, None, log_options()).await;
    // Expiry is not immediate: a wrong clock at boot would permanently delete live records.
    world.settle().await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_a_clock_that_jumps_right_after_the_start_expires_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["kept"]).await;
    let (left, now) = world.crash().await;
    let world = World::start(dir.path(), left, now, None, log_options()).await;
    world.settle().await;
    world.clock.set_wall(now.plus(RETENTION + Duration::from_secs(3600)));
    for _ in 0..60 {
        world.settle().await;
    }
    assert_eq!(world.texts(FIRST).await, ["kept"]);
    world.crash().await;
}

/// Checks expiry on a leader whose clock is a day ahead, with `count` other nodes whose clocks are correct.
async fn expires_by_the_clocks_of(count: u64) {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["kept"]).await;
    let (left, now) = world.crash().await;
    let ahead = now.plus(RETENTION + Duration::from_secs(3600));
    let (env, others) = (Env::simulated(ahead, 1), (0..count).map(|nth| Env::simulated(now, 2 + nth)));
    let others: Vec<Env> = others.collect();
    let world = World::start_with_peers(&others, env, dir.path(), Arc::new(left), None, log_options()).await;
    for _ in 0..60 {
        world.settle().await;
    }
    assert_eq!(world.texts(FIRST).await, ["kept"]);
    world.pass(RETENTION).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new(), "it has expired for all");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_a_leader_whose_clock_is_a_day_ahead_expires_by_the_clocks_of_the_others() {
    expires_by_the_clocks_of(2).await;
}

#[tokio::test(start_paused = true)]
async fn i11_on_two_nodes_a_clock_that_is_a_day_ahead_expires_nothing_by_itself() {
    expires_by_the_clocks_of(1).await;
}

#[tokio::test(start_paused = true)]
async fn i11_while_most_nodes_are_down_data_expires_by_the_last_agreed_time() {
    let dir = tempfile::tempdir().unwrap();
    let [env, others @ ..] = [1, 2, 3].map(|seed| Env::simulated(START, seed));
    let store = Arc::new(MemoryStore::new());
    let world = World::start_with_peers(&others, env, dir.path(), store, None, log_options()).await.with_shards().await;
    world.others_down.store(true, Ordering::Relaxed);
    world.put(1, FIRST, &["old"]).await;
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, ["old"], "no time has been agreed yet");
    world.others_down.store(false, Ordering::Relaxed);
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    world.others_down.store(true, Ordering::Relaxed);
    world.put(2, FIRST, &["young"]).await;
    world.pass(RETENTION - Duration::from_secs(60)).await;
    assert_eq!(world.texts(FIRST).await, ["young"]);
    world.pass(Duration::from_secs(90)).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i8_a_restart_gives_no_second_burst() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Some(writes_per_second(2));
    let world = World::limited(dir.path(), limits).await;
    let results = world.put(1, FIRST, &["a", "b"]).await;
    let RecordResult::Stored { arrival, .. } = results[1] else { panic!("{results:?}") };
    let (left, now) = world.crash().await;
    // The clock is frozen half a second after the put.
    let clock = Arc::new(ManualClock::starting_at(arrival.plus(Duration::from_millis(500))));
    let env = Env { clock, ..Env::simulated(now, 2) };
    let world = World::start_in(env, dir.path(), Arc::new(left), limits, log_options()).await;
    world.read(FIRST, Counter::ZERO).await;
    let results = world.put(2, FIRST, &["c", "d"]).await;
    assert_eq!(stored(&results).len(), 1, "also when it is read first: {results:?}");
    assert_eq!(stored(&world.put(3, SECOND, &["x", "y"]).await).len(), 2, "an idle shard has its burst");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i8_after_a_clock_was_ahead_a_new_leader_reads_back_one_burst_and_gives_no_second() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Some(writes_per_second(2));
    let ahead = START.plus(Duration::from_secs(24 * 3600));
    let world = World::start(dir.path(), MemoryStore::new(), ahead, limits, log_options()).await.with_shards().await;
    for id in 0..10 {
        assert_eq!(stored(&world.put(id, FIRST, &["a"]).await).len(), 1);
        world.settle().await;
    }
    let (left, _) = world.crash().await;
    let store = CountedStore::new(left);
    let env = Env::simulated(START, 2);
    let world = World::start_in(env, dir.path(), Arc::clone(&store) as _, limits, log_options()).await;
    store.visited();
    let results = world.put(10, FIRST, &["b", "c"]).await;
    assert_eq!(store.visited(), 2);
    assert!(stored(&results).len() < 2, "{results:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_after_a_restart_rebuild_each_budget_once() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Some(ShardLimits::default());
    let world = World::limited(dir.path(), limits).await;
    let both = |world: &World, id| world.request(id, vec![item(FIRST, &["a"]), item(SECOND, &["b"])]);
    for id in 0..10 {
        world.storage.put(both(&world, id), Attempt::First).await.unwrap();
    }
    let (left, now) = world.crash().await;
    let env = Env { clock: Arc::new(ManualClock::starting_at(now)), ..Env::simulated(now, 2) };
    let store = CountedStore::new(left);
    let world = World::start_in(env, dir.path(), Arc::clone(&store) as _, limits, log_options()).await;
    store.scan_count();
    let puts = (10..15).map(|id| world.storage.put(both(&world, id), Attempt::First));
    for reply in futures::future::join_all(puts).await {
        assert_eq!(stored(&reply.unwrap().results.concat()).len(), 2);
    }
    assert_eq!(store.scan_count(), 2);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_is_charged_but_not_throttled() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(1))).await;
    world.put(1, FIRST, &["a"]).await;
    let again = world.request(2, vec![item(FIRST, &["b"; 500])]);
    let results = one_item(world.storage.put(again, Attempt::Retry).await.unwrap());
    assert_eq!(stored(&results).len(), 500, "{results:?}");
    let paid = world.put(3, FIRST, &["d"]).await;
    assert!(matches!(paid[0], RecordResult::Throttled { .. }), "it is paid off: {paid:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_of_a_written_put_succeeds_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let request = world.request(1, vec![item(FIRST, &["a"])]);
    let first = world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap();
    world.writable.reject("the disk is nearly full".to_owned());
    let again = world.storage.put(request, Attempt::Retry).await.unwrap();
    assert_eq!(first.results, again.results);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn records_from_a_gateway_with_a_wrong_clock_are_counted_as_rejected() {
    let reported = TestRecorder::default();
    let _guard = metrics::set_default_local_recorder(&reported);
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let (issued, items) = (world.env.now().plus(Duration::from_secs(60)), vec![item(FIRST, &["a", "b"])]);
    let request = PutRequest { group: GROUP, request_id: RequestId(1), issued, items };
    let reply = world.storage.put(Arc::new(request), Attempt::First).await.unwrap();
    assert_eq!(one_item(reply), [RecordResult::TooOld; 2]);
    assert_eq!(reported.rejected.load(Ordering::Relaxed), 2);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_reports_no_unflushed_bytes() {
    let reported = TestRecorder::default();
    let _guard = metrics::set_default_local_recorder(&reported);
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["a"]).await;
    world.settle().await;
    assert_ne!(reported.unflushed.load(Ordering::Relaxed), 0);
    world.storage.remove(GROUP).await;
    assert_eq!(reported.unflushed.load(Ordering::Relaxed), 0);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_clock_set_back_permanently_causes_no_rejected_put() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["a"]).await;
    // Long enough for the next put to evict the first request from the deduplication table.
    world.pass(Duration::from_secs(400)).await;
    world.put(2, FIRST, &["b"]).await;
    world.clock.set_wall(START.minus(Duration::from_secs(86_400)));
    let mut id = 3;
    while world.env.now() > START {
        assert_eq!(stored(&world.put(id, FIRST, &["c"]).await).len(), 1, "while the jump is not trusted");
        world.pass(Duration::from_secs(60)).await;
        id += 1;
    }
    let results = world.put(id, FIRST, &["d"]).await;
    assert_eq!(stored(&results).len(), 1, "{results:?}");
    let counters: Vec<Counter> = world.read(FIRST, Counter::ZERO).await.records.iter().map(|r| r.counter).collect();
    assert!(counters.is_sorted_by(|earlier, later| earlier < later), "I3");
    world.crash().await;
}
