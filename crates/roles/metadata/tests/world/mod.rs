//! A metadata service whose log, storage and catalog view the test controls.

use anabranch_catalog::{
    ActivateStream, BeginReshard, Command, CreateStream, Ending, FEATURE_LEVEL, NodeAddresses, RegisterNode,
    ReshardStep, StreamMap, UpdateNode, Zone,
};
use anabranch_cluster::{
    Attempt, ClusterView, CreateStreamReply, ExpiryCall, ExpiryReply, GroupReport, MetadataNode, NewRetention,
    NewShards, NodeError, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart, Router, ShardKey, SplitCall,
    SplitVerdict, StateHash, StorageNode, ViewWatch, WallTimes, Writable,
};
use anabranch_consensus::{Group, GroupOptions};
use anabranch_metadata::{CatalogMachine, FirstNode, Metadata, MetadataService, announce};
use anabranch_runtime::fs::StdFs;
use anabranch_runtime::{BlockingInPlace, Env, OnFailure};
use anabranch_store::MemoryStore;
use anabranch_types::{
    AccountId, ClusterId, Counter, GroupId, HashKey, Incarnation, NodeId, ReplicaId, RequestId, ShardId, StreamName,
    StreamUid, Timestamp,
};
use anabranch_walog::{Entry, LogId, Options, Step, Walog};
use bytes::Bytes;
use futures::future::{BoxFuture, pending, ready};
use metrics::{Counter as CounterMetric, Gauge, Histogram, HistogramFn, Key, KeyName, Recorder, SharedString, Unit};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A moment of 2025.
const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);
const DATA_GROUPS: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const METADATA_REPLICA: ReplicaId = ReplicaId(1);
const THIS: NodeId = NodeId(1);

/// The storage calls that a test can silence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    Create,
    Locate,
    Seal,
}

pub struct World {
    pub env: Env,
    pub service: MetadataService,
    pub catalog: ViewWatch,
    /// The catalog as the controllers see it.
    shown: ViewWatch,
    group: Group,
    groups: Arc<Groups>,
    log: Walog,
    hangs: Arc<AtomicBool>,
    _in_place: BlockingInPlace,
}

pub fn named(name: &str) -> StreamName {
    StreamName::new(name).unwrap()
}

impl World {
    pub async fn start(dir: &Path) -> World {
        World::seen_by(dir, ViewWatch::clone).await
    }

    /// Starts a world whose controllers see only the views passed to [`World::show`].
    pub async fn lagging(dir: &Path) -> World {
        World::seen_by(dir, |catalog| ViewWatch::new(ClusterView::clone(&catalog.load()))).await
    }

    async fn seen_by(dir: &Path, shown: impl Fn(&ViewWatch) -> ViewWatch) -> World {
        let in_place = BlockingInPlace::on_this_thread();
        let env = Env::simulated(START, 1);
        let (log, hangs) = drive_log(dir, &env);
        let machine = CatalogMachine::open(Arc::new(MemoryStore::new()), None).unwrap();
        let catalog = machine.view();
        let log_of_group = log.group(GroupId::METADATA);
        let options = GroupOptions::default();
        let group =
            Group::start(GroupId::METADATA, METADATA_REPLICA, log_of_group, Box::new(machine), &options).await.unwrap();
        group.bootstrap(&[(METADATA_REPLICA, THIS)]).await.unwrap();
        group.wait_ready(TIMEOUT).await.unwrap();
        let first = Metadata::new(group.clone(), catalog.clone(), Writable::new(), env.clone());
        first.bootstrap(first_node()).await.unwrap();
        let shown = shown(&catalog);
        let metadata = Metadata::new(group.clone(), shown.clone(), Writable::new(), env.clone());
        let groups = Arc::new(Groups { env: env.clone(), catalog: catalog.clone(), calls: Mutex::default() });
        let nodes = BTreeMap::from([(THIS, Arc::clone(&groups) as Arc<dyn StorageNode>)]);
        let service = metadata.service(Router::new(nodes, env.clone()));
        metadata.start_controllers(&service).await;
        World { env, service, catalog, shown, group, groups, log, hangs, _in_place: in_place }
    }

    pub fn delay_reports(&self, delay: Duration) {
        self.groups.calls.lock().unwrap().report_delay = Some(delay);
    }

    pub fn report_calls(&self) -> usize {
        self.groups.calls.lock().unwrap().reports
    }

    /// Shows the controllers a state of the catalog.
    pub fn show(&self, view: &ClusterView) {
        self.shown.publish(view.clone());
    }

    pub async fn apply<C: Command<Error: std::fmt::Debug>>(&self, command: C) -> C::Output {
        let outcome = self.service.propose(command.encode()).await.unwrap();
        C::decode_outcome(&outcome).unwrap().unwrap()
    }

    pub async fn create(&self, name: &str, shards: u32) -> StreamUid {
        let (request, shards) = (self.new_request(), NonZeroU32::new(shards).unwrap());
        let created = self.service.create_stream(request, AccountId::DEFAULT, named(name), shards).await;
        assert_eq!(created.unwrap(), CreateStreamReply::Created);
        self.catalog.load().map.stream_named(AccountId::DEFAULT, &named(name)).unwrap().stream.uid
    }

    /// Creates an active stream in the catalog only.
    pub async fn record(&self, name: &str, shards: u32) -> StreamUid {
        let uid = self.begin_to_create(name, shards).await;
        self.apply(ActivateStream { uid }).await;
        uid
    }

    /// Records a stream whose creation is then interrupted.
    pub async fn begin_to_create(&self, name: &str, shards: u32) -> StreamUid {
        let create = CreateStream {
            account: AccountId::DEFAULT,
            name: named(name),
            shard_count: NonZeroU32::new(shards).unwrap(),
            now: self.env.now(),
            shard_limit: 20_000,
            request: self.new_request(),
        };
        self.apply(create).await.uid
    }

    pub async fn delete(&self, name: &str) {
        let uid = self.catalog.load().map.stream_named(AccountId::DEFAULT, &named(name)).unwrap().stream.uid;
        self.apply(anabranch_catalog::BeginDeleteStreamByUid { uid }).await;
    }

    /// Registers a second node that does not run.
    pub async fn join(&self) {
        let addresses = NodeAddresses::new("10.0.0.2:4600", "10.0.0.2:4567").unwrap();
        let (incarnation, now) = (Incarnation(12), self.env.now());
        self.apply(RegisterNode { incarnation, addresses, feature_level: FEATURE_LEVEL, now }).await;
    }

    /// Starts the controllers again, as a restarted leader would.
    pub async fn start_controllers(&self) {
        let metadata = Metadata::new(self.group.clone(), self.shown.clone(), Writable::new(), self.env.clone());
        metadata.start_controllers(&self.service).await;
    }

    /// Announces the first node, as it does at every start.
    pub async fn introduce_node(&self, zone: &str) {
        let metadata = Metadata::new(self.group.clone(), self.catalog.clone(), Writable::new(), self.env.clone());
        metadata.bootstrap(first_node()).await.unwrap();
        let FirstNode { node, incarnation, addresses, feature_level, .. } = first_node();
        let update = UpdateNode { node, incarnation, addresses, feature_level };
        let announced = announce(&self.service, update, Zone::new(zone).unwrap(), &self.env);
        tokio::time::timeout(TIMEOUT, announced).await.unwrap().unwrap();
        assert_eq!(self.catalog.load().map.node(node).unwrap().zone.as_str(), zone);
    }

    /// Starts to split a stream's first shard in the middle, at gateway time `now`.
    pub async fn split(&self, uid: StreamUid, now: Timestamp) {
        let first = self.stream(uid).shards()[0];
        let (start, end) = (first.range.start().0, first.range.end().0);
        self.reshard(uid, ReshardStep::Split { parent: first.id, at: HashKey(start + (end - start) / 2) }, now).await;
    }

    pub async fn reshard(&self, uid: StreamUid, step: ReshardStep, now: Timestamp) {
        let (steps, request) = (vec![step], self.new_request());
        self.apply(BeginReshard { uid, steps, now, shard_limit: 20_000, request }).await;
    }

    fn new_request(&self) -> RequestId {
        RequestId(self.env.random.u128())
    }

    pub fn stream(&self, uid: StreamUid) -> Arc<StreamMap> {
        self.catalog.load().map.stream(uid).cloned().unwrap()
    }

    /// Waits until the stream satisfies `wanted`.
    pub async fn until(&self, uid: StreamUid, wanted: impl Fn(&StreamMap) -> bool) -> Arc<StreamMap> {
        let is_there = |view: &ClusterView| view.map.stream(uid).is_some_and(|map| wanted(map));
        let view = self.catalog.wait_within(TIMEOUT, is_there).await;
        view.unwrap_or_else(|| panic!("not within {TIMEOUT:?}: {:?}", self.stream(uid)))
            .map
            .stream(uid)
            .cloned()
            .unwrap()
    }

    /// Makes these calls for the stream hang, as if its groups had no majority.
    pub fn silence(&self, uid: StreamUid, calls: &[Call]) {
        self.groups.calls.lock().unwrap().silent.extend(calls.iter().map(|call| (uid, *call)));
    }

    /// Makes retention changes for the group hang, as if it had no majority.
    pub fn silence_group(&self, group: GroupId) {
        self.groups.calls.lock().unwrap().silent_groups.insert(group);
    }

    /// Stops the only replica of each of `groups`, and starts all others.
    pub fn stop_groups(&self, groups: &[GroupId]) {
        self.groups.calls.lock().unwrap().stopped = groups.iter().copied().collect();
    }

    /// Makes new calls for the stream succeed again.
    pub fn unsilence(&self, uid: StreamUid) {
        self.groups.calls.lock().unwrap().silent.retain(|(silent, _)| *silent != uid);
    }

    /// Until this call, a group split ends only if the controller cancels it.
    pub fn finish_group_splits(&self) {
        self.groups.calls.lock().unwrap().finishes_splits = true;
    }

    /// Waits until storage has received such a call.
    pub async fn wait_for_call(&self, call: Call) {
        while !self.groups.calls.lock().unwrap().received.contains(&call) {
            self.env.sleep(POLL_INTERVAL).await;
        }
    }

    /// The groups that received a stream drop.
    pub fn dropped(&self) -> BTreeSet<GroupId> {
        self.groups.calls.lock().unwrap().dropped.clone()
    }

    /// The groups that received a retention change.
    pub fn retained(&self) -> BTreeSet<GroupId> {
        self.groups.calls.lock().unwrap().retained.clone()
    }

    /// Fills the log with entries of another group that are never purged.
    pub async fn fill_log(&self) {
        let other = self.log.group(GroupId(99));
        let body = Bytes::from(vec![0; 256 << 10]);
        for index in 1.. {
            if self.group.check_space().is_err() {
                return;
            }
            let entry = Entry { id: LogId { term: 1, index }, kind: 0, body: body.clone() };
            // The append fails once the log is full.
            other.append(vec![entry], Box::new(drop));
            self.env.sleep(POLL_INTERVAL).await;
        }
    }

    /// Stalls the log's disk permanently.
    pub fn hang_log(&self) {
        self.hangs.store(true, Ordering::Relaxed);
    }
}

fn first_node() -> FirstNode {
    FirstNode {
        cluster: ClusterId(7),
        node: THIS,
        incarnation: Incarnation(11),
        addresses: NodeAddresses::new("10.0.0.1:4600", "10.0.0.1:4567").unwrap(),
        feature_level: FEATURE_LEVEL,
        data_groups: DATA_GROUPS,
    }
}

/// Opens a log of a few MiB. Also returns the flag that stalls its disk.
fn drive_log(dir: &Path, env: &Env) -> (Walog, Arc<AtomicBool>) {
    let sizes = Options { segment_bytes: 1 << 20, entry_bytes_max: 256 << 10, ..Options::default() };
    let (log, mut driver) =
        Walog::open_driven(Arc::new(StdFs), dir, Options { quota_bytes: 8 << 20, ..sizes }).unwrap();
    let (hangs, stopping) = (Arc::new(AtomicBool::new(false)), env.tasks.stopping());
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
    (log, hangs)
}

/// Fake storage for all groups. It stores no records and tracks the calls it receives.
struct Groups {
    env: Env,
    /// Used to look up shards.
    catalog: ViewWatch,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    reports: usize,
    report_delay: Option<Duration>,
    silent: BTreeSet<(StreamUid, Call)>,
    silent_groups: BTreeSet<GroupId>,
    stopped: BTreeSet<GroupId>,
    received: BTreeSet<Call>,
    dropped: BTreeSet<GroupId>,
    retained: BTreeSet<GroupId>,
    finishes_splits: bool,
}

impl Groups {
    fn is_stopped(&self, group: GroupId) -> bool {
        self.calls.lock().unwrap().stopped.contains(&group)
    }

    /// Returns `reply`, or hangs if the call is silenced.
    fn respond<T: Send + 'static>(
        &self,
        stream: StreamUid,
        call: Call,
        reply: T,
    ) -> BoxFuture<'static, Result<T, NodeError>> {
        let mut calls = self.calls.lock().unwrap();
        calls.received.insert(call);
        if calls.silent.contains(&(stream, call)) {
            return Box::pin(pending());
        }
        Box::pin(ready(Ok(reply)))
    }
}

impl StorageNode for Groups {
    fn put(&self, _: Arc<PutRequest>, _: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        Box::pin(pending())
    }

    fn read(&self, _: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(pending())
    }

    fn locate(&self, _: GroupId, shard: ShardKey, _: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        self.respond(shard.stream, Call::Locate, Counter::ZERO)
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        if self.is_stopped(group) {
            return Box::pin(pending());
        }
        self.respond(new.stream, Call::Create, ())
    }

    fn seal(
        &self,
        _: GroupId,
        stream: StreamUid,
        shards: Arc<[ShardId]>,
    ) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        let map = self.catalog.load().map.stream(stream).cloned().unwrap();
        let ending = |shard: &ShardId| Ending { epoch: map.shard(*shard).unwrap().epoch(), closed: START };
        self.respond(stream, Call::Seal, shards.iter().map(ending).collect())
    }

    fn drop_stream(&self, group: GroupId, _: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        if self.is_stopped(group) {
            return Box::pin(pending());
        }
        self.calls.lock().unwrap().dropped.insert(group);
        Box::pin(ready(Ok(())))
    }

    fn set_retention(&self, group: GroupId, _: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        let mut calls = self.calls.lock().unwrap();
        calls.retained.insert(group);
        if calls.silent_groups.contains(&group) { Box::pin(pending()) } else { Box::pin(ready(Ok(()))) }
    }

    fn split(&self, _: GroupId, call: SplitCall) -> BoxFuture<'_, Result<SplitVerdict, NodeError>> {
        Box::pin(ready(Ok(match call {
            _ if self.calls.lock().unwrap().finishes_splits => SplitVerdict::Finished,
            SplitCall::Cancel(_) => SplitVerdict::Cancelled { reason: "requested".to_owned() },
            _ => SplitVerdict::Pending,
        })))
    }

    fn transfer_leader(&self, _: GroupId, _: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn state_hash(&self, _: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        Box::pin(ready(Ok(StateHash { applied: 0, hash: 0 })))
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        let view = self.catalog.load();
        let stopped = view.map.groups().filter(|group| self.is_stopped(group.id));
        let reports = stopped.map(|group| GroupReport::stopped(group.id, group.replicas[0].id, "corrupt".to_owned()));
        let reports = ready(Ok(reports.collect()));
        let mut calls = self.calls.lock().unwrap();
        calls.reports += 1;
        let delay = calls.report_delay;
        Box::pin(async move {
            if let Some(delay) = delay {
                self.env.sleep(delay).await;
            }
            reports.await
        })
    }

    fn expiry(&self, _: GroupId, call: ExpiryCall) -> BoxFuture<'_, Result<ExpiryReply, NodeError>> {
        let ExpiryCall::Horizon { retention, .. } = call else { panic!("the catalog sends no {call:?}") };
        Box::pin(ready(Ok(ExpiryReply::Horizon(self.env.now().minus(retention)))))
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        Box::pin(ready(Ok(WallTimes::of(&self.env))))
    }
}

/// Records the reshard pause metric, in seconds.
#[derive(Default)]
pub struct Pauses(Arc<Seconds>);

#[derive(Default)]
struct Seconds(Mutex<Vec<f64>>);

impl Pauses {
    pub fn seconds(&self) -> Vec<f64> {
        self.0.0.lock().unwrap().clone()
    }
}

impl HistogramFn for Seconds {
    fn record(&self, value: f64) {
        self.0.lock().unwrap().push(value);
    }
}

impl Recorder for Pauses {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &metrics::Metadata<'_>) -> CounterMetric {
        CounterMetric::noop()
    }

    fn register_gauge(&self, _: &Key, _: &metrics::Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &metrics::Metadata<'_>) -> Histogram {
        if key.name() == "anabranch_metadata_reshard_pause_seconds" {
            Histogram::from_arc(self.0.clone())
        } else {
            Histogram::noop()
        }
    }
}
