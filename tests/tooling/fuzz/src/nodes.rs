//! Fake node roles that record their requests and build their responses from the fuzz input.

use crate::input::Input;
use anabranch_catalog::Ending;
use anabranch_cluster::{
    Attempt, CreateStreamReply, GroupReport, JoinNode, JoinReply, JoinRequest, MemberReport, MetadataNode,
    NewRetention, NewShards, NodeError, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart, RecordOut,
    RecordResult, ShardKey, SplitCall, SplitVerdict, StateHash, StorageNode, StreamLoad, WallTimes, Welcome,
};
use anabranch_limiter::{Cut, HeaviestKey, LoadRate, ShardLoad};
use anabranch_types::{
    AccountId, ClusterId, Counter, GroupId, HashKey, MapVersion, NodeId, ReplicaId, RequestId, ShardEpoch, ShardId,
    StreamName, StreamUid, Timestamp,
};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

/// A request that a role received.
#[derive(Debug, Clone)]
pub enum NodeCall {
    /// `put`.
    Put(Arc<PutRequest>, Attempt),
    /// `read`.
    Read(ReadRequest),
    /// `locate`.
    Locate(GroupId, ShardKey, ReadStart),
    /// `create_shards`.
    Create(GroupId, Arc<NewShards>),
    /// `seal`.
    Seal(GroupId, StreamUid, Arc<[ShardId]>),
    /// `drop_stream`.
    Drop(GroupId, StreamUid),
    /// `set_retention`.
    Retain(GroupId, NewRetention),
    /// `loads`.
    Loads(GroupId, Arc<[StreamUid]>),
    /// `split`.
    Split(GroupId, SplitCall),
    /// `transfer_leader`.
    Transfer(GroupId, ReplicaId),
    /// `state_hash`.
    Hash(GroupId),
    /// `report`.
    Report,
    /// `wall_times`.
    Time,
    /// `create_stream`.
    CreateStream(RequestId, AccountId, StreamName, NonZeroU32),
    /// `delete_stream`.
    DeleteStream(AccountId, StreamName),
    /// `propose`.
    Propose(Bytes),
    /// `version`.
    Version,
    /// `join`.
    Join(JoinRequest),
}

/// All roles of one node.
#[derive(Default)]
pub struct Nodes {
    calls: Mutex<Vec<NodeCall>>,
    last_response: Mutex<String>,
    script: Vec<u8>,
}

impl Nodes {
    /// Creates roles that build their responses from `script`.
    #[must_use]
    pub fn scripted(script: &[u8]) -> Self {
        Nodes { script: script.to_vec(), ..Nodes::default() }
    }

    /// Returns the requests since the last call.
    pub fn take_calls(&self) -> Vec<NodeCall> {
        std::mem::take(&mut self.calls.lock())
    }

    /// Returns the last response in debug format.
    pub fn last_response(&self) -> String {
        self.last_response.lock().clone()
    }

    fn respond<T: std::fmt::Debug + Send + 'static>(
        &self,
        call: NodeCall,
        make: impl FnOnce(&mut Input<'_>) -> T,
    ) -> BoxFuture<'_, Result<T, NodeError>> {
        self.calls.lock().push(call);
        let mut input = Input::new(&self.script);
        let response = if input.byte() == 255 { Err(error(&mut input)) } else { Ok(make(&mut input)) };
        *self.last_response.lock() = format!("{response:?}");
        ready(response).boxed()
    }
}

fn text(input: &mut Input<'_>) -> String {
    String::from_utf8_lossy(input.short()).into_owned()
}

fn error(input: &mut Input<'_>) -> NodeError {
    let group = GroupId(input.u32());
    match input.byte() % 7 {
        0 => NodeError::NotLeader { group, leader: (input.byte() & 1 != 0).then(|| NodeId(input.u64())) },
        1 => NodeError::Unknown { reason: text(input) },
        2 => NodeError::unavailable(text(input)),
        3 => NodeError::NoSuchShard { group },
        4 => NodeError::SubscriptionTakenOver,
        6 => NodeError::Moved { group },
        _ => NodeError::Corrupt { reason: text(input) },
    }
}

fn many<T>(input: &mut Input<'_>, one: impl Fn(&mut Input<'_>) -> T) -> Vec<T> {
    let count = input.byte() % 8;
    (0..count).map(|_| one(input)).collect()
}

fn counter(input: &mut Input<'_>) -> Counter {
    Counter::from_bits(input.u64() >> 1).expect("63 bits")
}

fn time(input: &mut Input<'_>) -> Timestamp {
    Timestamp::from_millis(input.u64())
}

fn outcome(input: &mut Input<'_>) -> RecordResult {
    match input.byte() % 4 {
        0 => RecordResult::Stored { counter: counter(input), arrival: time(input) },
        1 => RecordResult::Closed,
        2 => RecordResult::Misrouted,
        _ => RecordResult::TooOld,
    }
}

/// Reads never go backwards, so no record precedes `from`.
fn record(input: &mut Input<'_>, from: Counter) -> RecordOut {
    RecordOut {
        counter: counter(input).max(from),
        arrival: time(input),
        // Partition keys were validated as UTF-8 when they were written.
        partition_key: (input.byte() > 0).then(|| Bytes::from(text(input))),
        data: Bytes::copy_from_slice(input.short()),
    }
}

fn report(input: &mut Input<'_>) -> GroupReport {
    let one = |input: &mut Input<'_>| MemberReport {
        replica: ReplicaId(input.u64()),
        node: NodeId(input.u64()),
        votes: input.byte() & 1 != 0,
        lag_entries: (input.byte() & 1 != 0).then(|| input.u64()),
        lag_bytes: 0,
        needs_snapshot: input.byte() & 1 != 0,
    };
    GroupReport {
        group: GroupId(input.u32()),
        replica: ReplicaId(input.u64()),
        members: many(input, one),
        leader: (input.byte() & 1 != 0).then(|| ReplicaId(input.u64())),
        term: input.u64(),
        applied: (input.byte() & 1 != 0).then(|| input.u64()),
        flushed: (input.byte() & 1 != 0).then(|| input.u64()),
        failure: (input.byte() & 1 != 0).then(|| text(input)),
        condition: Default::default(),
        refuses_writes: input.byte() & 1 != 0,
    }
}

fn load(input: &mut Input<'_>) -> ShardLoad {
    let rate = |input: &mut Input<'_>| LoadRate { bytes_per_second: input.u64(), records_per_second: input.u64() };
    let key = |input: &mut Input<'_>| (HashKey(u128::from(input.u64()) << 64), u32::from(input.u16()) % 1_001);
    ShardLoad {
        measured_for: Duration::from_millis(input.u64()),
        short: rate(input),
        long: rate(input),
        refused_per_second: input.u64(),
        quiet_for: Duration::from_millis(input.u64()),
        cut: (input.byte() & 1 != 0).then(|| key(input)).map(|(at, below_per_mille)| Cut { at, below_per_mille }),
        heaviest: (input.byte() & 1 != 0).then(|| key(input)).map(|(key, per_mille)| HeaviestKey { key, per_mille }),
    }
}

impl StorageNode for Nodes {
    fn put(&self, request: Arc<PutRequest>, attempt: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        self.respond(NodeCall::Put(request, attempt), |input| PutReply {
            results: many(input, |input| many(input, outcome)),
        })
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        self.respond(NodeCall::Read(request), |input| ReadReply {
            records: many(input, |input| record(input, request.from)).into_iter().collect(),
            next: counter(input).max(request.from),
            millis_behind_latest: input.u64(),
            ended: input.byte() & 1 != 0,
            trimmed: None,
        })
    }

    fn locate(&self, group: GroupId, shard: ShardKey, start: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        self.respond(NodeCall::Locate(group, shard, start), counter)
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        self.respond(NodeCall::Create(group, new), |_| ())
    }

    fn seal(
        &self,
        group: GroupId,
        stream: StreamUid,
        shards: Arc<[ShardId]>,
    ) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        let ending = |input: &mut Input<'_>| {
            let epoch = ShardEpoch { created_s: input.u64(), shard: ShardId(input.u32()) };
            Ending { epoch, closed: time(input) }
        };
        self.respond(NodeCall::Seal(group, stream, shards), |input| many(input, ending))
    }

    fn drop_stream(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        self.respond(NodeCall::Drop(group, stream), |_| ())
    }

    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        self.respond(NodeCall::Retain(group, new), |_| ())
    }

    fn loads(&self, group: GroupId, streams: Arc<[StreamUid]>) -> BoxFuture<'_, Result<Vec<StreamLoad>, NodeError>> {
        let stream = |input: &mut Input<'_>| StreamLoad {
            stream: StreamUid(input.u64()),
            watched_for: Duration::from_millis(input.u64()),
            shards: many(input, |input| (ShardId(input.u32()), load(input))),
        };
        self.respond(NodeCall::Loads(group, streams), |input| many(input, stream))
    }

    fn split(&self, group: GroupId, call: SplitCall) -> BoxFuture<'_, Result<SplitVerdict, NodeError>> {
        self.respond(NodeCall::Split(group, call), |input| match input.byte() % 3 {
            0 => SplitVerdict::Pending,
            1 => SplitVerdict::Finished,
            _ => SplitVerdict::Cancelled { reason: text(input) },
        })
    }

    fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        self.respond(NodeCall::Transfer(group, to), |_| ())
    }

    fn state_hash(&self, group: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        self.respond(NodeCall::Hash(group), |input| StateHash { applied: input.u64(), hash: input.u64() })
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        self.respond(NodeCall::Report, |input| many(input, report))
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        self.respond(NodeCall::Time, |input| WallTimes { shown: time(input), ..WallTimes::steady(time(input)) })
    }
}

impl MetadataNode for Nodes {
    fn create_stream(
        &self,
        request: RequestId,
        account: AccountId,
        name: StreamName,
        shards: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        self.respond(NodeCall::CreateStream(request, account, name, shards), |input| match input.byte() % 3 {
            0 => CreateStreamReply::Created,
            1 => CreateStreamReply::Exists,
            _ => CreateStreamReply::ShardLimit { current: input.u64(), limit: input.u64() },
        })
    }

    fn delete_stream(&self, account: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        self.respond(NodeCall::DeleteStream(account, name), |input| input.byte() & 1 != 0)
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        self.respond(NodeCall::Propose(command), |input| Bytes::copy_from_slice(input.short()))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        self.respond(NodeCall::Version, |input| MapVersion(input.u64()))
    }
}

impl JoinNode for Nodes {
    fn join(&self, request: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>> {
        self.respond(NodeCall::Join(request), |input| match input.byte() % 3 {
            0 => JoinReply::NoCluster,
            1 => JoinReply::Rejected { reason: text(input) },
            _ => JoinReply::Welcome(Welcome {
                cluster: ClusterId(u128::from(input.u64()) << 60),
                node: NodeId(input.u64()),
                metadata_replica: ReplicaId(input.u64()),
            }),
        })
    }
}
