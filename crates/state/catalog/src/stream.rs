//! A stream and its shards, as gateways see them in a snapshot.

pub(crate) mod attachment;
pub(crate) mod capacity;
pub(crate) mod consumer;
pub(crate) mod daily_quota;
pub(crate) mod deleted;
pub(crate) mod encryption;
pub(crate) mod listing;
pub(crate) mod monitoring;
pub(crate) mod policy;
pub(crate) mod rebalance;
pub(crate) mod reshard;
pub(crate) mod retention;
pub(crate) mod scaling;
pub(crate) mod scaling_rules;
pub(crate) mod shard;
pub(crate) mod tagging;

use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use crate::stream::capacity::{Capacity, Distribution};
use crate::stream::consumer::{Consumer, Consumers};
use crate::stream::encryption::{ActiveKey, Encryption, StreamKey};
use crate::stream::monitoring::Monitoring;
use crate::stream::policy::{Policies, ResourcePolicy};
use crate::stream::reshard::{ReshardHistory, Round, Scaling};
use crate::stream::retention::RetentionChanges;
use crate::stream::shard::Shard;
use crate::stream::tagging::Tagging;
use crate::tier::Tiering;
use anabranch_types::limits::RETENTION_DEFAULT;
use anabranch_types::{
    AccountId, ConsumerName, DataKeyId, GroupId, HashKey, MapVersion, RecordMark, RequestId, ShardId, ShardLimits,
    ShardMetrics, StreamCap, StreamLimits, StreamMode, StreamName, StreamUid, Tags, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// A stream's status. Source: AWS API model, shape StreamStatus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStatus {
    /// Its groups have not created its shards yet.
    Creating,
    /// It accepts reads and writes.
    Active,
    /// A reshard or a retention change is in progress. It accepts reads and writes.
    Updating,
    /// Its records are being dropped.
    Deleting,
}

variants!(StreamStatus { 1 => Creating {}, 2 => Active {}, 3 => Updating {}, 4 => Deleting {} });

fields!(ShardLimits {
    write_bytes_per_second,
    write_records_per_second,
    read_bytes_per_second,
    read_calls_per_second,
    consumer_read_bytes_per_second
});

variants!(StreamLimits { 1 => Default {}, 2 => Custom { rates }, 3 => Off {} });
variants!(StreamCap { 1 => Default {}, 2 => Custom { bytes }, 3 => Off {} });

/// A stream without its shards: one row, rewritten when anything here changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    /// Never reused, even for a new stream of the same name.
    pub uid: StreamUid,
    pub account: AccountId,
    /// Unique in the account.
    pub name: StreamName,
    pub created: Timestamp,
    pub status: StreamStatus,
    /// The guaranteed retention period. A pending increase is not included.
    pub retention: Duration,
    /// The limit on a record's data and partition key.
    pub max_record_bytes: u64,
    /// The throughput limits of a stream's shards.
    pub limits: StreamLimits,
    /// The request id that created it, for deduplication (I12).
    pub request: RequestId,
    pub next_shard: ShardId,
    /// The map version that last changed this stream or one of its shards.
    pub version: MapVersion,
    pub retention_changes: RetentionChanges,
    /// The last calls about `max_record_bytes`, `limits`, `cap`, `is_protected` or `tiering`, oldest first; at most
    /// [`RECENT_SETTING_CALLS_MAX`](crate::limits::RECENT_SETTING_CALLS_MAX).
    pub setting_calls: Vec<RequestId>,
    pub cap: StreamCap,
    /// Whether deletion, trimming and a shorter retention are rejected.
    pub is_protected: bool,
    /// The last trimmed record of each shard that has one. It only advances.
    pub cuts: BTreeMap<ShardId, RecordMark>,
    pub tiering: Tiering,
}

/// The layout of the newest version. Unlike with `fields!`, a new field cannot change how an older version is read.
impl Field for Stream {
    fn write(&self, out: &mut Vec<u8>) {
        self.write_version(Self::VERSION, out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::read_row(Self::VERSION, input)
    }
}

impl Stream {
    /// Whether a build below [`STORAGE_LIMITS_LEVEL`](crate::STORAGE_LIMITS_LEVEL) must not read the row.
    pub(crate) fn has_storage_limits(&self) -> bool {
        self.cap != StreamCap::Default
            || self.is_protected
            || self.retention < RETENTION_DEFAULT
            || !self.cuts.is_empty()
    }

    /// The longest retention period that any of its groups may be using, including a pending increase.
    pub fn max_retention(&self) -> Duration {
        self.retention_changes.pending.map_or(self.retention, |pending| pending.max(self.retention))
    }

    /// The retention period for a group that receives a shard of the stream now.
    pub fn target_retention(&self) -> Duration {
        self.retention_changes.pending.unwrap_or(self.retention)
    }

    /// Version 1 is version 2 without its last two fields. Version 3 is version 2 with limits other than the default.
    /// Version 4 adds the fields from `cap` to `cuts`, and version 5 adds `tiering`.
    fn write_version(&self, row_version: u8, out: &mut Vec<u8>) {
        // Without `..`, so that the compiler reports a field that is not stored.
        let Stream {
            uid,
            account,
            name,
            created,
            status,
            retention,
            max_record_bytes,
            limits,
            request,
            next_shard,
            version,
            retention_changes,
            setting_calls,
            cap,
            is_protected,
            cuts,
            tiering,
        } = self;

        uid.write(out);
        account.write(out);
        name.write(out);
        created.write(out);
        status.write(out);
        retention.write(out);
        max_record_bytes.write(out);
        limits.write(out);
        request.write(out);
        next_shard.write(out);
        version.write(out);
        if row_version > 1 {
            retention_changes.write(out);
            setting_calls.write(out);
        }
        if row_version > 3 {
            cap.write(out);
            is_protected.write(out);
            cuts.write(out);
        }
        if row_version > 4 {
            tiering.write(out);
        }
    }
}

impl RowValue for Stream {
    const WHAT: &'static str = "stream row";
    const VERSION: u8 = 5;

    fn version(&self) -> u8 {
        if self.tiering != Tiering::Never {
            return 5;
        }
        if self.has_storage_limits() {
            return 4;
        }
        if self.limits != StreamLimits::Default {
            return 3;
        }
        let first = self.retention_changes == RetentionChanges::default() && self.setting_calls.is_empty();
        if first { 1 } else { 2 }
    }

    fn write_row(&self, out: &mut Vec<u8>) {
        self.write_version(RowValue::version(self), out);
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Stream {
            uid: Field::read(input)?,
            account: Field::read(input)?,
            name: Field::read(input)?,
            created: Field::read(input)?,
            status: Field::read(input)?,
            retention: Field::read(input)?,
            max_record_bytes: Field::read(input)?,
            limits: Field::read(input)?,
            request: Field::read(input)?,
            next_shard: Field::read(input)?,
            version: Field::read(input)?,
            retention_changes: if version > 1 { Field::read(input)? } else { RetentionChanges::default() },
            setting_calls: if version > 1 { Field::read(input)? } else { Vec::new() },
            cap: if version > 3 { Field::read(input)? } else { StreamCap::Default },
            is_protected: version > 3 && bool::read(input)?,
            cuts: if version > 3 { Field::read(input)? } else { BTreeMap::new() },
            tiering: if version > 4 { Field::read(input)? } else { Tiering::Never },
        })
    }
}

/// An entry in the index of open shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OpenShard {
    /// The highest hash key of its range.
    pub end: HashKey,
    /// Its index in the list of shards.
    pub place: usize,
}

/// An immutable stream with its shards. A changed copy shares all unchanged parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamMap {
    /// The stream without its shards.
    pub stream: Stream,
    /// By id, open and closed.
    shards: Arc<Vec<Shard>>,
    /// The open ones by range; they tile the hash key space (I6).
    pub(crate) open: Arc<Vec<OpenShard>>,
    /// The reshard round in progress.
    round: Option<Arc<Round>>,
    history: Option<Arc<ReshardHistory>>,
    consumers: Arc<Consumers>,
    tagging: Option<Arc<Tagging>>,
    capacity: Option<Arc<Capacity>>,
    monitoring: Option<Arc<Monitoring>>,
    policies: Arc<Policies>,
    encryption: Arc<Encryption>,
}

/// The tags of a stream without any.
static NO_TAGS: Tags = Tags::new();

impl StreamMap {
    /// Indexes `shards`, given in any order. `check` verifies that they tile.
    pub(crate) fn new(stream: Stream, mut shards: Vec<Shard>) -> Self {
        shards.sort_unstable_by_key(|shard| shard.id);
        let mut open: Vec<OpenShard> = (shards.iter().enumerate())
            .filter(|(_, shard)| shard.is_open())
            .map(|(place, shard)| OpenShard { end: shard.range.end(), place })
            .collect();
        open.sort_unstable_by_key(|shard| shard.end);
        let shards = Arc::new(shards);
        let open = Arc::new(open);
        let consumers = Arc::default();
        StreamMap {
            stream,
            shards,
            open,
            round: None,
            history: None,
            consumers,
            tagging: None,
            capacity: None,
            monitoring: None,
            policies: Arc::default(),
            encryption: Arc::default(),
        }
    }

    /// A copy with another header.
    pub(crate) fn with_stream(&self, stream: Stream) -> Self {
        StreamMap { stream, ..self.clone() }
    }

    /// A copy with other shards, given in any order.
    pub(crate) fn with_shards(&self, shards: Vec<Shard>) -> Self {
        let StreamMap { shards, open, .. } = StreamMap::new(self.stream.clone(), shards);
        StreamMap { shards, open, ..self.clone() }
    }

    pub(crate) fn with_round(&self, round: Option<Round>) -> Self {
        StreamMap { round: round.map(Arc::new), ..self.clone() }
    }

    pub(crate) fn with_history(&self, history: Option<ReshardHistory>) -> Self {
        StreamMap { history: history.map(Arc::new), ..self.clone() }
    }

    pub(crate) fn with_consumers(&self, consumers: Consumers) -> Self {
        let policies = policy::kept(&self.policies, &consumers);
        StreamMap { consumers: Arc::new(consumers), policies, ..self.clone() }
    }

    pub(crate) fn with_policies(&self, policies: Policies) -> Self {
        StreamMap { policies: Arc::new(policies), ..self.clone() }
    }

    pub(crate) fn policy_rows(&self) -> &Policies {
        &self.policies
    }

    /// The policy of a consumer or an attachment, or the stream's own.
    pub fn policy(&self, consumer: Option<MapVersion>) -> Option<&ResourcePolicy> {
        self.policies.get(&consumer)?.policy.as_ref()
    }

    /// Its consumers and their recent calls.
    pub(crate) fn consumer_rows(&self) -> &Consumers {
        &self.consumers
    }

    /// Its registered consumers, by name.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.consumers.by_name.values()
    }

    pub fn consumer(&self, name: &ConsumerName) -> Option<&Consumer> {
        self.consumers.by_name.get(name)
    }

    pub fn consumer_count(&self) -> u32 {
        u32::try_from(self.consumers.by_name.len()).expect("the limit has 32 bits")
    }

    /// At most `limit` consumers whose names follow `after`, and whether more follow them.
    pub fn consumers_after(&self, after: Option<&ConsumerName>, limit: usize) -> (Vec<&Consumer>, bool) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut following = self.consumers.by_name.range((from, Bound::Unbounded)).map(|(_, consumer)| consumer);
        let page = following.by_ref().take(limit).collect();
        (page, following.next().is_some())
    }

    pub(crate) fn with_tagging(&self, tagging: Option<Tagging>) -> Self {
        StreamMap { tagging: tagging.map(Arc::new), ..self.clone() }
    }

    pub(crate) fn with_capacity(&self, capacity: Option<Capacity>) -> Self {
        StreamMap { capacity: capacity.map(Arc::new), ..self.clone() }
    }

    /// Its capacity row. `None` if it was always provisioned.
    pub(crate) fn capacity(&self) -> Option<&Capacity> {
        self.capacity.as_deref()
    }

    pub fn mode(&self) -> StreamMode {
        self.capacity.as_ref().map_or(StreamMode::Provisioned, |capacity| capacity.mode)
    }

    pub fn distribution(&self) -> Distribution {
        self.capacity.as_ref().map(|capacity| capacity.distribution).unwrap_or_default()
    }

    /// The warm throughput in MiB/s, or 0 if it is not set.
    pub fn warm_throughput_mibps(&self) -> u32 {
        self.capacity.as_ref().map_or(0, |capacity| capacity.warm_mibps)
    }

    /// The minimum number of open shards, if the stream is on demand.
    pub fn min_shards(&self) -> Option<u32> {
        let capacity = self.capacity.as_ref().filter(|capacity| capacity.mode == StreamMode::OnDemand)?;
        Some(capacity.min_shards(&self.stream.limits.nominal()))
    }

    pub(crate) fn with_monitoring(&self, monitoring: Option<Monitoring>) -> Self {
        StreamMap { monitoring: monitoring.map(Arc::new), ..self.clone() }
    }

    pub(crate) fn monitoring(&self) -> Option<&Monitoring> {
        self.monitoring.as_deref()
    }

    pub fn shard_metrics(&self) -> ShardMetrics {
        self.monitoring.as_ref().map_or(ShardMetrics::NONE, |monitoring| monitoring.metrics)
    }

    pub(crate) fn with_encryption(&self, encryption: Encryption) -> Self {
        StreamMap { encryption: Arc::new(encryption), ..self.clone() }
    }

    /// Its encryption setting and data keys.
    pub(crate) fn encryption(&self) -> &Encryption {
        &self.encryption
    }

    /// The key for new records, if the stream is encrypted.
    pub fn active_key(&self) -> Option<&ActiveKey> {
        self.encryption.setting.active_key.as_ref()
    }

    /// Whether `request` is a recent encryption call, which the catalog deduplicates (I12).
    pub fn is_recent_encryption_call(&self, request: RequestId) -> bool {
        self.encryption.setting.recent.contains(&request)
    }

    /// Every data key it ever had, by id.
    pub fn data_keys(&self) -> impl Iterator<Item = &StreamKey> {
        self.encryption.keys.values()
    }

    pub fn data_key(&self, id: DataKeyId) -> Option<&StreamKey> {
        self.encryption.keys.get(&id)
    }

    /// Whether both share one list of shards, by pointer.
    pub(crate) fn shares_shards_of(&self, other: &StreamMap) -> bool {
        Arc::ptr_eq(&self.shards, &other.shards)
    }

    /// The reshard round in progress. Its children are not among the stream's shards yet.
    pub fn round(&self) -> Option<&Arc<Round>> {
        self.round.as_ref()
    }

    pub(crate) fn history(&self) -> Option<&ReshardHistory> {
        self.history.as_deref()
    }

    /// The UpdateShardCount or rebalance in progress.
    pub fn scaling(&self) -> Option<Scaling> {
        self.history.as_ref().and_then(|history| history.scaling)
    }

    pub fn tags(&self) -> &Tags {
        self.tagging.as_ref().map_or(&NO_TAGS, |tagging| &tagging.tags)
    }

    pub(crate) fn tagging(&self) -> Option<&Tagging> {
        self.tagging.as_deref()
    }

    /// The latest end time of the expired shards that were removed.
    pub(crate) fn removed_until(&self) -> Timestamp {
        self.history.as_ref().map_or(Timestamp::EPOCH, |history| history.removed_until)
    }

    /// Every shard, open and closed, by id.
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        self.shards.binary_search_by_key(&id, |shard| shard.id).ok().map(|place| &self.shards[place])
    }

    /// The open shard that owns `key`. The caller must check the stream's status.
    pub fn route(&self, key: HashKey) -> &Shard {
        let place = self.open.partition_point(|open| open.end < key);
        let open = self.open.get(place).expect("I6: the open ranges end at the highest hash key");
        &self.shards[open.place]
    }

    /// The open shards in the order of their ranges.
    pub fn open_shards(&self) -> impl ExactSizeIterator<Item = &Shard> {
        self.open.iter().map(|open| &self.shards[open.place])
    }

    pub fn open_count(&self) -> u32 {
        u32::try_from(self.open.len()).expect("shard ids have 31 bits")
    }

    /// The shards created by splitting or merging `parent`.
    pub fn children(&self, parent: ShardId) -> impl Iterator<Item = &Shard> {
        let first = self.shards.partition_point(|shard| shard.id <= parent);
        self.shards[first..].iter().filter(move |shard| shard.parents.contain(parent))
    }

    /// Whether the stream had shards that are no longer in the catalog: expired ones, or children of aborted rounds.
    /// Groups outside [`StreamMap::groups`] may still hold their rows.
    pub fn has_forgotten_shards(&self) -> bool {
        let children = self.round.as_ref().map_or(0, |round| round.children.len());
        // Ids are consecutive and never reused.
        self.shards.len() + children < self.stream.next_shard.0 as usize
    }

    /// Whether the shard `id` once existed and has left the catalog. This is permanent, because ids are never reused.
    pub fn has_forgotten(&self, id: ShardId) -> bool {
        let is_child = |round: &Round| round.children.binary_search_by_key(&id, |child| child.id).is_ok();
        id < self.stream.next_shard && self.shard(id).is_none() && !self.round.as_deref().is_some_and(is_child)
    }

    /// The groups that hold its shards or pending children, sorted and distinct.
    pub fn groups(&self) -> Vec<GroupId> {
        let children = self.round.iter().flat_map(|round| &round.children);
        let groups: BTreeSet<GroupId> = self.shards.iter().chain(children).map(|shard| shard.group).collect();
        groups.into_iter().collect()
    }

    /// The shards that will be open once the current round commits, in no order.
    pub(crate) fn open_after_round(&self) -> impl Iterator<Item = &Shard> {
        let closing = self.round.as_ref().map(|round| round.parents()).unwrap_or_default();
        let staying = self.open_shards().filter(move |shard| !closing.contains(&shard.id));
        staying.chain(self.round.iter().flat_map(|round| &round.children))
    }

    /// The shards that count against the account's limit: the larger of the open shards now and after the pending
    /// reshard.
    pub(crate) fn counted_shards(&self) -> u32 {
        let after = u32::try_from(self.open_after_round().count()).expect("shard ids have 31 bits");
        let target = self.scaling().map_or(0, |scaling| scaling.target);
        self.open_count().max(after).max(target)
    }
}
