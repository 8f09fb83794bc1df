//! A gateway with a catalog that the test drives, and fake storage.

use crate::{Gateway, GatewayOptions};
use anabranch_catalog::{
    ActivateStream, BeginDeleteStream, BeginReshard, Bootstrap, Catalog, Command, CommitReshard, CreateStream, Ending,
    FEATURE_LEVEL, NodeAddresses, ReshardStep, RotateTokenKey, SealParents, StreamMap, TokenSecret,
};
use anabranch_cluster::{
    Attempt, ClusterView, CreateStreamReply, FeedId, FeedPoll, FeedReply, GroupReport, MetadataNode, NewRetention,
    NewShards, NodeError, PutItem, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart, RecordOut, RecordResult,
    Router, ShardKey, StateHash, StorageNode, ViewWatch, WallTimes,
};
use anabranch_limiter::Bucket;
use anabranch_queue::{Call, Counts, QueueKey, Settled, decode, encode};
use anabranch_runtime::Env;
use anabranch_service::{
    ErrorCode, GetRecords, GetShardIterator, IteratorStart, Kinesis, Principal, RequestContext, ShardIterator,
    StreamSelector,
};
use anabranch_types::Monotonic;
use anabranch_types::*;
use bytes::Bytes;
use futures::future::{BoxFuture, pending, ready};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A time in 2025.
pub const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);

pub struct World {
    pub gateway: Gateway,
    /// The storage that [`World::of_level`] uses.
    pub storage: Arc<FakeStorage>,
    pub metadata: FakeMetadata,
}

/// A context with a distant deadline.
pub fn context() -> RequestContext {
    RequestContext {
        request_id: RequestId(1),
        principal: Principal::of_access_key("key"),
        account: AccountId::DEFAULT,
        region: Region::parse("eu-west-1").expect("a region"),
        deadline: Monotonic::MAX,
        numbering: anabranch_service::Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    }
}

pub fn named(name: &str) -> StreamSelector {
    StreamSelector::by_name(StreamName::new(name).expect("valid"))
}

impl World {
    /// A cluster bootstrapped at [`START`]. Requires a runtime with paused time.
    pub fn new() -> Self {
        let storage = Arc::new(FakeStorage::default());
        World { storage: Arc::clone(&storage), ..World::over(storage) }
    }

    /// A cluster over the test's own storage.
    pub fn over(storage: Arc<dyn StorageNode>) -> Self {
        World::of_groups(1, storage, GatewayOptions::default())
    }

    /// A cluster with the given number of data groups and gateway options.
    pub fn of_groups(data_groups: u32, storage: Arc<dyn StorageNode>, options: GatewayOptions) -> Self {
        let env = Env::simulated(START, 1);
        let view = ViewWatch::new(ClusterView { map: Arc::default(), keys: None, feature_level: 0 });
        let router = Router::new(BTreeMap::from([(NodeId(1), storage)]), env.clone());
        let metadata = FakeMetadata { asked: Arc::default(), log: Arc::default(), view: view.clone() };
        let gateway = Gateway::new(view, router, Arc::new(metadata.clone()), env, options);
        let mut world = World { gateway, storage: Arc::default(), metadata };
        world.apply(Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(11),
            addresses: NodeAddresses::new("10.0.0.1:4600", "10.0.0.1:4567").expect("valid"),
            feature_level: FEATURE_LEVEL,
            data_groups,
            token_secret: TokenSecret::new([1; 32]),
            now: START,
        });
        world
    }

    /// The number of view refreshes so far.
    pub fn asked(&self) -> u32 {
        self.metadata.asked.load(Ordering::Relaxed)
    }

    pub fn apply<C: Command<Error: std::fmt::Debug>>(&mut self, command: C) -> C::Output {
        let outcome = self.metadata.apply(&command.encode());
        C::decode_outcome(&outcome).expect("an outcome of this command").expect("not rejected")
    }

    /// Creates a stream that stays in `Creating`.
    pub fn create(&mut self, name: &str, shards: u32) -> StreamUid {
        let request = RequestId(u128::from(self.metadata.log.lock().index));
        let command = CreateStream {
            account: AccountId::DEFAULT,
            name: StreamName::new(name).expect("valid"),
            shard_count: NonZeroU32::new(shards).expect("from 1"),
            now: self.gateway.now(),
            shard_limit: 20_000,
            request,
        };
        self.apply(command).uid
    }

    pub fn active(&mut self, name: &str, shards: u32) -> Arc<StreamMap> {
        let uid = self.create(name, shards);
        self.activate(uid);
        self.gateway.view.load().map.stream(uid).cloned().expect("just created")
    }

    pub fn activate(&mut self, uid: StreamUid) {
        self.apply(ActivateStream { uid });
    }

    /// Begins to delete a stream.
    pub fn delete(&mut self, name: &str) {
        let name = StreamName::new(name).expect("valid");
        self.apply(BeginDeleteStream { account: AccountId::DEFAULT, name });
    }

    /// Records a reshard and seals its parents, in the catalog and in storage.
    pub fn seal(&mut self, uid: StreamUid, step: ReshardStep) {
        let (steps, request) = (vec![step], RequestId(u128::from(self.metadata.log.lock().index)));
        let begin = BeginReshard { uid, steps, now: self.gateway.now(), shard_limit: 20_000, request };
        let round = self.apply(begin).version;
        self.apply(SealParents { uid, round });
        let map = self.stream(uid);
        self.storage.closed.lock().extend(map.round().expect("under way").parents());
    }

    /// From now on the gateway's view advances only on a refresh.
    pub fn lag(&self) {
        self.metadata.log.lock().held_back = Some(ClusterView::clone(&self.gateway.view.load()));
    }

    /// Opens the children of a reshard.
    pub fn commit(&mut self, uid: StreamUid) {
        let (now, map) = (self.gateway.now(), self.stream(uid));
        let round = map.round().expect("under way");
        let ending = |id| Ending { epoch: map.shard(id).expect("a parent").epoch(), closed: now };
        let endings = round.parents().into_iter().map(ending).collect();
        self.apply(CommitReshard { uid, round: round.id, endings, now });
    }

    fn stream(&self, uid: StreamUid) -> Arc<StreamMap> {
        self.gateway.view.load().map.stream(uid).cloned().expect("a stream")
    }

    pub fn rotate(&mut self) {
        let secret = TokenSecret::new([self.metadata.log.lock().index as u8 + 1; 32]);
        self.apply(RotateTokenKey { secret, now: self.gateway.now() });
    }

    pub async fn pass(&self, span: Duration) {
        self.gateway.env.sleep(span).await;
    }

    /// Follows the stream's first shard from its start.
    pub async fn follow(&self, name: &str) -> anabranch_service::FollowPages {
        let iterator = self.iterator(name, IteratorStart::TrimHorizon).await.expect("an active stream");
        self.gateway.follow(&context(), iterator).await.expect("a good iterator")
    }

    pub async fn iterator(&self, stream: &str, start: IteratorStart) -> Result<ShardIterator, ErrorCode> {
        let request = GetShardIterator { stream: named(stream), shard: "shardId-000000000000".to_owned(), start };
        self.gateway.get_shard_iterator(&context(), request).await.map_err(|error| error.code)
    }

    /// Reads at `iterator` and returns the next iterator.
    pub async fn read(&self, iterator: &ShardIterator) -> Result<ShardIterator, ErrorCode> {
        let iterator = iterator.clone();
        let request = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
        let answer = self.gateway.get_records(&context(), request).await.map_err(|error| error.code)?;
        Ok(answer.next.expect("no shard here ever ends"))
    }
}

/// Fake storage that accepts every record for an open shard, and by default discards it.
#[derive(Default)]
pub struct FakeStorage {
    pub closed: Mutex<BTreeSet<ShardId>>,
    /// The shards that have left each group.
    pub moved: Mutex<BTreeSet<(GroupId, ShardId)>>,
    /// Where each record of a queue was settled.
    pub settled: Mutex<Vec<(GroupId, ShardId)>>,
    /// Puts to this group never complete.
    pub silent: Mutex<Option<GroupId>>,
    /// How long the reply to a stored put takes.
    pub put_time: Mutex<Option<Duration>>,
    /// Replaces `put_time` for one group.
    pub slow: Mutex<Option<(GroupId, Duration)>>,
    /// The leader's time. If set, puts issued more than ten seconds after it are rejected.
    pub clock: Mutex<Option<Timestamp>>,
    /// The request id, shard and records of each put.
    pub puts: Mutex<Vec<(RequestId, ShardId, Vec<Bytes>)>>,
    /// The puts that had a compressed chunk. A bundle's frame does not count.
    pub compressed: Mutex<BTreeSet<RequestId>>,
    /// If set, collects the records of all shards.
    pub kept: Mutex<Option<Vec<RecordOut>>>,
    /// How many more puts with plaintext are rejected.
    pub plaintext_rejections: Mutex<u32>,
    /// Puts to these groups are rejected if they were routed before the version.
    pub fences: Mutex<BTreeMap<GroupId, MapVersion>>,
    /// The identities of the stored records. Only lookups consult them.
    pub receipts: Mutex<Vec<(ShardId, RecordId)>>,
    /// The shard of each item of each lookup.
    pub lookups: Mutex<Vec<ShardId>>,
}

impl FakeStorage {
    fn check_present(&self, group: GroupId, shard: ShardId) -> Result<(), NodeError> {
        if self.moved.lock().contains(&(group, shard)) { Err(NodeError::Moved { group }) } else { Ok(()) }
    }

    fn look_up(&self, request: &PutRequest) -> PutReply {
        self.lookups.lock().extend(request.items.iter().map(|item| item.shard.shard));
        let found = RecordResult::Repeated { counter: Counter::new(0, 1, 0), arrival: START, is_encrypted: false };
        let result = |receipt| if self.receipts.lock().contains(&receipt) { found } else { RecordResult::Closed };
        let of_item = |item: &PutItem| item.ids.iter().map(|id| result((item.shard.shard, *id))).collect();
        PutReply { results: request.items.iter().map(of_item).collect() }
    }

    fn keep(&self, item: &PutItem, arrival: Timestamp) {
        if let Some(kept) = &mut *self.kept.lock() {
            for record in anabranch_cluster::PutRecordIn::unpack(&item.records) {
                let counter = Counter::new(0, kept.len() as u64 + 1, 0);
                let partition_key = record.partition_key.as_ref().map(|key| Bytes::from(key.as_str().to_owned()));
                kept.push(RecordOut { counter, arrival, partition_key, data: Bytes::copy_from_slice(&record.data) });
            }
        }
    }
}

/// The reply to a put whose records are discarded.
fn taken(request: &PutRequest) -> PutReply {
    let stored = RecordResult::Stored { counter: Counter::new(0, 1, 0), arrival: request.issued };
    PutReply { results: request.items.iter().map(|item| vec![stored; item.records.len()]).collect() }
}

impl StorageNode for FakeStorage {
    fn put(&self, request: Arc<PutRequest>, _: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        if *self.silent.lock() == Some(request.group) {
            return Box::pin(pending());
        }
        if request.is_lookup() {
            let present = request.items.iter().try_for_each(|item| self.check_present(request.group, item.shard.shard));
            return Box::pin(ready(present.map(|()| self.look_up(&request))));
        }
        let has_plaintext = request.items.iter().any(|item| item.records.has_plaintext());
        if has_plaintext && *self.plaintext_rejections.lock() > 0 {
            *self.plaintext_rejections.lock() -= 1;
            return Box::pin(ready(Err(NodeError::plaintext_rejected())));
        }
        if request.routed_by.is_some_and(|by| Some(&by.version) < self.fences.lock().get(&request.group)) {
            return Box::pin(ready(Err(NodeError::stale_routing())));
        }
        let mut reply = taken(&request);
        if self.clock.lock().is_some_and(|now| request.issued > now.plus(Duration::from_secs(10))) {
            reply.results.iter_mut().for_each(|results| results.fill(RecordResult::TooOld));
            return Box::pin(ready(Ok(reply)));
        }
        if request.items.iter().any(|item| item.records.has_compressed()) {
            self.compressed.lock().insert(request.request_id);
        }
        for (item, results) in request.items.iter().zip(&mut reply.results) {
            // Copy the data as a log would, so that the call's memory is released when it returns.
            let data = anabranch_cluster::PutRecordIn::unpack(&item.records).map(|record| record.data).collect();
            self.puts.lock().push((request.request_id, item.shard.shard, data));
            if self.closed.lock().contains(&item.shard.shard)
                || self.check_present(request.group, item.shard.shard).is_err()
            {
                results.fill(RecordResult::Closed);
            } else {
                self.keep(item, request.issued);
                self.receipts.lock().extend(item.ids.iter().map(|id| (item.shard.shard, *id)));
            }
        }
        let slow = self.slow.lock().filter(|(group, _)| *group == request.group);
        let put_time = slow.map(|(_, time)| time).or(*self.put_time.lock());
        Box::pin(async move {
            if let Some(time) = put_time {
                tokio::time::timeout(time, pending::<()>()).await.unwrap_err();
            }
            Ok(reply)
        })
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        let ended = self.closed.lock().contains(&request.shard.shard);
        let mut records = self.kept.lock().clone().unwrap_or_default();
        records.retain(|record| record.counter >= request.from);
        let next = records.last().map_or(request.from, |last| last.counter.next());
        let reply =
            ReadReply { records: records.into_iter().collect(), next, millis_behind_latest: 0, ended, trimmed: None };
        Box::pin(ready(self.check_present(request.group, request.shard.shard).map(|()| reply)))
    }

    fn locate(&self, group: GroupId, key: ShardKey, _: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        Box::pin(ready(self.check_present(group, key.shard).map(|()| Counter::ZERO)))
    }

    fn create_shards(&self, _: GroupId, _: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn seal(&self, _: GroupId, _: StreamUid, _: Arc<[ShardId]>) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        Box::pin(pending())
    }

    fn set_retention(&self, _: GroupId, _: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn drop_stream(&self, _: GroupId, _: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn transfer_leader(&self, _: GroupId, _: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn state_hash(&self, _: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        Box::pin(ready(Ok(StateHash { applied: 0, hash: 0 })))
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    /// Each group counts one visible record.
    fn queue(&self, group: GroupId, call: Bytes, _: bool) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move {
            match decode::<(QueueKey, Call)>(&call).expect("a call").1 {
                Call::Count => Ok(encode(&Counts {
                    visible: 1,
                    has_more_visible: false,
                    in_flight: 0,
                    dead_letters: 0,
                    dead_letters_in_flight: 0,
                    oldest_arrival: None,
                })
                .into()),
                Call::Settle(all) => {
                    all.iter().try_for_each(|one| self.check_present(group, one.record.0))?;
                    self.settled.lock().extend(all.iter().map(|one| (group, one.record.0)));
                    Ok(encode(&vec![Settled::Done; all.len()]).into())
                }
                _ => pending().await,
            }
        })
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        let now = self.clock.lock().expect("set by the test");
        Box::pin(ready(Ok(WallTimes::steady(now))))
    }
}

type FeedScript = dyn FnMut(FeedPoll) -> (Duration, Option<FeedReply>) + Send;
type ReadScript = dyn Fn(usize, &ReadRequest) -> (Duration, Result<ReadReply, NodeError>) + Send + Sync;

/// Fake storage with scripted reads. Everything else is as in [`FakeStorage`].
pub struct ScriptedReads {
    env: Env,
    seen: Mutex<Vec<ReadRequest>>,
    /// Gives the delay and the reply of each poll. Without it, the leader has no feeds.
    pub feed: Mutex<Option<Box<FeedScript>>>,
    /// The number of calls that woke a feed.
    pub wakes: AtomicU32,
    answer: Box<ReadScript>,
}

impl ScriptedReads {
    /// The position of `Latest`.
    pub const TIP: Counter = Counter::from_bits(7 << 16).expect("63 bits");
    /// A wrong clock has written records at this time, and none is later.
    pub const SKEWED: Timestamp = START.plus(Duration::from_secs(365 * 86_400));
    /// The bucket that a throttled read reports.
    pub const BUCKET: Bucket = Bucket::ReadBytes;

    /// `answer` gives the delay and the result of each read, numbered from 0.
    pub fn scripted(
        answer: impl Fn(usize, &ReadRequest) -> (Duration, Result<ReadReply, NodeError>) + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(ScriptedReads {
            env: Env::simulated(START, 1),
            seen: Mutex::default(),
            feed: Mutex::default(),
            wakes: AtomicU32::new(0),
            answer: Box::new(answer),
        })
    }

    /// The reads so far.
    pub fn seen(&self) -> Vec<ReadRequest> {
        self.seen.lock().clone()
    }
}

impl StorageNode for ScriptedReads {
    fn put(&self, request: Arc<PutRequest>, _: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        Box::pin(ready(Ok(taken(&request))))
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        let nth = self.seen.lock().len();
        self.seen.lock().push(request);
        let (after, answer) = (self.answer)(nth, &request);
        Box::pin(async move {
            self.env.sleep(after).await;
            answer
        })
    }

    fn feed(&self, _: GroupId, poll: FeedPoll) -> BoxFuture<'_, Result<Option<FeedReply>, NodeError>> {
        let Some((after, reply)) = self.feed.lock().as_mut().map(|script| script(poll)) else {
            return Box::pin(ready(Ok(None)));
        };
        Box::pin(async move {
            self.env.sleep(after).await;
            Ok(reply)
        })
    }

    fn wake_feed(&self, _: GroupId, _: FeedId) -> BoxFuture<'_, Result<(), NodeError>> {
        self.wakes.fetch_add(1, Ordering::Relaxed);
        Box::pin(ready(Ok(())))
    }

    fn locate(&self, _: GroupId, _: ShardKey, start: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        Box::pin(ready(Ok(if start == ReadStart::AtTimestamp(Self::SKEWED) { Counter::ZERO } else { Self::TIP })))
    }

    fn create_shards(&self, _: GroupId, _: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn seal(&self, _: GroupId, _: StreamUid, _: Arc<[ShardId]>) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        Box::pin(pending())
    }

    fn set_retention(&self, _: GroupId, _: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn drop_stream(&self, _: GroupId, _: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn transfer_leader(&self, _: GroupId, _: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(ready(Ok(())))
    }

    fn state_hash(&self, _: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        Box::pin(ready(Ok(StateHash { applied: 0, hash: 0 })))
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        Box::pin(ready(Ok(Vec::new())))
    }
}

/// A fake metadata service. It applies proposals and counts version queries. Tests create and delete streams
/// themselves.
#[derive(Clone)]
pub struct FakeMetadata {
    asked: Arc<AtomicU32>,
    log: Arc<Mutex<Log>>,
    view: ViewWatch,
}

#[derive(Default)]
struct Log {
    catalog: Catalog,
    index: u64,
    /// The view that the gateway has not received yet.
    held_back: Option<ClusterView>,
}

impl FakeMetadata {
    /// Applies a command and publishes the new view to the gateway.
    fn apply(&self, command: &Bytes) -> Bytes {
        let mut log = self.log.lock();
        log.index += 1;
        let index = log.index;
        let outcome = log.catalog.apply(index, command, &mut Vec::new()).expect("a known command");
        let (map, keys) = (log.catalog.shard_map(), log.catalog.token_keys().cloned());
        let feature_level = log.catalog.cluster().map_or(0, |cluster| cluster.feature_level);
        let view = ClusterView { map, keys, feature_level };
        match &mut log.held_back {
            Some(held_back) => *held_back = view,
            None => self.view.publish(view),
        }
        outcome
    }
}

impl MetadataNode for FakeMetadata {
    fn create_stream(
        &self,
        _: RequestId,
        _: AccountId,
        _: StreamName,
        _: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        Box::pin(pending())
    }

    fn delete_stream(&self, account: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        let outcome = self.apply(&BeginDeleteStream { account, name }.encode());
        let begun = BeginDeleteStream::decode_outcome(&outcome).expect("an outcome of this command");
        Box::pin(ready(Ok(begun.is_ok())))
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(ready(Ok(self.apply(&command))))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        if let Some(view) = self.log.lock().held_back.take() {
            self.view.publish(view);
        }
        Box::pin(ready(Ok(MapVersion(0))))
    }
}
