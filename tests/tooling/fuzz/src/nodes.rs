//! The roles of a node: they keep what they were asked, and answer what the input says.

use crate::input::Input;
use anabranch_catalog::Ending;
use anabranch_cluster::{
    Attempt, CreateStreamReply, GroupReport, JoinNode, JoinReply, JoinRequest, MemberReport, MetadataNode,
    NewRetention, NewShards, NodeError, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart, RecordOut,
    RecordResult, ShardKey, StateHash, StorageNode, StreamLoad, WallTimes, Welcome,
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

/// What a role was asked.
#[derive(Debug, Clone)]
pub enum Heard {
    /// Records are to be written.
    Put(Arc<PutRequest>, Attempt),
    /// Records are to be read.
    Read(ReadRequest),
    /// A place in a shard is looked for.
    Locate(GroupId, ShardKey, ReadStart),
    /// Shards are to be made.
    Create(GroupId, Arc<NewShards>),
    /// Shards are to be closed.
    Seal(GroupId, StreamUid, Arc<[ShardId]>),
    /// A stream's shards are to be dropped.
    Drop(GroupId, StreamUid),
    /// A stream's records are to be kept so long.
    Retain(GroupId, NewRetention),
    /// The load of streams is to be told.
    Loads(GroupId, Arc<[StreamUid]>),
    /// A leader is to hand over.
    Transfer(GroupId, ReplicaId),
    /// A replica's state is to be told.
    Hash(GroupId),
    /// All replicas are to be told of.
    Report,
    /// The time is to be told.
    Time,
    /// A stream is to be made.
    CreateStream(RequestId, AccountId, StreamName, NonZeroU32),
    /// A stream is to be deleted.
    DeleteStream(AccountId, StreamName),
    /// A command is to be replicated.
    Propose(Bytes),
    /// The catalog's version is to be told.
    Version,
    /// A directory wants to join.
    Join(JoinRequest),
}

/// All roles of one node.
#[derive(Default)]
pub struct Nodes {
    heard: Mutex<Vec<Heard>>,
    told: Mutex<String>,
    answers: Vec<u8>,
}

impl Nodes {
    /// Roles that answer what `answers` says.
    #[must_use]
    pub fn answering(answers: &[u8]) -> Self {
        Nodes { answers: answers.to_vec(), ..Nodes::default() }
    }

    /// What was asked since the last look.
    pub fn take_heard(&self) -> Vec<Heard> {
        std::mem::take(&mut self.heard.lock())
    }

    /// The last answer, printed.
    pub fn last_told(&self) -> String {
        self.told.lock().clone()
    }

    fn answer<T: std::fmt::Debug + Send + 'static>(
        &self,
        heard: Heard,
        make: impl FnOnce(&mut Input<'_>) -> T,
    ) -> BoxFuture<'_, Result<T, NodeError>> {
        self.heard.lock().push(heard);
        let mut input = Input::new(&self.answers);
        let answer = if input.byte() == 255 { Err(error(&mut input)) } else { Ok(make(&mut input)) };
        *self.told.lock() = format!("{answer:?}");
        ready(answer).boxed()
    }
}

fn text(input: &mut Input<'_>) -> String {
    String::from_utf8_lossy(input.short()).into_owned()
}

fn error(input: &mut Input<'_>) -> NodeError {
    let group = GroupId(input.u32());
    match input.byte() % 5 {
        0 => NodeError::NotLeader { group, leader: (input.byte() & 1 != 0).then(|| NodeId(input.u64())) },
        1 => NodeError::Unknown { reason: text(input) },
        2 => NodeError::Unavailable { reason: text(input) },
        3 => NodeError::NoSuchShard { group },
        4 => NodeError::SubscriptionTakenOver,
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

fn fate(input: &mut Input<'_>) -> RecordResult {
    match input.byte() % 4 {
        0 => RecordResult::Stored { counter: counter(input), arrival: time(input) },
        1 => RecordResult::Closed,
        2 => RecordResult::Misrouted,
        _ => RecordResult::TooOld,
    }
}

/// Reads never go back: no record is before `from`.
fn record(input: &mut Input<'_>, from: Counter) -> RecordOut {
    RecordOut {
        counter: counter(input).max(from),
        arrival: time(input),
        // Whoever wrote it checked that it is a text.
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
        self.answer(Heard::Put(request, attempt), |input| PutReply { results: many(input, |input| many(input, fate)) })
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        self.answer(Heard::Read(request), |input| ReadReply {
            records: many(input, |input| record(input, request.from)),
            next: counter(input).max(request.from),
            millis_behind_latest: input.u64(),
            ended: input.byte() & 1 != 0,
        })
    }

    fn locate(&self, group: GroupId, shard: ShardKey, start: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        self.answer(Heard::Locate(group, shard, start), counter)
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        self.answer(Heard::Create(group, new), |_| ())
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
        self.answer(Heard::Seal(group, stream, shards), |input| many(input, ending))
    }

    fn drop_stream(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        self.answer(Heard::Drop(group, stream), |_| ())
    }

    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        self.answer(Heard::Retain(group, new), |_| ())
    }

    fn loads(&self, group: GroupId, streams: Arc<[StreamUid]>) -> BoxFuture<'_, Result<Vec<StreamLoad>, NodeError>> {
        let stream = |input: &mut Input<'_>| StreamLoad {
            stream: StreamUid(input.u64()),
            watched_for: Duration::from_millis(input.u64()),
            shards: many(input, |input| (ShardId(input.u32()), load(input))),
        };
        self.answer(Heard::Loads(group, streams), |input| many(input, stream))
    }

    fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        self.answer(Heard::Transfer(group, to), |_| ())
    }

    fn state_hash(&self, group: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        self.answer(Heard::Hash(group), |input| StateHash { applied: input.u64(), hash: input.u64() })
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        self.answer(Heard::Report, |input| many(input, report))
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        self.answer(Heard::Time, |input| WallTimes { shown: time(input), stamped: time(input) })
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
        self.answer(Heard::CreateStream(request, account, name, shards), |input| match input.byte() % 3 {
            0 => CreateStreamReply::Created,
            1 => CreateStreamReply::Exists,
            _ => CreateStreamReply::ShardLimit { current: input.u64(), limit: input.u64() },
        })
    }

    fn delete_stream(&self, account: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        self.answer(Heard::DeleteStream(account, name), |input| input.byte() & 1 != 0)
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        self.answer(Heard::Propose(command), |input| Bytes::copy_from_slice(input.short()))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        self.answer(Heard::Version, |input| MapVersion(input.u64()))
    }
}

impl JoinNode for Nodes {
    fn join(&self, request: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>> {
        self.answer(Heard::Join(request), |input| match input.byte() % 3 {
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
