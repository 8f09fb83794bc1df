//! Test doubles for replicas and roles.

use anabranch_catalog::Ending;
use anabranch_cluster::{
    Attempt, CreateStreamReply, GroupReport, JoinNode, JoinReply, JoinRequest, MetadataNode, NewRetention, NewShards,
    NodeError, PeerServices, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart, Replicas, Role, ShardKey,
    StateHash, StorageNode, WallTimes,
};
use anabranch_consensus::{MessageKind, Peer, Replica, ReplicaError, ReplicaResponses};
use anabranch_types::{
    AccountId, Counter, GroupId, MapVersion, NodeId, ReplicaId, RequestId, ShardEpoch, ShardId, StreamName, StreamUid,
    Timestamp,
};
use bytes::Bytes;
use futures::future::{BoxFuture, pending};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use std::num::NonZeroU32;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Replica 2 on node 2.
pub fn peer(group: u32) -> Peer {
    Peer { group: GroupId(group), replica: ReplicaId(2), node: NodeId(2) }
}

/// Responds to each message with its length and last byte.
pub struct Echo(pub u32);

pub fn echoed(message: &[u8]) -> Bytes {
    Bytes::from(format!("{} {:?}", message.len(), message.last()))
}

impl Replica for Echo {
    fn group(&self) -> GroupId {
        GroupId(self.0)
    }

    fn replica(&self) -> ReplicaId {
        ReplicaId(2)
    }

    fn handle(&self, _: MessageKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        async move { Ok(echoed(&body)) }.boxed()
    }

    fn append(&self, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
        messages.map(|message| Ok(echoed(&message))).boxed()
    }

    /// For a request `[byte, count]`, returns `count` times 4 KiB of `byte`.
    fn fetch(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        let piece = match request[..] {
            [byte, count] => Ok(Bytes::from(vec![byte; usize::from(count) << 12])),
            _ => Err(ReplicaError::NoSuchPiece { reason: "two bytes name a piece".to_owned() }),
        };
        async move { piece }.boxed()
    }
}

/// A replica that never reads its append streams, and signals when one is dropped.
pub struct Stuck {
    pub group: u32,
    pub dropped: mpsc::Sender<()>,
}

impl Replica for Stuck {
    fn group(&self) -> GroupId {
        GroupId(self.group)
    }

    fn replica(&self) -> ReplicaId {
        ReplicaId(2)
    }

    fn handle(&self, _: MessageKind, _: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        pending().boxed()
    }

    fn append(&self, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
        let signal = DropSignal(self.dropped.clone());
        let never = async move {
            let _held = (messages, signal);
            pending().await
        };
        futures::stream::once(never).boxed()
    }

    fn fetch(&self, _: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        pending().boxed()
    }
}

/// Sends a signal when dropped.
pub struct DropSignal(pub mpsc::Sender<()>);

impl Drop for DropSignal {
    fn drop(&mut self) {
        let _ = self.0.try_send(());
    }
}

pub fn serving(replicas: impl IntoIterator<Item = Arc<dyn Replica>>) -> PeerServices {
    let table = Replicas::default();
    replicas.into_iter().for_each(|replica| table.insert(replica));
    PeerServices { replicas: table, ..PeerServices::default() }
}

pub fn storing(storage: Arc<dyn StorageNode>) -> PeerServices {
    PeerServices { storage: Role::of(storage), ..PeerServices::default() }
}

/// A role that returns preset replies and records its calls.
pub struct Script {
    pub put: Mutex<Result<PutReply, NodeError>>,
    pub read: Mutex<Result<ReadReply, NodeError>>,
    pub done: Mutex<Result<(), NodeError>>,
    pub created: Mutex<Result<CreateStreamReply, NodeError>>,
    pub reports: Mutex<Result<Vec<GroupReport>, NodeError>>,
    pub joined: Mutex<Result<JoinReply, NodeError>>,
    pub calls: Mutex<Vec<String>>,
    /// If set, each read sends a signal here and never returns.
    pub holds_reads: Option<mpsc::Sender<()>>,
    /// If set, puts to this group never return, and each sends a signal here when it is cancelled.
    pub holds_puts: Option<(GroupId, mpsc::Sender<()>)>,
    /// The same for reads.
    pub holds_reads_of: Option<(GroupId, mpsc::Sender<()>)>,
    /// If set, calls never return, and each sends a signal here when it is cancelled.
    pub hangs: Option<mpsc::Sender<()>>,
}

impl Default for Script {
    fn default() -> Self {
        let read = ReadReply {
            records: Default::default(),
            next: Counter::ZERO,
            millis_behind_latest: 0,
            ended: false,
            trimmed: None,
        };
        Script {
            put: Mutex::new(Ok(PutReply { results: Vec::new() })),
            read: Mutex::new(Ok(read)),
            done: Mutex::new(Ok(())),
            created: Mutex::new(Ok(CreateStreamReply::Created)),
            reports: Mutex::new(Ok(Vec::new())),
            joined: Mutex::new(Ok(JoinReply::NoCluster)),
            calls: Mutex::default(),
            holds_reads: None,
            holds_puts: None,
            holds_reads_of: None,
            hangs: None,
        }
    }
}

impl Script {
    fn record<T: Clone + Send + 'static>(&self, what: String, reply: &Mutex<T>) -> BoxFuture<'static, T> {
        self.calls.lock().push(what);
        let reply = reply.lock().clone();
        let signal = self.hangs.clone().map(DropSignal);
        async move {
            match signal {
                Some(_held) => pending().await,
                None => reply,
            }
        }
        .boxed()
    }
}

impl StorageNode for Script {
    fn put(&self, request: Arc<PutRequest>, attempt: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        if let Some((_, cancelled)) = self.holds_puts.as_ref().filter(|(group, _)| *group == request.group) {
            let signal = DropSignal(cancelled.clone());
            return Box::pin(async move {
                let _held = signal;
                pending().await
            });
        }
        self.record(format!("{request:?} {attempt:?}"), &self.put)
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        if let Some((_, cancelled)) = self.holds_reads_of.as_ref().filter(|(group, _)| *group == request.group) {
            let signal = DropSignal(cancelled.clone());
            return Box::pin(async move {
                let _held = signal;
                pending().await
            });
        }
        if let Some(signal) = &self.holds_reads {
            signal.try_send(()).unwrap();
            return pending().boxed();
        }
        self.record(format!("{request:?}"), &self.read)
    }

    fn locate(&self, group: GroupId, shard: ShardKey, start: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        let done = self.record(format!("{group:?} {shard:?} {start:?}"), &self.done);
        async move { done.await.map(|()| Counter::END) }.boxed()
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        self.record(format!("{group:?} {new:?}"), &self.done)
    }

    fn seal(
        &self,
        group: GroupId,
        stream: StreamUid,
        shards: Arc<[ShardId]>,
    ) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        let done = self.record(format!("{group:?} {stream:?} {shards:?}"), &self.done);
        let ending = |shard: &ShardId| {
            let epoch = ShardEpoch { created_s: u64::MAX, shard: *shard };
            Ending { epoch, closed: Timestamp::from_millis(u64::from(shard.0)) }
        };
        async move { done.await.map(|()| shards.iter().map(ending).collect()) }.boxed()
    }

    fn drop_stream(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        self.record(format!("{group:?} {stream:?}"), &self.done)
    }

    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        self.record(format!("{group:?} {new:?}"), &self.done)
    }

    fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        self.record(format!("{group:?} {to:?}"), &self.done)
    }

    fn state_hash(&self, group: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        let done = self.record(format!("hash of {group:?}"), &self.done);
        async move { done.await.map(|()| StateHash { applied: 7, hash: u64::MAX }) }.boxed()
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        self.record("report".to_owned(), &self.reports)
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        let done = self.record("time".to_owned(), &self.done);
        let [deletion, stepped] = [7, 5].map(std::time::Duration::from_secs);
        let delay = anabranch_runtime::ExpiryDelay { deletion, stepped };
        let times = WallTimes { shown: Timestamp::from_millis(u64::MAX), stamped: Timestamp::EPOCH, delay };
        async move { done.await.map(|()| times) }.boxed()
    }
}

impl MetadataNode for Script {
    fn create_stream(
        &self,
        request: RequestId,
        account: AccountId,
        name: StreamName,
        shards: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        self.record(format!("{request:?} {account:?} {name:?} {shards:?}"), &self.created)
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let done = self.record(format!("{command:?}"), &self.done);
        async move { done.await.map(|()| Bytes::from_static(b"applied")) }.boxed()
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        let done = self.record("version".to_owned(), &self.done);
        async move { done.await.map(|()| MapVersion(42)) }.boxed()
    }
}

impl JoinNode for Script {
    fn join(&self, request: JoinRequest) -> BoxFuture<'_, Result<JoinReply, NodeError>> {
        self.record(format!("{request:?}"), &self.joined)
    }
}
