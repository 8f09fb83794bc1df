//! The interface of the storage role.

use crate::error::NodeError;
use crate::roles::calls::{storage_calls, trait_methods};
use crate::roles::feed::{FeedId, FeedPoll, FeedReply};
use crate::roles::referral::{GrantedRead, LeaderRead};
use crate::roles::reports::{GroupReport, NodeUsage, StoredShards, StreamLoad, UsageDetail, WallTimes};
use crate::roles::split::{SplitCall, SplitVerdict};
use crate::roles::tier::{TierCall, TierReply};
use crate::roles::trim::TrimCall;
use anabranch_catalog::{Ending, Shard, StreamMap};
use anabranch_consensus::Confirmation;
use anabranch_limiter::Bucket;
use anabranch_shard::{Bundle, PutChunks, PutRecordRef};
use anabranch_types::Holder;
use anabranch_types::{
    AccountId, Chunks, Counter, GroupId, HashKey, MapVersion, NodeId, PartitionKey, RecordDistribution, RecordId,
    RecordMark, ReplicaId, RequestId, ShardId, StreamName, StreamUid, Timestamp,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// Identifies a shard by stream uid, independent of the stream's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShardKey {
    pub stream: StreamUid,
    pub shard: ShardId,
}

/// A record before it is packed.
#[derive(Debug, Clone)]
pub struct PutRecordIn {
    /// Its hash key, within its shard's range.
    pub hash_key: HashKey,
    /// Its partition key. `None` if the record is encrypted, key included.
    pub partition_key: Option<PartitionKey>,
    /// Its data, or the whole encrypted record.
    pub data: Bytes,
}

impl PutRecordIn {
    pub fn borrowed(&self) -> PutRecordRef<'_> {
        let partition_key = self.partition_key.as_ref().map(PartitionKey::as_bytes);
        PutRecordRef { hash_key: self.hash_key, partition_key, data: &self.data }
    }

    /// The records of `chunks`, which this node must have packed.
    pub fn unpack(chunks: &PutChunks) -> impl Iterator<Item = PutRecordIn> {
        let chunks = chunks.expand().expect("this node has compressed them");
        let key = |key| PartitionKey::from_utf8(chunks.bytes().slice_ref(key)).expect("chunks have valid keys");
        let records = chunks.records().map(|record| PutRecordIn {
            hash_key: record.hash_key,
            partition_key: record.partition_key.map(key),
            data: chunks.bytes().slice_ref(record.data),
        });
        records.collect::<Vec<_>>().into_iter()
    }
}

impl FromIterator<PutRecordIn> for PutChunks {
    fn from_iter<I: IntoIterator<Item = PutRecordIn>>(records: I) -> Self {
        let records: Vec<_> = records.into_iter().collect();
        PutChunks::pack(records.iter().map(PutRecordIn::borrowed))
    }
}

/// Records for one shard, in the client's order.
#[derive(Debug, Clone)]
pub struct PutItem {
    pub shard: ShardKey,
    /// Its records, at least one unless the request is a lookup.
    pub records: PutChunks,
    /// The identity of each record, by which a client's retry is recognised (I13). Either all items of a request have
    /// them, or none.
    pub ids: Vec<RecordId>,
}

/// Records for one group, of one client call or of several merged ones. The gateway calls this a part.
#[derive(Debug, Clone)]
pub struct PutRequest {
    pub group: GroupId,
    /// The same in all of the router's attempts, so that the group applies only one (I12). A client's retry has a new
    /// id, and so do records that the gateway routes again.
    pub request_id: RequestId,
    /// When the gateway built this request. A retry older than the deduplication window fails (I12).
    pub issued: Timestamp,
    /// One per shard.
    pub items: Vec<PutItem>,
    /// Set if the records have identities.
    pub routed_by: Option<RoutedBy>,
}

impl PutRequest {
    pub fn bundle(&self) -> Option<&Arc<Bundle>> {
        Bundle::of(self.items.iter().map(|item| &item.records))
    }

    /// The bytes of its chunks, as they are sent and logged.
    pub fn sent_bytes(&self) -> usize {
        match self.bundle() {
            Some(bundle) => bundle.frame().len(),
            None => self.items.iter().map(|item| item.records.bytes().len()).sum(),
        }
    }

    pub fn has_ids(&self) -> bool {
        self.items.iter().any(|item| !item.ids.is_empty())
    }

    /// Whether it has identities without records. It then only queries what the shards know about them.
    pub fn is_lookup(&self) -> bool {
        self.has_ids() && self.items.iter().all(|item| item.records.is_empty())
    }
}

/// The state of a stream by which a gateway chose the shards of a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoutedBy {
    /// The map version that last changed the stream.
    pub version: MapVersion,
    /// The strategy and the time of its change. Peers compare it, so its form is part of the peer protocol.
    pub distribution: u64,
}

impl RoutedBy {
    pub fn of(map: &StreamMap) -> Self {
        let changed = map.distribution().changed.map_or(0, Timestamp::as_millis);
        let is_auto = map.distribution().strategy == RecordDistribution::Auto;
        RoutedBy { version: map.stream.version, distribution: (changed << 1) | u64::from(is_auto) }
    }
}

/// Whether an earlier attempt of the same request may have been applied.
///
/// It covers only the router's attempts. A client's retry is a new request, and starts as `First`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// No earlier attempt was applied.
    First,
    /// An earlier attempt's outcome is unknown. This one returns that outcome or applies the request (I12).
    Retry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordResult {
    /// Durable on a majority.
    Stored {
        /// Its position in the shard, from which the gateway builds the sequence number.
        counter: Counter,
        arrival: Timestamp,
    },
    /// An earlier call stored a record with the same identity, at this location.
    Repeated { counter: Counter, arrival: Timestamp, is_encrypted: bool },
    /// Not written: its writer has promised not to send this number again.
    Settled,
    /// Not written: the shard's budget is exhausted.
    Throttled {
        /// The exhausted budget.
        bucket: Bucket,
        /// How long until the record would be admitted.
        retry_after: Duration,
    },
    /// Not written: the shard is closed or has moved to another group, so the sender's map is stale.
    Closed,
    /// Not written: the shard is not in this group, or the key not in the shard's range.
    Misrouted,
    /// Not written now, and the leader cannot tell whether an earlier attempt wrote it. Either the request is outside
    /// the deduplication window, or its recorded outcome does not identify the record. On a first attempt, the clocks
    /// of gateway and leader usually differ too much.
    TooOld,
}

/// One list of results per item, in request order.
#[derive(Debug, Clone)]
pub struct PutReply {
    /// Same shape as [`PutRequest::items`] and their records, or their identities in a lookup.
    pub results: Vec<Vec<RecordResult>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadStart {
    /// After everything acknowledged so far.
    Latest,
    /// At the first record that arrived at or after this time.
    AtTimestamp(Timestamp),
    /// At `next`, but not after the tip or a record that arrived at or after `unread_from`. Needs feature level 25.
    Resume { next: Counter, unread_from: Timestamp },
}

#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    pub group: GroupId,
    pub shard: ShardKey,
    /// The first counter wanted.
    pub from: Counter,
    pub records_max: usize,
    /// Maximum data and key bytes. The first record is returned even if it is larger.
    pub bytes_max: u64,
    /// How long to wait at the tip for a record. A nonzero value makes this a long poll, which uses the shard's read
    /// bytes but not its read calls.
    pub wait_max: Duration,
    /// Set for a registered consumer, whose reads use only its own byte budget.
    pub subscription: Option<SubscriptionRead>,
    /// A retry is not throttled, because the lost reply may have exhausted the budget.
    pub attempt: Attempt,
    /// Only the router sets this, because a confirmation is valid for one group and one client read.
    pub confirmation: Option<Confirmation>,
}

impl ReadRequest {
    /// The account that the read counts against in the pools of a node.
    pub fn holder(&self) -> Holder {
        let stream = self.shard.stream;
        self.subscription.map_or(Holder::Stream(stream), |read| Holder::Consumer(stream, read.consumer))
    }

    /// Whether the caller needs only the age of the first record. A reply from the tier may then have no record, and
    /// estimate that age in `millis_behind_latest`.
    pub fn is_for_lag(&self) -> bool {
        self.records_max == 1 && self.bytes_max == 0 && self.subscription.is_some()
    }
}

/// Identifies the subscription that a read belongs to. A consumer has one subscription per shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubscriptionRead {
    /// The consumer.
    pub consumer: MapVersion,
    /// The subscription: the id of the call that began it.
    pub subscription: RequestId,
    /// When it began, by the clock of the gateway that serves it.
    pub begun: Timestamp,
    /// Whether this is the subscription's first read. Repeating that read is harmless.
    pub begins: bool,
}

/// Records of one shard, by counter, without gaps.
#[derive(Debug, Clone)]
pub struct ReadReply {
    pub records: Chunks,
    /// Where the next read starts. Never below the request's `from` (I5).
    pub next: Counter,
    /// How far the reply's end is behind the shard's newest record; 0 at the tip.
    pub millis_behind_latest: u64,
    /// The shard is closed and the reply reaches its end.
    pub ended: bool,
    /// The last trimmed record, if the read has passed over it.
    pub trimmed: Option<RecordMark>,
}

/// The leader's admission of a read that a follower serves, and the shard as the leader has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadGrant {
    /// The shard's number in its group, which is never used again.
    pub shard_no: u32,
    /// The shard's newest record, unless it has none.
    pub newest: Option<Counter>,
    /// No record lies between `newest` and this counter.
    pub published: Counter,
    /// Whether no record will follow `newest`.
    pub is_sealed: bool,
    /// Records that arrived before this time have expired (I11). It applies only from the read's position on, so it may
    /// lag while none of those records has expired.
    pub visible_from: Timestamp,
    /// The leader's time, from which a reader's lag is measured.
    pub now: Timestamp,
    /// Whether the bytes of the read count against a limit.
    pub is_metered: bool,
}

/// Shards of one stream to be created in one group.
#[derive(Debug, Clone)]
pub struct NewShards {
    pub stream: StreamUid,
    /// Its owner; kept so that a lost catalog can be rebuilt (D8).
    pub account: AccountId,
    /// Its name, kept for the same reason.
    pub name: StreamName,
    /// How long records are kept.
    pub retention: Duration,
    pub shards: Vec<Shard>,
    /// The map version that set the retention. 0 for the initial retention.
    pub retention_change: MapVersion,
}

/// How long a stream keeps its records from now on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewRetention {
    pub stream: StreamUid,
    /// How long records are kept.
    pub retention: Duration,
    /// The map version of this change. A group that has a later change ignores it.
    pub change: MapVersion,
}

/// A digest of a replica's state. Replicas that have applied the same entries have the same hash (I9).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateHash {
    /// The newest command applied.
    pub applied: u64,
    /// The digest of the state at that command.
    pub hash: u64,
}

/// A node that hosts replication groups. A node that does not lead the group returns [`NodeError::NotLeader`], except
/// from [`StorageNode::read_replica`], [`StorageNode::read_granted`],
/// [`StorageNode::report`], [`StorageNode::state_hash`], [`StorageNode::digests`],
/// [`StorageNode::wall_times`] and [`StorageNode::query_metrics`].
///
/// `anabranch-storage` implements it for this node, and `wire/client/remote_storage.rs` for other nodes. Remote puts
/// and reads arrive in `wire/server/`: in `put_streams.rs`, `read_streams.rs` or `role_calls.rs`.
pub trait StorageNode: Send + Sync + 'static {
    storage_calls!(trait_methods);

    /// Writes records. Returns when each is durable on a majority (D2) or rejected.
    fn put(&self, request: Arc<PutRequest>, attempt: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>>;

    /// Reads records: sees everything acknowledged before the call began. A long poll that does not start a
    /// subscription may miss what another leader acknowledged just before. The next read returns those records.
    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>>;

    /// Reads the records that this node's replica has applied, for a leader that cannot read its own. It neither waits
    /// nor uses a budget.
    fn read_replica(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(std::future::ready(not_leader(request.group)))
    }

    /// As [`StorageNode::read`], but may leave the records to the replica on node `follower`.
    fn read_or_refer(&self, request: ReadRequest, _follower: NodeId) -> BoxFuture<'_, Result<LeaderRead, NodeError>> {
        Box::pin(async move { self.read(request).await.map(LeaderRead::Served) })
    }

    /// Reads from this node's replica under the leader's grant, and uses no budget. It returns no records if they might
    /// differ from the leader's. It fails if the replica lags or is faulty.
    fn read_granted(&self, read: GrantedRead) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(std::future::ready(not_leader(read.request.group)))
    }

    /// Whether this node has a healthy follower with so many of the requested records that a local read is worth the
    /// extra calls to the leader. False if the role is remote.
    fn has_backlog(&self, _request: &ReadRequest) -> bool {
        false
    }

    /// The [`Confirmation`] of this node's replica, valid for the reads that have already begun. `None` if the role is
    /// remote.
    fn confirmation(&self, _group: GroupId) -> Option<Confirmation> {
        None
    }

    /// The node of this role, unless it is the local one.
    fn remote_node(&self) -> Option<NodeId> {
        None
    }

    /// Admits a read that the caller serves from its follower. It does not wait for records. `None` if this node is too
    /// old to grant reads.
    fn grant_read(&self, _request: ReadRequest) -> BoxFuture<'_, Result<Option<ReadGrant>, NodeError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Creates shards of a stream. Idempotent.
    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>>;

    /// Changes a stream's retention, durably on a majority. A repeated or older change has no effect. Expired records
    /// stay expired.
    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>>;

    /// The leader of `group` known to the local replica. `None` if it knows none or the role is remote.
    fn leader(&self, _group: GroupId) -> Option<NodeId> {
        None
    }

    /// This node's stored bytes, free space and traffic.
    fn usage(&self, _detail: UsageDetail) -> BoxFuture<'_, Result<NodeUsage, NodeError>> {
        let unsupported = NodeError::unavailable("this node does not report its usage");
        Box::pin(std::future::ready(Err(unsupported)))
    }
}

fn not_leader<T>(group: GroupId) -> Result<T, NodeError> {
    Err(NodeError::NotLeader { group, leader: None })
}
