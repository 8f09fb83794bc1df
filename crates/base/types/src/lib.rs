//! Domain types that are validated at construction: ids, names, ARNs, hash keys, sequence numbers and limits.
//!
//! A type belongs here only if two or more layers use it. Nothing here opens a file, reads a clock or knows a wire format.
//! Each file stands alone; [`SequenceNumber`] and [`limits`] are good places to start.

mod aggregate;
mod arn;
mod attachment;
mod bom;
mod channel_settings;
mod chunks;
mod hash_key;
mod holder;
mod ids;
mod kms_key_id;
pub mod limits;
mod majority;
mod monotonic;
mod names;
mod partition_key;
mod queue_settings;
mod reason;
mod record_bytes;
mod record_distribution;
mod record_id;
mod sequence_number;
mod shard_id;
mod shard_limits;
mod shard_metrics;
mod small_file;
mod stream_cap;
mod stream_mode;
mod tags;
mod timestamp;
mod wrapped_key;

pub use aggregate::{AGGREGATE_MAGIC, aggregate_message};
pub use arn::{AccountId, ConsumerArn, InvalidArn, InvalidConsumerArn, InvalidRegion, Region, StreamArn};
pub use attachment::{AttachmentArn, AttachmentId, AttachmentKind};
pub use bom::{BOM, bytes_without_bom, without_bom};
pub use channel_settings::{ChannelCompression, ChannelLogging, ChannelSettings, RecordFormat, S3Bucket, StorageClass};
pub use chunks::{CHUNK_BYTES_MAX, CompressedRecords, InvalidChunk, RecordMark, RecordOut, RecordRef};
pub use chunks::{CHUNK_LIST_BYTES_MAX, CheckedChunk, Chunk, ChunkList, Chunks, ChunksBuilder};
pub use chunks::{expand_frames, write_frame};
pub use hash_key::{HashKey, HashKeyRange, InvalidHashKey, InvalidHashKeyRange};
pub use holder::Holder;
pub use ids::{
    ClusterId, DATA_LOSS_REMEDY, DataKeyId, GroupId, Incarnation, MapVersion, NodeId, ReplicaId, RequestId, StreamUid,
};
pub use kms_key_id::{InvalidKmsKeyId, KmsKeyId};
pub use majority::{is_majority, majority};
pub use monotonic::Monotonic;
pub use names::{ConsumerName, InvalidConsumerName, InvalidStreamName, StreamName};
pub use partition_key::{InvalidPartitionKey, PartitionKey};
pub use queue_settings::{QueuePosition, QueueSettings};
pub use reason::Reason;
pub use record_bytes::{
    COMPRESSED_RECORD_VERSION, DECLARED_BYTES_OFFSET, ENCRYPTION_OVERHEAD_BYTES, record_bytes, saved_bytes,
};
pub use record_distribution::RecordDistribution;
pub use record_id::{IDEMPOTENCE_WINDOW_MAX, RecordId, WriterId};
pub use sequence_number::{Counter, InvalidSequenceNumber, SequenceNumber, ShardEpoch};
pub use shard_id::{InvalidShardId, ShardId};
pub use shard_limits::{ShardLimits, StreamLimits};
pub use shard_metrics::{ShardMetric, ShardMetrics};
pub use small_file::read_small;
pub use stream_cap::StreamCap;
pub use stream_mode::StreamMode;
pub use tags::{InvalidTagKey, InvalidTagValue, TagKey, TagValue, Tags};
pub use timestamp::Timestamp;
pub use wrapped_key::WrappedKey;
