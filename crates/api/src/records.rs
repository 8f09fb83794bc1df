//! Requests and responses of the operations on records.

use crate::error::ApiError;
use crate::stream_selector::StreamSelector;
use anabranch_types::{HashKey, HashKeyRange, PartitionKey, SequenceNumber, ShardId, StreamArn, Timestamp};
use bytes::Bytes;
use std::time::Duration;

/// Reads on from an iterator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetRecords {
    /// Where to read.
    pub iterator: ShardIterator,
    /// Records at the most, 1..=10,000, 10,000 when absent.
    pub limit: Option<usize>,
    /// When given, it must be the iterator's stream.
    pub stream_arn: Option<StreamArn>,
    /// Data and key bytes at the most, one record aside that is larger; 10 MiB when absent.
    pub bytes_max: Option<u64>,
    /// Zero answers at once, and the answer costs one of the shard's read calls. Longer is a
    /// follower's read: at the tip it waits so long for a record, and it costs bytes only.
    pub wait_max: Duration,
}

/// One record as it was written (I2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The number it was acknowledged with.
    pub sequence_number: SequenceNumber,
    /// When it arrived.
    pub arrival: Timestamp,
    /// Its bytes.
    pub data: Bytes,
    /// Its partition key, UTF-8.
    pub partition_key: Bytes,
    /// Whether it was stored encrypted.
    pub is_encrypted: bool,
}

/// A child of a shard that was read to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChildShard {
    /// The child.
    pub id: ShardId,
    /// Its parents, one after a split, two after a merge.
    pub parents: Vec<ShardId>,
    /// Its part of the hash key space.
    pub range: HashKeyRange,
}

/// A slice of a shard, without gaps (I5).
#[derive(Debug, Clone)]
pub struct GetRecordsOutput {
    /// At most 10,000 records and 10 MiB, by sequence number.
    pub records: Vec<Record>,
    /// Where to read on; absent when a closed shard was read to its end.
    pub next: Option<ShardIterator>,
    /// How far the end of this answer is behind the newest record; 0 at the tip.
    pub millis_behind_latest: u64,
    /// The children, once `next` is absent.
    pub child_shards: Vec<ChildShard>,
}

/// Where a shard is to be read from. Source: AWS GetShardIterator, ShardIteratorType.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IteratorStart {
    /// At the record of this number.
    AtSequenceNumber(SequenceNumber),
    /// After the record of this number.
    AfterSequenceNumber(SequenceNumber),
    /// At the oldest record that is kept.
    TrimHorizon,
    /// After the newest record at the time of this call.
    Latest,
    /// At the first record that arrived at or after this time.
    AtTimestamp(Timestamp),
}

/// Asks for a place to read a shard from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetShardIterator {
    /// Which stream.
    pub stream: StreamSelector,
    /// The shard id as the caller wrote it; an unknown one is the service's error to print.
    pub shard: String,
    /// Where to begin.
    pub start: IteratorStart,
}

/// A sealed position in a shard, at most 512 characters, valid for five minutes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardIterator(pub String);

/// Writes one record.
#[derive(Debug, Clone)]
pub struct PutRecord {
    /// Which stream.
    pub stream: StreamSelector,
    /// The record.
    pub entry: PutEntry,
    /// The new number must be above this one (`SequenceNumberForOrdering`).
    pub above: Option<SequenceNumber>,
}

/// Where the record stands. It is durable on a majority of its group's disks (D2, I1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PutRecordOutput {
    /// Its shard.
    pub shard: ShardId,
    /// Its number.
    pub sequence_number: SequenceNumber,
    /// Whether it is stored encrypted.
    pub is_encrypted: bool,
}

/// One record to write. Data and key together hold at most the stream's record limit.
#[derive(Debug, Clone)]
pub struct PutEntry {
    /// The record's bytes, decoded.
    pub data: Bytes,
    /// Kept with the record.
    pub partition_key: PartitionKey,
    /// Routes instead of the key's hash.
    pub explicit_hash_key: Option<HashKey>,
}

/// Writes 1 to 500 records, each for itself: some may fail. A shard takes its records of one call in
/// their order, and a limit of its that is used up stays so to the end of the call: behind a refused
/// record of a shard none is written.
#[derive(Debug, Clone)]
pub struct PutRecords {
    /// Which stream.
    pub stream: StreamSelector,
    /// The records.
    pub entries: Vec<PutEntry>,
}

/// One record's fate.
pub type PutResult = Result<PutRecordOutput, ApiError>;

/// Every record's fate, in the order of the request.
#[derive(Debug, Clone)]
pub struct PutRecordsOutput {
    /// One per entry. Errors are ProvisionedThroughputExceeded or InternalFailure.
    pub results: Vec<PutResult>,
}
