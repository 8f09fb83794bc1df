//! The state of one replication group: a pure function of the log (D5).
//!
//! Apply returns the writes and the outcome of each command. The records themselves are only in the store.

pub(crate) mod bucket;
pub(crate) mod buckets;
pub(crate) mod digest;
pub(crate) mod expiry;
pub(crate) mod extent;
pub(crate) mod group_row;
pub(crate) mod load;
pub(crate) mod policy;
pub(crate) mod receipt;
pub(crate) mod receipts;
pub(crate) mod requests;
pub(crate) mod row_key;
pub(crate) mod running_time;
pub(crate) mod shard;
pub(crate) mod split;
pub(crate) mod stream;

use self::bucket::Bucket;
use self::buckets::{Buckets, RetentionRules};
use self::digest::Digest;
use self::policy::Policy;
use self::receipts::{Recalled, ReceiptLimits, ReceiptTable};
use self::requests::RequestTable;
use self::running_time::RunningTime;
use self::shard::Shard;
use self::split::LatestSplit;
use self::stream::Stream;
use crate::chunk_key::ShardNo;
use crate::codec::Reader;
use crate::command::drop_stream::DroppedStreams;
use crate::command::outcome::FROZEN_OUTCOME;
use crate::command::put_outcome::RequestOutcome;
use crate::command::{ApplyError, Command};
use crate::effects::Effects;
use anabranch_types::{
    Counter, IDEMPOTENCE_WINDOW_MAX, RecordId, RecordMark, RequestId, ShardId, StreamUid, Timestamp,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

/// Everything that apply consults. Every shard's stream is in `streams`; `numbers` and
/// `shards` hold the same shards.
#[derive(Debug, Clone, Default)]
pub struct GroupState {
    /// The index of the last applied command. Raft's own entries may be newer.
    pub(crate) applied: u64,
    pub(crate) generation: u8,
    pub(crate) policy: Option<Policy>,
    /// Only ticks advance it. It can fall if a clock was ahead. No new record is dated before it.
    pub(crate) trim_clock: Timestamp,
    pub(crate) running: RunningTime,
    /// [`Shard::last_expired`] covers the records that expired after their stream had this horizon. Not stored.
    pub(crate) expiries_known_from: BTreeMap<StreamUid, Timestamp>,
    pub(crate) last_trim: u64,
    pub(crate) next_shard: u32,
    pub(crate) streams: BTreeMap<StreamUid, Stream>,
    pub(crate) shards: BTreeMap<ShardNo, Shard>,
    pub(crate) numbers: BTreeMap<(StreamUid, ShardId), ShardNo>,
    /// The shards that have moved to other groups. None of them is in `numbers`.
    pub(crate) tombstones: BTreeMap<(StreamUid, ShardId), ShardNo>,
    /// See [`GroupState::has_forgotten`]. An entry outlives its stream's last shard in the group.
    pub(crate) highest_forgotten: BTreeMap<StreamUid, ShardId>,
    pub(crate) split: Option<LatestSplit>,
    pub(crate) buckets: Buckets,
    pub(crate) requests: RequestTable,
    pub(crate) receipts: ReceiptTable,
    pub(crate) dropped: DroppedStreams,
    /// The digest of the key and checksum of every chunk ever written.
    pub(crate) digest: Digest,
}

impl GroupState {
    /// The state before the first entry.
    pub fn new() -> Self {
        GroupState::default()
    }

    /// Applies one entry and adds its writes to `effects`. Returns the encoded outcome, for
    /// [`decode_put_outcome`](crate::decode_put_outcome) or [`Outcome::decode`](crate::Outcome::decode).
    ///
    /// # Errors
    /// [`ApplyError`] when this node cannot read the command; the node must stop. Nothing changed.
    ///
    /// # Panics
    /// When `log_index` does not follow what was applied: an entry must not be applied twice.
    pub fn apply(&mut self, log_index: u64, command: &Bytes, effects: &mut Effects) -> Result<Bytes, ApplyError> {
        Ok(self.apply_decoded(log_index, Command::decode(log_index, command)?, effects))
    }

    /// As [`GroupState::apply`], for a caller that decodes outside its lock.
    pub fn apply_decoded(&mut self, log_index: u64, command: Command, effects: &mut Effects) -> Bytes {
        assert!(log_index > self.applied, "entry {log_index} comes after entry {}", self.applied);
        if self.frozen_for().is_some_and(|child| !matches!(&command, Command::Split(step) if step.thaws(child))) {
            // Not even `applied` changes. Reads return it as their position, which must stay below the child's records.
            return Bytes::from_static(FROZEN_OUTCOME);
        }

        let request_floor = self.requests.floor;
        self.applied = log_index;
        let response = match command {
            Command::Put(put) => put.apply(self, log_index, effects),
            Command::Init(init) => init.apply(self, effects).encode(),
            Command::CreateShards(create) => create.apply(self, effects).encode(),
            Command::DropStream(drop) => drop.apply(self, log_index, effects).encode(),
            Command::Seal(seal) => seal.apply(self, effects).encode(),
            Command::Tick(tick) => tick.apply(self, log_index, effects).encode(),
            Command::TickDespiteFuture(tick) => tick.apply_despite_future(self, log_index, effects).encode(),
            Command::RunningTick(tick) => tick.apply(self, log_index, effects).encode(),
            Command::SetRetention(set) => set.apply(self, effects).encode(),
            Command::EnableExtents(enable) => enable.apply(self, log_index, effects).encode(),
            Command::IndexBucket(index) => index.apply(self, effects).encode(),
            Command::PrepareImport(prepare) => prepare.apply(self, log_index, effects).encode(),
            Command::ImportChunks(import) => import.apply(self, log_index, effects).encode(),
            Command::Split(step) => step.apply(self, effects).encode(),
            Command::Trim(trim) => trim.apply(self, effects).encode(),
            Command::Tier(tier) => tier.apply(self, effects).encode(),
            Command::ForgetShards(forget) => forget.apply(self, effects).encode(),
            Command::PauseExpiry(pause) => pause.apply(self, effects).encode(),
            Command::ResumeExpiry(resume) => resume.apply(self, effects).encode(),
        };

        debug_assert!(self.requests.floor >= request_floor, "the request floor never falls (I12)");
        debug_assert_eq!(self.numbers.len(), self.shards.len(), "each shard has one number");
        effects.group_row = Some(self.group_row());
        response
    }

    /// The newest entry that was applied here.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// A digest of every chunk ever written. Replicas that once stored different records never agree in it again.
    pub fn history_digest(&self) -> u64 {
        self.digest.0
    }

    /// The highest part of new counters; 0 before `Init`. A recovery or a restore raises it, so that new records sort
    /// last even if log indexes repeat.
    pub fn generation(&self) -> u8 {
        self.generation
    }

    /// The policy; none before `Init`.
    pub fn policy(&self) -> Option<&Policy> {
        self.policy.as_ref()
    }

    /// The replicated time by which records expire, normally that of the last tick. A [`Trim`](crate::Trim) is a
    /// client's request, and does not move it.
    pub fn trim_clock(&self) -> Timestamp {
        self.trim_clock
    }

    /// The highest number of a [`Trim`](crate::Trim); 0 before the first.
    pub fn last_trim(&self) -> u64 {
        self.last_trim
    }

    /// The trimmed shards of a stream, each with its last trimmed record.
    pub fn cuts_of(&self, stream: StreamUid) -> impl Iterator<Item = (ShardId, RecordMark)> {
        let numbers = self.numbers.range((stream, ShardId(0))..=(stream, ShardId(u32::MAX)));
        numbers.filter_map(|((_, id), no)| Some((*id, self.shards.get(no)?.cut?)))
    }

    /// A stream that has or had shards here.
    pub fn stream(&self, uid: StreamUid) -> Option<&Stream> {
        self.streams.get(&uid)
    }

    /// The most recently dropped streams.
    pub fn dropped_streams(&self) -> impl Iterator<Item = StreamUid> {
        self.dropped.iter().map(|(_, stream)| *stream)
    }

    /// The highest shard of each stream that the group has forgotten.
    pub fn highest_forgotten(&self) -> impl Iterator<Item = (StreamUid, ShardId)> {
        self.highest_forgotten.iter().map(|(stream, shard)| (*stream, *shard))
    }

    /// All streams, by uid.
    pub fn streams(&self) -> impl Iterator<Item = &Stream> {
        self.streams.values()
    }

    pub fn shard(&self, stream: StreamUid, shard: ShardId) -> Option<&Shard> {
        self.numbers.get(&(stream, shard)).and_then(|no| self.shards.get(no))
    }

    pub fn shard_by_no(&self, no: ShardNo) -> Option<&Shard> {
        self.shards.get(&no)
    }

    /// All shards, by number.
    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.shards.values()
    }

    /// The longest retention of the group's streams and its policy. No bucket outlives its newest record by more.
    ///
    /// # Panics
    /// Before `Init`.
    pub fn kept_for(&self) -> Duration {
        let policy = self.policy.as_ref().expect("the group is initialized");
        RetentionRules { policy, streams: &self.streams }.kept_for()
    }

    /// The buckets that exist: the closed ones by id, and then the open ones.
    pub fn buckets(&self) -> impl DoubleEndedIterator<Item = &Bucket> {
        self.buckets.iter()
    }

    /// The recorded outcome of a request in the deduplication window. A leader returns it for a retry without a new
    /// entry.
    ///
    /// # Panics
    /// If the recorded outcome is malformed.
    pub fn recorded(&self, id: RequestId) -> Option<RequestOutcome> {
        let outcome = self.requests.recorded(id)?;
        Some(RequestOutcome::read(&mut Reader::new(&outcome)).expect("rows are checked when loaded"))
    }

    /// Requests issued before this may have been evicted, and are rejected (I12). Never decreases.
    pub fn requests_from(&self) -> Timestamp {
        self.requests.floor.plus(Duration::from_millis(1))
    }

    /// The number of requests in the deduplication table.
    pub fn recorded_request_count(&self) -> usize {
        self.requests.len()
    }

    /// What the group knows about each of `ids` in `shard` (I13). Empty if all of them are new.
    pub fn recall(&self, shard: ShardNo, ids: &[RecordId]) -> Vec<Option<Recalled>> {
        self.receipts.recall(shard, ids)
    }

    /// False if [`GroupState::recall`] finds none of `ids` in any shard. One call covers all items of a request.
    pub fn may_recall<'a>(&self, ids: impl Iterator<Item = &'a RecordId>) -> bool {
        self.receipts.may_recall(ids)
    }

    /// How far back from `now` no receipt has been evicted.
    pub fn receipt_window(&self, now: Timestamp) -> Duration {
        let millis = now.as_millis().saturating_sub(self.receipts.evicted_to.as_millis());
        Duration::from_millis(millis).min(IDEMPOTENCE_WINDOW_MAX)
    }

    /// The memory that the receipts take.
    pub fn receipt_bytes(&self) -> u64 {
        self.receipts.bytes
    }

    /// Whether a tick at `now` would evict receipts.
    pub fn has_expired_receipts(&self, now: Timestamp) -> bool {
        self.receipts.is_due(now, ReceiptLimits::NONE)
    }

    /// Records of `shard` that arrived before this are not served. Never decreases (I11).
    ///
    /// # Panics
    /// When `shard` is not this group's.
    pub fn visible_from(&self, shard: &Shard) -> Timestamp {
        let stream = self.streams.get(&shard.stream).expect("every shard's stream is in the group");
        stream.visible_from(self.trim_clock)
    }

    /// Above every record that was applied, at or below every record that will be: where a
    /// LATEST iterator starts.
    pub fn latest(&self) -> Counter {
        Counter::new(self.generation, self.applied + 1, 0)
    }
}
