//! The calls from a backup command to a node. They are encoded with [`anabranch_cluster::pack`].
//!
//! Add variants at the end, and never add a field.

use anabranch_types::{Counter, ShardId, StreamUid};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A request. All are idempotent. The reply is `()` unless another is stated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Call {
    /// The reply is a [`ClusterInfo`], with the image of the accounts as its payload.
    Describe,
    /// As [`anabranch_cluster::BackupCall::ExportCoordination`].
    ExportCoordination { snapshot: u128, offset: u64 },
    /// The reply is whether the stream is active or updating, with its image as the payload.
    ExportStream(StreamUid),
    /// As [`anabranch_cluster::BackupCall::ExportChunks`]. A shard that is gone counts as expired.
    ExportChunks(StreamUid, ShardId, Counter),
    /// The payload is the image of the accounts.
    BeginRestore { backup: String, generation: u8 },
    /// The payload is a list of rows of a coordination snapshot.
    ImportCoordination,
    /// Creates the stream and its shards. The payload is its image.
    RestoreStream { stream: StreamUid, retention_min: Duration },
    /// As [`anabranch_cluster::BackupCall::ImportChunks`].
    ImportChunks(StreamUid, ShardId),
    /// Seals the closed shards of a restored stream, once they have their records.
    SealShards(StreamUid),
    /// Publishes the restored streams and tables.
    FinishRestore { backup: String },
    /// Unwraps the data keys of the image in the payload. The reply is an `Option<String>`: why one of them failed.
    CheckKeys,
}

/// A cluster, including every change that was acknowledged before the call.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterInfo {
    pub id: u128,
    pub account: String,
    /// The recovery generation. 0 unless the cluster was restored.
    pub generation: u8,
    /// The backup of its latest restore.
    pub restored_from: Option<String>,
    /// Whether that restore is unfinished.
    pub is_restoring: bool,
    /// In any status.
    pub streams: Vec<StreamUid>,
}
