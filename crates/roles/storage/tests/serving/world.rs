//! One storage node with its log on disk, its state in memory and a paused clock.
//!
//! A task on the test's thread drives the log, so the runtime is never idle and paused time does not jump while the
//! disk works. Time advances a millisecond at a time, or in leaps with `World::pass`.

use anabranch_catalog::{Parents, Shard};
use anabranch_cluster::{
    Attempt, NewShards, NodeError, Nodes, PutItem, PutRecordIn, PutReply, PutRequest, ReadReply, ReadRequest,
    RecordResult, Router, ShardKey, StorageNode, ViewWatch, Writable,
};
use anabranch_consensus::{GroupOptions, InFlight};
use anabranch_limiter::ShardLimits;
use anabranch_memory::{MemoryBudget, Pool, Share};
use anabranch_runtime::fs::StdFs;
use anabranch_runtime::{BlockingInPlace, Env, OnFailure, SimulatedClock};
use anabranch_storage::{HostParts, Storage, StorageOptions};
use anabranch_store::{MemoryStore, Store};
use anabranch_types::{
    AccountId, Counter, GroupId, HashKeyRange, Holder, MapVersion, NodeId, PartitionKey, ReplicaId, RequestId, ShardId,
    StreamName, StreamUid, Timestamp,
};
use anabranch_walog::{Options, Step, Walog};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU32, NonZeroU64};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub const GROUP: GroupId = GroupId(1);
pub const STREAM: StreamUid = StreamUid(7);
pub const FIRST: ShardKey = ShardKey { stream: STREAM, shard: ShardId(0) };
pub const SECOND: ShardKey = ShardKey { stream: STREAM, shard: ShardId(1) };
pub const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);
pub const READ_MEMORY_BYTES: usize = 64 << 20;
pub const RETENTION: Duration = Duration::from_secs(24 * 3600);

pub struct World {
    pub env: Env,
    pub clock: Arc<SimulatedClock>,
    pub storage: Arc<Storage>,
    /// Reaches the nodes whose clocks are queried.
    pub router: Router,
    /// Whether all other nodes are down.
    pub others_down: Arc<AtomicBool>,
    pub store: Arc<dyn Store>,
    /// The same as `store`, if that is in memory.
    pub memory: Option<Arc<MemoryStore>>,
    pub log: Walog,
    /// Whether the log's disk is stalled.
    pub hangs: Arc<AtomicBool>,
    pub writable: Writable,
    /// The budget that read responses are charged to.
    pub budget: MemoryBudget,
    /// The scan permits of reads behind the tip.
    pub scans: Pool,
    /// Runs blocking work inline, because the log task advances time without waiting for other threads.
    /// Take it to give blocking work its own threads.
    pub in_place: Option<BlockingInPlace>,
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

pub fn with_view(view: ViewWatch) -> StorageOptions {
    StorageOptions { view: Some(view), ..StorageOptions::default() }
}

pub fn log_options() -> Options {
    Options { segment_bytes: 4 << 20, entry_bytes_max: 2 << 20, quota_bytes: 32 << 20, ..Options::default() }
}

impl World {
    pub async fn start(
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

    pub async fn start_on(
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

    pub async fn start_in(
        env: Env,
        dir: &Path,
        store: Arc<dyn Store>,
        limits: Option<ShardLimits>,
        log: Options,
    ) -> World {
        World::start_with_peers(&[], env, dir, store, limits, log).await
    }

    /// Starts the only replica, in a cluster whose `others` only report their clocks.
    pub async fn start_with_peers(
        others: &[Env],
        env: Env,
        dir: &Path,
        store: Arc<dyn Store>,
        limits: Option<ShardLimits>,
        log: Options,
    ) -> World {
        World::start_with_options(StorageOptions::default(), others, env, dir, store, limits, log).await
    }

    /// As [`World::start_with_peers`], on a node with this view of the catalog.
    pub async fn start_with_options(
        options: StorageOptions,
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
        let options = StorageOptions { limits, memory: budget.clone(), ..options };
        let scans = options.scans.clone();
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
            in_place: Some(in_place),
        }
    }

    /// A new log and state with two shards, and no limits.
    pub async fn fresh(dir: &Path) -> World {
        World::limited(dir, None).await
    }

    pub async fn limited(dir: &Path, limits: Option<ShardLimits>) -> World {
        World::with_shards(World::start(dir, MemoryStore::new(), START, limits, log_options()).await).await
    }

    pub async fn with_shards(self) -> World {
        self.storage.create_shards(GROUP, Arc::new(new_shards())).await.unwrap();
        self
    }

    /// Simulates a crash. Returns the flushed state and the wall time.
    pub async fn crash(self) -> (MemoryStore, Timestamp) {
        let left = self.memory.as_ref().map(|memory| memory.crash()).unwrap_or_default();
        let now = self.env.clock.wall();
        self.storage.shutdown().await;
        self.env.tasks.shutdown(Duration::from_secs(60)).await.unwrap();
        self.log.close();
        (left, now)
    }

    /// Holds every permit of reads behind the tip.
    pub async fn take_scans(&self) -> Share {
        self.scans.take(Holder::Node, None, self.scans.capacity()).await
    }

    pub async fn pass(&self, span: Duration) {
        tokio::time::advance(span).await;
        self.settle().await;
    }

    /// Lets due timers and heartbeats run.
    pub async fn settle(&self) {
        self.env.sleep(Duration::from_secs(1)).await;
    }

    pub fn request(&self, id: u128, items: Vec<PutItem>) -> Arc<PutRequest> {
        Arc::new(PutRequest { group: GROUP, request_id: RequestId(id), issued: self.env.now(), items, routed_by: None })
    }

    pub async fn put(&self, id: u128, shard: ShardKey, records: &[&str]) -> Vec<RecordResult> {
        let reply = self.storage.put(self.request(id, vec![item(shard, records)]), Attempt::First).await.unwrap();
        one_item(reply)
    }

    pub async fn read(&self, shard: ShardKey, from: Counter) -> ReadReply {
        self.storage.read(read_of(shard, from)).await.unwrap()
    }

    /// A long-poll read.
    pub async fn follow(&self, shard: ShardKey, from: Counter, wait_max: Duration) -> Result<ReadReply, NodeError> {
        self.storage.read(ReadRequest { wait_max, ..read_of(shard, from) }).await
    }

    pub async fn texts(&self, shard: ShardKey) -> Vec<String> {
        texts(&self.read(shard, Counter::ZERO).await)
    }
}

pub async fn put_one(world: &World, id: u128, text: &str) -> Vec<RecordResult> {
    world.put(id, FIRST, &[text]).await
}

pub fn read_of(shard: ShardKey, from: Counter) -> ReadRequest {
    let (records_max, bytes_max, wait_max) = (10_000, 10 << 20, Duration::ZERO);
    let (group, subscription, attempt) = (GROUP, None, Attempt::First);
    ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt, confirmation: None }
}

pub fn one_item(mut reply: PutReply) -> Vec<RecordResult> {
    assert_eq!(reply.results.len(), 1);
    reply.results.remove(0)
}

pub fn texts(reply: &ReadReply) -> Vec<String> {
    reply.records.to_vec().iter().map(|record| String::from_utf8(record.data.to_vec()).unwrap()).collect()
}

pub fn item(shard: ShardKey, records: &[&str]) -> PutItem {
    let start = ranges()[shard.shard.0 as usize].start();
    let record = |text: &&str| PutRecordIn {
        hash_key: start,
        partition_key: Some(PartitionKey::new("key".to_owned()).unwrap()),
        data: Bytes::copy_from_slice(text.as_bytes()),
    };
    PutItem { shard, records: records.iter().map(record).collect(), ids: Vec::new() }
}

pub fn ranges() -> Vec<HashKeyRange> {
    HashKeyRange::tiles(NonZeroU32::new(2).unwrap())
}

pub fn new_shards() -> NewShards {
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

pub fn stored(results: &[RecordResult]) -> Vec<Counter> {
    let counter = |record_result: &RecordResult| match record_result {
        RecordResult::Stored { counter, .. } => Some(*counter),
        _ => None,
    };
    results.iter().filter_map(counter).collect()
}

pub fn writes_per_second(records: u64) -> ShardLimits {
    ShardLimits { write_records_per_second: NonZeroU64::new(records).unwrap(), ..ShardLimits::default() }
}
