//! Requests and responses of the operations on streams and their shards.

use crate::stream_selector::StreamSelector;
use anabranch_types::{
    HashKeyRange, KmsKeyId, SequenceNumber, ShardId, ShardMetrics, StreamArn, StreamMode, StreamName, Tags, Timestamp,
};
use std::num::NonZeroU32;
use std::time::Duration;

/// One shard; closed when it has an ending sequence number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// The shard's id.
    pub id: ShardId,
    /// The shard that was split or merged to make this one.
    pub parent: Option<ShardId>,
    /// The second parent of a merge.
    pub adjacent_parent: Option<ShardId>,
    /// The part of the hash key space it takes or took.
    pub range: HashKeyRange,
    /// Below every record's number.
    pub starting: SequenceNumber,
    /// Above every record's number; absent while the shard is open.
    pub ending: Option<SequenceNumber>,
}

/// Creates a stream. When the call has answered, the stream is ACTIVE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateStream {
    /// The new stream's name.
    pub name: StreamName,
    /// How many shards tile the hash key space. Of no meaning for an on-demand stream. Source: AWS API
    /// reference.
    pub shard_count: NonZeroU32,
    /// Who decides how many there are later.
    pub mode: StreamMode,
    /// What an on-demand stream is to take without having to grow first, MiB per second.
    pub warm_throughput_mibps: Option<u32>,
    /// Data and partition key of one record at most, KiB; 1,024 to 10,240. Source: AWS API reference.
    pub max_record_kib: u32,
    /// What is written on it.
    pub tags: Tags,
}

impl CreateStream {
    /// The largest record of a stream whose creator did not say. Source: AWS CreateStream.
    pub const MAX_RECORD_KIB_DEFAULT: u32 = 1_024;

    /// A provisioned stream with nothing out of the ordinary.
    pub fn provisioned(name: StreamName, shard_count: NonZeroU32) -> Self {
        CreateStream {
            name,
            shard_count,
            mode: StreamMode::Provisioned,
            warm_throughput_mibps: None,
            max_record_kib: Self::MAX_RECORD_KIB_DEFAULT,
            tags: Tags::new(),
        }
    }
}

/// Makes a stream keep its records for a shorter time. What is older is gone at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecreaseStreamRetentionPeriod {
    /// Which stream.
    pub stream: StreamSelector,
    /// How long records are to be kept, in hours; 24 to 8,760. Source: AWS API reference.
    pub hours: i64,
}

/// Deletes a stream and its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteStream {
    /// Which stream.
    pub stream: StreamSelector,
    /// Whether its registered consumers go with it; else a stream that has some stays.
    pub enforce_consumer_deletion: bool,
}

/// Asks for a stream and a page of its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStream {
    /// Which stream.
    pub stream: StreamSelector,
    /// Shards on the page, 1..=10,000; a page never holds more than 100.
    pub limit: Option<usize>,
    /// The page starts after this shard.
    pub after: Option<ShardId>,
}

/// A stream's life. Source: AWS API model, shape StreamStatus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStatus {
    /// Its shards are being made.
    Creating,
    /// It takes reads and writes.
    Active,
    /// Its records are being dropped.
    Deleting,
    /// It is being resharded or reconfigured and takes reads and writes.
    Updating,
}

impl StreamStatus {
    /// As the protocol prints it.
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
    /// Where it stands in its life.
    pub status: StreamStatus,
    /// The page, by shard id; open and closed shards.
    pub shards: Vec<Shard>,
    /// Whether shards follow the page.
    pub has_more_shards: bool,
    /// How long records are kept.
    pub retention: Duration,
    /// When it was created.
    pub created: Timestamp,
    /// Who decides how many shards it has.
    pub mode: StreamMode,
    /// What is measured of each of its shards.
    pub shard_metrics: ShardMetrics,
    /// The key that it encrypts its records with; none when it does not.
    pub encryption_key: Option<KmsKeyId>,
}

/// Asks for a stream without its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStreamSummary {
    /// Which stream.
    pub stream: StreamSelector,
}

/// A stream without its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamDescriptionSummary {
    /// Name, account and region.
    pub arn: StreamArn,
    /// Where it stands in its life.
    pub status: StreamStatus,
    /// How long records are kept.
    pub retention: Duration,
    /// When it was created.
    pub created: Timestamp,
    /// Who decides how many shards it has.
    pub mode: StreamMode,
    /// What is measured of each of its shards.
    pub shard_metrics: ShardMetrics,
    /// The key that it encrypts its records with; none when it does not.
    pub encryption_key: Option<KmsKeyId>,
    /// Shards that take records.
    pub open_shard_count: u32,
    /// Registered consumers.
    pub consumer_count: u32,
    /// The largest record it takes, KiB.
    pub max_record_kib: u32,
    /// What it takes without having to grow first, where that was settled.
    pub warm_throughput: Option<WarmThroughput>,
}

/// Makes a stream keep its records longer. What has expired does not come back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncreaseStreamRetentionPeriod {
    /// Which stream.
    pub stream: StreamSelector,
    /// How long records are to be kept, in hours; 24 to 8,760. Source: AWS API reference.
    pub hours: i64,
}

/// Which shards to list. Source: AWS ListShards, ShardFilter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardFilter {
    /// Ids after the given one.
    AfterShardId(ShardId),
    /// Open at the trim horizon.
    AtTrimHorizon,
    /// Everything from the trim horizon on: every shard that still holds records, or is open.
    FromTrimHorizon,
    /// Open now.
    AtLatest,
    /// Open at the moment.
    AtTimestamp(Timestamp),
    /// Open at the moment, or started later.
    FromTimestamp(Timestamp),
}

/// The first page's stream and filter, or where the last page ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShardPage {
    /// The first page.
    First {
        /// Which stream.
        stream: StreamSelector,
        /// The page starts after this shard.
        after: Option<ShardId>,
        /// Which shards.
        filter: ShardFilter,
        /// Tells streams of one name apart by their creation (whole seconds count).
        created: Option<Timestamp>,
    },
    /// A later page; the token names stream and filter.
    Next {
        /// From the page before.
        token: String,
        /// When given, it must be the token's stream: paginators send it with every call.
        stream_name: Option<StreamName>,
        /// Likewise: producers send it with every call.
        stream_arn: Option<StreamArn>,
    },
}

/// Asks for a page of a stream's shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListShards {
    /// Which page.
    pub page: ShardPage,
    /// Shards on the page, 1..=10,000, 1,000 when absent.
    pub max_results: Option<usize>,
}

/// A page of shards, by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListShardsOutput {
    /// The page.
    pub shards: Vec<Shard>,
    /// Present when shards follow the page; valid for 300 s.
    pub next_token: Option<String>,
}

/// Asks for a page of the account's streams, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreams {
    /// Names on the page, 1..=10,000, 100 when absent.
    pub limit: Option<usize>,
    /// The page starts after this name.
    pub after: Option<StreamName>,
    /// The page starts where this token says, or after `after` when that is later.
    pub next_token: Option<String>,
}

/// One stream of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamSummary {
    /// Name, account and region.
    pub arn: StreamArn,
    /// Where it stands in its life.
    pub status: StreamStatus,
    /// Who decides how many shards it has.
    pub mode: StreamMode,
    /// When it was created.
    pub created: Timestamp,
}

/// A page of streams, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreamsOutput {
    /// The page.
    pub streams: Vec<StreamSummary>,
    /// Present when streams follow the page.
    pub next_token: Option<String>,
}

/// Replaces two adjacent open shards by one. When the call has answered, the merge is recorded, and the
/// stream is UPDATING until its shards are what was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeShards {
    /// Which stream.
    pub stream: StreamSelector,
    /// The shard that the merge is asked for, as the caller wrote it; it is the child's parent.
    pub shard: String,
    /// Its neighbour on either side, likewise; it is the child's adjacent parent.
    pub adjacent: String,
}

/// Replaces an open shard by two. When the call has answered, the split is recorded, and the stream is
/// UPDATING until its shards are what was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitShard {
    /// Which stream.
    pub stream: StreamSelector,
    /// The shard, as the caller wrote it.
    pub shard: String,
    /// `NewStartingHashKey`, where the upper child begins: more than one above the shard's first hash key
    /// and below its last. As the caller wrote it, a decimal number.
    pub at: String,
}

/// Changes the largest record that a stream takes; records that are there stay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateMaxRecordSize {
    /// Which stream.
    pub stream: StreamSelector,
    /// Data and partition key of one record at most, KiB; 1,024 to 10,240. Source: AWS API reference.
    pub max_record_kib: u32,
}

/// Brings a stream to another number of open shards, of equal ranges. When the call has answered, it is
/// recorded, and the stream is UPDATING until its shards are what was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateShardCount {
    /// Which stream.
    pub stream: StreamSelector,
    /// Open shards that it is to have: at most twice and at least half of those that it has.
    pub target: NonZeroU32,
}

/// What is under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateShardCountOutput {
    /// The stream.
    pub arn: StreamArn,
    /// Open shards before.
    pub current: u32,
    /// Open shards afterwards.
    pub target: u32,
}

/// Changes who decides how many shards a stream has; its shards stay as they are at that moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamMode {
    /// Which stream.
    pub stream: StreamSelector,
    /// The mode that it is to have.
    pub mode: StreamMode,
    /// What an on-demand stream is to take without having to grow first, MiB per second.
    pub warm_throughput_mibps: Option<u32>,
}

/// Changes what an on-demand stream takes without having to grow first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamWarmThroughput {
    /// Which stream.
    pub stream: StreamSelector,
    /// What it is to take, MiB per second; 0 for nothing of the kind.
    pub warm_throughput_mibps: u32,
}

/// What an on-demand stream takes without having to grow first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WarmThroughput {
    /// What was asked for, MiB per second.
    pub target_mibps: u32,
    /// What its shards are enough for so far, MiB per second.
    pub current_mibps: u32,
}

/// What is under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateStreamWarmThroughputOutput {
    /// The stream.
    pub arn: StreamArn,
    /// How far it is.
    pub warm_throughput: WarmThroughput,
}
