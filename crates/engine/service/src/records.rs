//! Requests and responses of the operations on records.

use crate::error::{ApiError, ErrorCode};
use crate::stream_selector::StreamSelector;
use crate::trim::TrimGap;
use anabranch_memory::Grant;
use anabranch_types::limits::RECORD_BYTES_MAX;
use anabranch_types::{
    AGGREGATE_MAGIC, Chunks, HashKey, HashKeyRange, InvalidChunk, PartitionKey, RecordDistribution, RecordMark,
    SequenceNumber, ShardEpoch, ShardId, StreamArn, Timestamp, aggregate_message,
};
use bytes::Bytes;

/// Reads records at an iterator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetRecords {
    pub iterator: ShardIterator,
    /// The maximum number of records, 1 to 10,000. Defaults to 10,000.
    pub limit: Option<usize>,
    /// When given, it must be the iterator's stream.
    pub stream_arn: Option<StreamArn>,
    /// The limit of data and key bytes. A single larger record is still returned. Defaults to 10 MiB.
    pub bytes_max: Option<u64>,
}

/// One record as it was written (I2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The number it was acknowledged with.
    pub sequence_number: SequenceNumber,
    pub arrival: Timestamp,
    pub data: Bytes,
    /// Its partition key, UTF-8. Empty if it has none.
    pub partition_key: Bytes,
    pub is_encrypted: bool,
}

/// A child of a shard that was read to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChildShard {
    pub id: ShardId,
    /// Its parents, one after a split, two after a merge.
    pub parents: Vec<ShardId>,
    pub range: HashKeyRange,
}

/// A slice of a shard, without gaps (I5).
#[derive(Debug, Clone)]
pub struct GetRecordsOutput<R = Vec<Record>> {
    /// At most 10,000 records and 10 MiB, by sequence number.
    pub records: R,
    /// The next iterator. Absent at the end of a closed shard.
    pub next: Option<ShardIterator>,
    /// How far the end of this response is behind the newest record. 0 at the tip.
    pub millis_behind_latest: u64,
    /// The child shards, if `next` is absent.
    pub child_shards: Vec<ChildShard>,
    /// Set if the read has passed over trimmed records.
    pub trimmed: Option<TrimGap>,
    /// The memory of the records. Pass it to their message.
    pub grant: Option<Grant>,
}

/// Consecutive records of a Follow call (I5). The fields are those of [`GetRecordsOutput`].
#[derive(Debug)]
pub struct FollowPage {
    pub records: ReadRecords,
    pub millis_behind_latest: u64,
    pub child_shards: Vec<ChildShard>,
    pub trimmed: Option<TrimGap>,
    pub grant: Option<Grant>,
}

/// The pages of a Follow call. They end with the shard, or with an error.
pub type FollowPages = futures::stream::BoxStream<'static, Result<FollowPage, ApiError>>;

impl GetRecordsOutput<ReadRecords> {
    /// # Errors
    /// As [`ReadRecords::unpack`].
    pub fn unpack(mut self) -> Result<GetRecordsOutput, ApiError> {
        let records = ReadRecords { chunks: std::mem::take(&mut self.records.chunks), ..self.records }.unpack()?;
        Ok(self.map_records(|_| records))
    }
}

impl<R> GetRecordsOutput<R> {
    pub fn map_records<T>(self, map: impl FnOnce(R) -> T) -> GetRecordsOutput<T> {
        let GetRecordsOutput { records, next, millis_behind_latest, child_shards, trimmed, grant } = self;
        GetRecordsOutput { records: map(records), next, millis_behind_latest, child_shards, trimmed, grant }
    }
}

/// The records of a read, in their chunks. These may be compressed, but not encrypted.
#[derive(Debug, Clone)]
pub struct ReadRecords {
    /// The shard's part of their sequence numbers.
    pub epoch: ShardEpoch,
    pub chunks: Chunks,
}

impl From<InvalidChunk> for ApiError {
    fn from(error: InvalidChunk) -> Self {
        ApiError::new(ErrorCode::InternalFailure, format!("The stored records cannot be expanded: {error}."))
    }
}

impl ReadRecords {
    /// # Errors
    /// `InternalFailure` if a compressed chunk is invalid.
    pub fn unpack(self) -> Result<Vec<Record>, ApiError> {
        let mut records = Vec::with_capacity(self.len());
        for list in self.chunks.into_lists() {
            let is_encrypted = list.is_decrypted();
            records.extend(list.into_records()?.map(|record| Record {
                sequence_number: SequenceNumber::of_record(self.epoch, record.counter, record.arrival),
                arrival: record.arrival,
                data: record.data,
                partition_key: record.partition_key.expect("the records of a read are decrypted"),
                is_encrypted,
            }));
        }
        Ok(records)
    }

    pub fn len(&self) -> usize {
        self.chunks.len()
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The position of the first record.
    pub fn first(&self) -> Option<RecordMark> {
        self.chunks.first()
    }

    /// The sequence number of the last record.
    pub fn last(&self) -> Option<SequenceNumber> {
        self.chunks.last().map(|last| SequenceNumber::of_record(self.epoch, last.counter, last.arrival))
    }
}

/// A starting position in a shard. Source: AWS GetShardIterator, ShardIteratorType.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IteratorStart {
    AtSequenceNumber(SequenceNumber),
    AfterSequenceNumber(SequenceNumber),
    /// At the oldest record that is kept.
    TrimHorizon,
    /// After the newest record at the time of this call.
    Latest,
    /// At the first record that arrived at or after this time.
    AtTimestamp(Timestamp),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetShardIterator {
    pub stream: StreamSelector,
    /// The unparsed shard id. The service reports an invalid one.
    pub shard: String,
    pub start: IteratorStart,
}

/// An encrypted position in a shard. It has at most 512 characters and is valid for five minutes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardIterator(pub String);

#[derive(Debug, Clone)]
pub struct PutRecord {
    pub stream: StreamSelector,
    pub entry: PutEntry,
    /// The new number must be above this one (`SequenceNumberForOrdering`).
    pub above: Option<SequenceNumber>,
}

/// The location of a written record. It is durable on a majority of its group's disks (D2, I1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PutRecordOutput {
    pub shard: ShardId,
    pub sequence_number: SequenceNumber,
    pub is_encrypted: bool,
}

#[derive(Debug, Clone)]
pub struct PutEntry {
    /// The record's bytes, decoded.
    pub data: Bytes,
    /// Stored with the record. Its hash selects the shard.
    pub partition_key: PartitionKey,
    /// Selects the shard instead of the partition key's hash.
    pub explicit_hash_key: Option<HashKey>,
}

impl PutEntry {
    /// The hash key that the producer chose.
    #[inline]
    pub fn hash_key(&self) -> HashKey {
        self.explicit_hash_key.unwrap_or_else(|| self.partition_key.hash_key())
    }

    /// Whether `AUTO` may choose its shard. KCL silently drops the parts of an aggregate that is in another shard than
    /// their keys.
    pub fn can_spread(&self) -> bool {
        !self.data.starts_with(&AGGREGATE_MAGIC)
    }

    /// Whether a stream with this strategy must reject it for having no partition key.
    #[inline]
    pub fn lacks_key(&self, strategy: RecordDistribution) -> bool {
        self.partition_key.is_none()
            && (strategy != RecordDistribution::Auto
                || (self.explicit_hash_key.is_none() && aggregate_message(&self.data).is_some()))
    }

    /// The bytes of data and partition key, which both count against throughput and request limits.
    pub fn bytes(&self) -> u64 {
        (self.data.len() + self.partition_key.as_bytes().len()) as u64
    }

    /// Whether a stream with this maximum record size accepts the record. The partition key counts only against the
    /// limit of 10 MiB. Source: AWS PutRecord API reference; kinesalite.
    pub fn fits(&self, max_record_bytes: u64) -> bool {
        self.data.len() as u64 <= max_record_bytes && self.bytes() <= RECORD_BYTES_MAX
    }
}

/// Writes 1 to 500 records, of which some may fail. Each shard accepts its records in order. Once it throttles one, it
/// writes none of its later records of the same call.
#[derive(Debug, Clone)]
pub struct PutRecords {
    pub stream: StreamSelector,
    pub entries: Vec<PutEntry>,
}

pub type PutResult = Result<PutRecordOutput, ApiError>;

/// The result for each record, in request order.
#[derive(Debug, Clone)]
pub struct PutRecordsOutput {
    /// One per entry. Errors are ProvisionedThroughputExceeded or InternalFailure.
    pub results: Vec<PutResult>,
}
