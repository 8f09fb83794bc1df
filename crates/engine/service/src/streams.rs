//! Requests and responses of the operations on streams and their shards.

use crate::stream_selector::StreamSelector;
use anabranch_types::{
    GroupId, HashKey, HashKeyRange, KmsKeyId, RecordDistribution, SequenceNumber, ShardId, ShardMetrics, StreamArn,
    StreamLimits, StreamMode, StreamName, StreamUid, Tags, Timestamp,
};
use std::num::NonZeroU32;
use std::time::Duration;

/// One shard; closed when it has an ending sequence number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    pub id: ShardId,
    /// The shard that was split or merged to create this one.
    pub parent: Option<ShardId>,
    /// The second parent of a merge.
    pub adjacent_parent: Option<ShardId>,
    pub range: HashKeyRange,
    /// Lower than the sequence number of every record.
    pub starting: SequenceNumber,
    /// Higher than the sequence number of every record. Absent while the shard is open.
    pub ending: Option<SequenceNumber>,
}

/// Creates a stream, which is ACTIVE when the call returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateStream {
    pub name: StreamName,
    /// The number of shards. Ignored for an on-demand stream. Source: AWS API reference.
    pub shard_count: NonZeroU32,
    pub mode: StreamMode,
    /// The warm throughput of an on-demand stream, in MiB/s.
    pub warm_throughput_mibps: Option<u32>,
    /// The limit on a record's data and partition key, 1,024 to 10,240 KiB. Source: AWS API reference.
    pub max_record_kib: u32,
    pub tags: Tags,
    pub distribution: RecordDistribution,
}

impl CreateStream {
    /// The default maximum record size. Source: AWS CreateStream.
    pub const MAX_RECORD_KIB_DEFAULT: u32 = 1_024;

    /// A provisioned stream with default settings.
    pub fn provisioned(name: StreamName, shard_count: NonZeroU32) -> Self {
        CreateStream {
            name,
            shard_count,
            mode: StreamMode::Provisioned,
            warm_throughput_mibps: None,
            max_record_kib: Self::MAX_RECORD_KIB_DEFAULT,
            tags: Tags::new(),
            distribution: RecordDistribution::UserPartitionKey,
        }
    }
}

/// Shortens a stream's retention period. Older records expire at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecreaseStreamRetentionPeriod {
    pub stream: StreamSelector,
    /// The retention period, 24 to 8,760 hours. Source: AWS API reference.
    pub hours: i64,
}

/// Deletes a stream and its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteStream {
    pub stream: StreamSelector,
    /// Whether to delete registered consumers too. Otherwise a stream with consumers is not deleted.
    pub enforce_consumer_deletion: bool,
}

/// Describes a stream and a page of its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStream {
    pub stream: StreamSelector,
    /// The page size, 1 to 10,000. A page holds at most 100 shards regardless.
    pub limit: Option<usize>,
    /// The page starts after this shard.
    pub after: Option<ShardId>,
}

/// A stream's status. Source: AWS API model, shape StreamStatus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStatus {
    /// Its shards are being created.
    Creating,
    /// It accepts reads and writes.
    Active,
    /// Its records are being dropped.
    Deleting,
    /// It is being resharded or reconfigured, and accepts reads and writes.
    Updating,
}

impl StreamStatus {
    /// The protocol name.
    pub const fn as_str(self) -> &'static str {
        match self {
            StreamStatus::Creating => "CREATING",
            StreamStatus::Active => "ACTIVE",
            StreamStatus::Deleting => "DELETING",
            StreamStatus::Updating => "UPDATING",
        }
    }
}

/// A stream and a page of its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamDescription {
    /// Name, account and region.
    pub arn: StreamArn,
    pub status: StreamStatus,
    /// The page, by shard id; open and closed shards.
    pub shards: Vec<Shard>,
    pub has_more_shards: bool,
    /// How long records are kept.
    pub retention: Duration,
    pub created: Timestamp,
    pub mode: StreamMode,
    pub shard_metrics: ShardMetrics,
    /// The master key, if the stream is encrypted.
    pub encryption_key: Option<KmsKeyId>,
}

/// Describes a stream without its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStreamSummary {
    pub stream: StreamSelector,
}

/// A stream without its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamDescriptionSummary {
    pub uid: StreamUid,
    /// Name, account and region.
    pub arn: StreamArn,
    pub status: StreamStatus,
    /// How long records are kept.
    pub retention: Duration,
    pub created: Timestamp,
    pub mode: StreamMode,
    pub shard_metrics: ShardMetrics,
    /// The master key, if the stream is encrypted.
    pub encryption_key: Option<KmsKeyId>,
    pub open_shard_count: u32,
    pub consumer_count: u32,
    pub queue_count: u32,
    pub channel_count: u32,
    /// The maximum record size in KiB.
    pub max_record_kib: u32,
    /// The warm throughput, if it was set.
    pub warm_throughput: Option<WarmThroughput>,
    /// Only the gRPC API shows them.
    pub limits: StreamLimits,
    pub distribution: RecordDistribution,
}

/// Extends a stream's retention period. Expired records do not return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncreaseStreamRetentionPeriod {
    pub stream: StreamSelector,
    /// The retention period, 24 to 8,760 hours. Source: AWS API reference.
    pub hours: i64,
}

/// Which shards to list. Source: AWS ListShards, ShardFilter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardFilter {
    AfterShardId(ShardId),
    AtTrimHorizon,
    /// Every shard that is open or still holds records.
    FromTrimHorizon,
    /// Open now.
    AtLatest,
    AtTimestamp(Timestamp),
    /// Open at the timestamp, or opened later.
    FromTimestamp(Timestamp),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShardPage {
    First {
        stream: StreamSelector,
        /// The page starts after this shard.
        after: Option<ShardId>,
        filter: ShardFilter,
        /// Distinguishes streams of the same name by their creation time, compared in whole seconds.
        created: Option<Timestamp>,
    },
    /// A later page; the token names stream and filter.
    Next {
        /// The previous page's token.
        token: String,
        /// Must match the token, if given. Paginators send it with every call.
        stream_name: Option<StreamName>,
        /// Must match the token, if given. Producers send it with every call.
        stream_arn: Option<StreamArn>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListShards {
    pub page: ShardPage,
    /// The page size, 1 to 10,000. Defaults to 1,000.
    pub max_results: Option<usize>,
}

/// A page of shards, by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListShardsOutput {
    pub shards: Vec<Shard>,
    /// Present if more shards follow. Valid for 300 s.
    pub next_token: Option<String>,
}

/// Lists the account's streams by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreams {
    /// The page size, 1 to 10,000. Defaults to 100.
    pub limit: Option<usize>,
    /// The page starts after this name.
    pub after: Option<StreamName>,
    /// The page starts at this token or after `after`, whichever is later.
    pub next_token: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamSummary {
    /// Name, account and region.
    pub arn: StreamArn,
    pub status: StreamStatus,
    pub mode: StreamMode,
    pub created: Timestamp,
}

/// A page of streams, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreamsOutput {
    pub streams: Vec<StreamSummary>,
    /// Present when streams follow the page.
    pub next_token: Option<String>,
}

/// Merges two adjacent open shards. The call returns once the merge is committed to the catalog. The stream is UPDATING
/// until it completes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeShards {
    pub stream: StreamSelector,
    /// The unparsed id of the shard that becomes the child's parent.
    pub shard: String,
    /// The unparsed id of a neighbour on either side, which becomes the adjacent parent.
    pub adjacent: String,
}

/// Splits an open shard in two. The call returns once the split is committed to the catalog. The stream is UPDATING
/// until it completes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitShard {
    pub stream: StreamSelector,
    /// The unparsed shard id.
    pub shard: String,
    /// `NewStartingHashKey`, an unparsed decimal number: the first key of the upper child. It must exceed the shard's
    /// first key by more than one, and be below its last key.
    pub at: String,
}

/// Changes a stream's maximum record size. Existing records are unaffected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateMaxRecordSize {
    pub stream: StreamSelector,
    /// The limit on a record's data and partition key, 1,024 to 10,240 KiB. Source: AWS API reference.
    pub max_record_kib: u32,
}

/// Scales a stream to a number of open shards with equal ranges. The call returns once the target is committed to the
/// catalog. The stream is UPDATING until it is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateShardCount {
    pub stream: StreamSelector,
    /// The target number of open shards. By default it must be between half and twice the current number.
    pub target: NonZeroU32,
}

/// The change that the call started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateShardCountOutput {
    pub arn: StreamArn,
    /// Open shards before.
    pub current: u32,
    /// Open shards afterwards.
    pub target: u32,
}

/// Changes a stream's capacity mode. This does not itself change any shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamMode {
    pub stream: StreamSelector,
    pub mode: StreamMode,
    /// The warm throughput of an on-demand stream, in MiB/s.
    pub warm_throughput_mibps: Option<u32>,
}

/// Changes how an on-demand stream chooses the shard of a record. Stored records do not move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamRecordDistributionStrategy {
    pub stream: StreamSelector,
    pub distribution: RecordDistribution,
}

/// Changes the warm throughput of an on-demand stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamWarmThroughput {
    pub stream: StreamSelector,
    /// The warm throughput in MiB/s, or 0 for none.
    pub warm_throughput_mibps: u32,
}

/// The write throughput that an on-demand stream accepts without having to scale first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WarmThroughput {
    /// The requested throughput in MiB/s.
    pub target_mibps: u32,
    /// The throughput of the current shards in MiB/s, up to the target.
    pub current_mibps: u32,
}

/// The change that the call started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamWarmThroughputOutput {
    pub arn: StreamArn,
    /// The target and the current throughput.
    pub warm_throughput: WarmThroughput,
}

/// Sets the limits of each of a stream's shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamLimits {
    pub stream: StreamSelector,
    pub limits: StreamLimits,
}

/// Measures the write load of a stream's open shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeasureShardLoad {
    pub stream: StreamSelector,
}

/// The recent writes to an open shard, including the throttled ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardWriteLoad {
    pub shard: ShardId,
    /// Bytes of data and partition keys.
    pub bytes_per_second: u64,
    pub records_per_second: u64,
    pub throttled_per_second: u64,
    /// The share of the shard's write limit, in thousandths.
    pub per_mille: u64,
    /// The hash key that divides the load most evenly, if there were enough records and keys.
    pub split_at: Option<HashKey>,
    /// The hash key with the most load, and its share in thousandths.
    pub heaviest_key: Option<(HashKey, u32)>,
}

/// Spreads a stream's open shards over the replication groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebalanceStream {
    pub stream: StreamSelector,
}

/// The rebalance that has started. The stream is already balanced if both fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rebalance {
    /// The shards that move, by id.
    pub moves: Vec<MovingShard>,
    /// The groups that the cluster has yet to create for new nodes. Nothing starts until there are none.
    pub pending_groups: u32,
}

/// A shard whose hash key range continues in another group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MovingShard {
    /// The shard, which will be closed.
    pub shard: ShardId,
    /// Its group.
    pub from: GroupId,
    /// The group of the shard that replaces it.
    pub to: GroupId,
}
