//! The quotas of Amazon Kinesis Data Streams, each with its unit and source.

use std::time::Duration;

/// Bytes that a shard accepts per second. Source: AWS quotas and limits, 1 MB/s (counted as MiB).
pub const SHARD_WRITE_BYTES_PER_SECOND: u64 = 1024 * 1024;
/// Records that a shard accepts per second. Source: AWS quotas and limits.
pub const SHARD_WRITE_RECORDS_PER_SECOND: u64 = 1_000;
/// Bytes all GetRecords callers of a shard get per second. Source: AWS quotas and limits, 2 MB/s.
pub const SHARD_READ_BYTES_PER_SECOND: u64 = 2 * 1024 * 1024;
/// GetRecords calls that a shard serves per second. Source: AWS quotas and limits.
pub const SHARD_READ_CALLS_PER_SECOND: u64 = 5;
/// The lowest byte rate that a stream can set. Source: ours; a shard then repays the largest record in 160 seconds.
pub const CUSTOM_BYTES_PER_SECOND_MIN: u64 = 64 * 1024;
/// The highest rate that a stream can set. Source: ours; a token bucket counts millionths in 63 bits.
pub const CUSTOM_RATE_PER_SECOND_MAX: u64 = 1 << 40;
/// Data of one record, unless the stream allows more. Source: AWS PutRecord.
pub const RECORD_BYTES_DEFAULT: u64 = 1024 * 1024;
/// The most data that a stream can allow for one record. Data and partition key together never exceed it. Source: AWS
/// UpdateMaxRecordSize, PutRecord.
pub const RECORD_BYTES_MAX: u64 = 10 * 1024 * 1024;
/// Records of one PutRecords call. Source: AWS PutRecords.
pub const PUT_RECORDS_COUNT_MAX: usize = 500;
/// Data and partition keys of one PutRecords call. Source: AWS PutRecords.
pub const PUT_RECORDS_BYTES_MAX: u64 = 10 * 1024 * 1024;
/// Records in one GetRecords response. Source: AWS GetRecords.
pub const GET_RECORDS_COUNT_MAX: usize = 10_000;
/// Data in one GetRecords response. Source: AWS GetRecords.
pub const GET_RECORDS_BYTES_MAX: u64 = 10 * 1024 * 1024;
/// How long a shard iterator stays valid. Source: AWS GetShardIterator.
pub const ITERATOR_VALID: Duration = Duration::from_secs(300);
/// How long a page token stays valid. Source: AWS ListShards.
pub const NEXT_TOKEN_VALID: Duration = Duration::from_secs(300);
/// The default and minimum retention period. Source: AWS CreateStream, DecreaseStreamRetentionPeriod.
pub const RETENTION_DEFAULT: Duration = Duration::from_secs(24 * 3600);
/// The shortest retention outside the Kinesis API. Source: the span of a bucket, which is the unit of deletion.
pub const RETENTION_MIN: Duration = Duration::from_secs(3600);
/// The shortest local retention of a tiered stream. Source: how often a leader checks for records to upload.
pub const LOCAL_RETENTION_MIN: Duration = Duration::from_secs(1);
/// The maximum retention period. Source: AWS IncreaseStreamRetentionPeriod.
pub const RETENTION_MAX: Duration = Duration::from_secs(8_760 * 3600);
/// Shards of one account. Source: AWS quotas and limits, the largest regions.
pub const SHARDS_PER_ACCOUNT_MAX: u32 = 20_000;
/// Calls of UpdateShardCount on a stream within 24 hours. Source: AWS UpdateShardCount.
pub const SCALINGS_PER_DAY: u32 = 10;
/// Changes of a stream's mode within 24 hours. Source: AWS UpdateStreamMode.
pub const MODE_CHANGES_PER_DAY: u32 = 2;
/// On-demand streams of one account. Source: AWS quotas and limits.
pub const ON_DEMAND_STREAMS_PER_ACCOUNT_MAX: u32 = 50;
/// The initial and minimum shard count of an on-demand stream. Source: AWS, "4 MB/s and 4,000 records per second" of a
/// new on-demand stream.
pub const ON_DEMAND_SHARDS_INITIAL: u32 = 4;
/// The maximum shard count of an on-demand stream, and so its maximum warm throughput in MiB per second. Source: AWS
/// quotas and limits, 10 GB/s of writes in the largest regions.
pub const ON_DEMAND_SHARDS_MAX: u32 = 10 * 1024;
/// Tags of one stream, and of one consumer. Source: AWS AddTagsToStream, TagResource.
pub const TAGS_PER_STREAM_MAX: usize = 50;
/// Shards on one page of DescribeStream. Source: AWS DescribeStream.
pub const DESCRIBE_STREAM_SHARDS_MAX: usize = 100;
/// Shards on one page of ListShards: the default, and the maximum in the AWS API. Source: AWS ListShards.
pub const LIST_SHARDS_DEFAULT: usize = 1_000;
/// Names on one page of ListStreams: the default, and the maximum in the AWS API. Source: AWS ListStreams.
pub const LIST_STREAMS_DEFAULT: usize = 100;
/// Consumers of one stream. Source: AWS quotas and limits, the default.
pub const CONSUMERS_PER_STREAM_MAX: u32 = 20;
/// Consumers of one stream if the account has a minimum throughput commitment. Source: AWS quotas and limits, On-demand
/// Advantage.
pub const CONSUMERS_PER_COMMITTED_STREAM_MAX: u32 = 50;
/// Bytes per second that each consumer can read from a shard. Source: AWS quotas and limits, 2 MB/s.
pub const CONSUMER_READ_BYTES_PER_SECOND: u64 = 2 * 1024 * 1024;
/// How long a subscription lasts. Source: AWS SubscribeToShard.
pub const SUBSCRIPTION_DURATION: Duration = Duration::from_secs(300);
/// The age at which a new subscription of the same consumer and shard can replace this one. Source: AWS
/// SubscribeToShard.
pub const SUBSCRIPTION_TAKEOVER_AFTER: Duration = Duration::from_secs(5);
/// Consumers on one page of ListStreamConsumers: the default, and the maximum in the AWS API. Source: AWS
/// ListStreamConsumers.
pub const LIST_STREAM_CONSUMERS_DEFAULT: usize = 100;
/// The maximum clock skew of a signature's date. Source: AWS Signature Version 4.
pub const SIGNATURE_SKEW_MAX: Duration = Duration::from_secs(300);
/// Channels of one stream. Source: AWS developer guide, one per kind of destination.
pub const CHANNELS_PER_STREAM_MAX: u32 = 1;
/// How long a channel may buffer a record. AWS's minimum is 300.
pub const CHANNEL_FRESHNESS_SECONDS: std::ops::RangeInclusive<u64> = 10..=900;
/// Queues or channels in one page. Source: AWS API reference, ListChannels.
pub const LIST_ATTACHMENTS_MAX: usize = 100;
